//! The requests about a login whose responses have no body.

use remuda_api::login::PasswordChange;
use reqwest::StatusCode;

use super::{ANSWER_LIMIT, Client, Refusal};
use crate::common::failure::Failure;

impl Client {
    /// Also succeeds if the session has already ended.
    pub async fn log_out(&self) -> Result<(), Failure> {
        let request = self.http.post(self.url(&["logout"])?).timeout(ANSWER_LIMIT);
        let response = self.send_request(request).await.map_err(Refusal::into_failure)?.response;
        if response.status() == StatusCode::UNAUTHORIZED {
            return Ok(());
        }
        self.successful(response).await.map(drop).map_err(Refusal::into_failure)
    }

    pub async fn change_password(&self, change: &PasswordChange) -> Result<(), Failure> {
        let request = self.http.put(self.url(&["password"])?).json(change).timeout(ANSWER_LIMIT);
        self.answer(request).await.map(drop).map_err(Refusal::into_failure)
    }
}

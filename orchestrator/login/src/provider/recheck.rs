//! Asks a provider whether it still accepts a user. These requests take none of the slots that anonymous logins can fill.

use futures::future::BoxFuture;
use http::StatusCode;
use remuda_api::blob::Content;
use remuda_api::login::{Backend, split_name};
use remuda_decide::state::User;
use serde_json::json;

use super::client::text;
use super::oauth::{Server, StoredToken};
use super::{Connector, github, in_time, ldap, oidc};
use crate::Error;
use crate::checks::Verdict;

/// The errors of a refresh that concern the user. Others, such as an expired client secret, must end no session.
const REJECTIONS: [&str; 5] =
    ["invalid_grant", "bad_refresh_token", "access_denied", "interaction_required", "login_required"];

impl Connector<'_> {
    /// An error means that there is no verdict. `store_token` gets a new token at once, because the old one may be spent.
    pub async fn check_user<'s>(
        &self,
        name: &str,
        user: &User,
        now_ms: u64,
        store_token: impl FnOnce(Content) -> BoxFuture<'s, ()>,
    ) -> Result<Verdict, Error> {
        let backend = &self.record.settings.backend;
        if let Backend::Ldap(settings) = backend {
            return in_time(Box::pin(ldap::check_user(self, settings, split_name(name).0, &user.subject, now_ms)))
                .await;
        }
        let (server, token) = in_time(Box::pin(self.open_token(name, user))).await?;
        let mut tokens = json!({"access_token": token.value});
        if token.is_refresh {
            let fields = [("grant_type", "refresh_token"), ("refresh_token", token.value.as_str())];
            tokens = match in_time(Box::pin(server.post("token_endpoint", &fields))).await? {
                Ok(tokens) => tokens,
                Err(why) if REJECTIONS.contains(&why.code.as_str()) => return Ok(Verdict::Rejected(why.to_string())),
                Err(why) => return Err(why.into()),
            };
            if let Some(new) = server.encrypt_token(name, &tokens).filter(|_| tokens["refresh_token"] != token.value) {
                store_token(new).await;
            }
        }
        let verdict = in_time(Box::pin(async {
            let access_token = text(&tokens, "access_token")?;
            match backend {
                Backend::Oidc(settings) => {
                    oidc::current_groups(&server, settings, &tokens, user).await.map(Verdict::Accepted)
                }
                Backend::GitHub(settings) => match github::account(&server.http, settings, &access_token).await {
                    Err(error) if error.status == StatusCode::UNAUTHORIZED => Ok(Verdict::Rejected(error.message)),
                    account => Ok(Verdict::Accepted(Some(account?.groups))),
                },
                Backend::Local | Backend::Ldap(_) => Err(Error::provider("it takes no tokens")),
            }
        }));
        verdict.await
    }

    async fn open_token(&self, name: &str, user: &User) -> Result<(Server<'_>, StoredToken), Error> {
        let missing = || {
            Error::provider(
                "no token is stored for this client: it must allow refresh tokens, and the user must log in again",
            )
        };
        let json = user.encrypted_token.as_ref().and_then(|token| self.vault.open_bytes(&User::label(name), token));
        let token: StoredToken = json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(missing)?;
        let server = Server::discover(self, token.flow).await?;
        let is_own = self.record.settings.backend.url() == Some(&token.url) && server.client_id == token.client_id;
        is_own.then_some((server, token)).ok_or_else(missing)
    }
}

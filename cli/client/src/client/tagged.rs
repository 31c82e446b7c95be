//! Conditional requests: reads that return an ETag, and writes that fail if the object has changed since.

use reqwest::header::{ETAG, IF_MATCH};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ANSWER_LIMIT, Client, Refusal};

impl Client {
    /// An object and its ETag without the quotes. Older servers send no ETag for some objects.
    pub async fn get_tagged<T: DeserializeOwned>(&self, path: &[&str]) -> Result<(T, Option<String>), Refusal> {
        let response = self.answer(self.http.get(self.url(path)?).timeout(ANSWER_LIMIT)).await?;
        let tag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
        let tag = tag.map(|tag| tag.trim_matches('"').to_owned());
        Ok((self.read(response).await?.decode()?, tag))
    }

    /// Replaces an object. With a `tag`, the result is [`Refusal::Changed`] if the object has another ETag.
    pub async fn put_if<T: DeserializeOwned>(
        &self,
        path: &[&str],
        tag: Option<&str>,
        body: &impl Serialize,
    ) -> Result<T, Refusal> {
        let mut request = self.http.put(self.url(path)?).json(body);
        if let Some(tag) = tag {
            request = request.header(IF_MATCH, format!("\"{}\"", tag.trim_matches('"')).into_bytes());
        }
        Ok(self.json(request).await?.decode()?)
    }
}

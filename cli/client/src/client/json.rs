//! A JSON response that has been received but not yet decoded.
//!
//! Only the last step depends on the caller's type, so the code that sends, repeats and pages is compiled once.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::common::failure::Failure;

pub(super) struct Json {
    /// The path of the request, for errors.
    pub(super) path: String,
    pub(super) bytes: Bytes,
}

impl Json {
    pub(super) fn decode<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.bytes).map_err(|cause| self.invalid(&cause))
    }

    /// One array with the rows of this page and of the following ones.
    pub(super) fn join(self, following: &[Json]) -> Result<Json, Failure> {
        if following.is_empty() {
            return Ok(self);
        }
        let mut rows: Vec<&RawValue> = Vec::new();
        for page in std::iter::once(&self).chain(following) {
            rows.append(&mut serde_json::from_slice(&page.bytes).map_err(|cause| page.invalid(&cause))?);
        }
        let bytes = serde_json::to_vec(&rows).map_err(|cause| self.invalid(&cause))?.into();
        Ok(Json { bytes, ..self })
    }

    fn invalid(&self, cause: &serde_json::Error) -> Failure {
        Failure::new(format!("cannot parse the server's response for {}: {cause}", self.path))
            .advice("run `remuda version`: the client and the server must be at most one minor version apart")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(text: &'static str) -> Json {
        Json { path: "/v1/hosts".into(), bytes: text.into() }
    }

    #[test]
    fn pages_are_joined_in_order() {
        let joined = page(r#"["a", "],"]"#).join(&[page("[]"), page(" [\"b\"]\n")]).unwrap();
        assert_eq!(joined.decode::<Vec<String>>().unwrap(), ["a", "],", "b"]);
    }

    #[test]
    fn a_page_that_is_no_array_is_an_error_with_its_path() {
        let error = page("[1]").join(&[page("{}")]).err().unwrap();
        assert!(format!("{error:?}").contains("response for /v1/hosts: invalid type: map"), "{error:?}");
    }
}

//! How clients of the Docker API wrote a service's spec. It affects only the responses of that API.

use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DockerRecord {
    /// At most one for each stored revision, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub spellings: Vec<Spelling>,
    /// Docker's spec before the last request. Null if that request created the service.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub previous_spec: Value,
    /// The service's revision number after the last request.
    pub revision: u32,
    pub updated_ms: u64,
}

/// The differences between the Docker spec that a client sent and the one that is derived from the stored spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Spelling {
    /// Digest of the stored spec.
    pub spec_digest: String,
    pub fields: Vec<SentField>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentField {
    pub path: Vec<String>,
    /// Digest of the derived value that `value` stands for. If that value changes, this field no longer applies.
    pub derived_digest: String,
    /// Null if the client omitted the field.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub value: Value,
}

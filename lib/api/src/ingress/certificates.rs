//! The certificates of the ingress in the REST API, and the settings for ordering them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::blob::Content;

/// The certificate authority that issues certificates. Setting it accepts the authority's terms of service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AcmeSettings {
    /// URL of the ACME directory.
    pub directory: String,
    /// Contact address of the account.
    pub email: Option<String>,
    /// PEM certificates that the directory's HTTPS server is verified against. The default is the system's.
    pub ca_pem: Option<String>,
}

/// A TLS certificate of the ingress. Its key is never returned.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Certificate {
    pub name: String,
    /// `uploaded` or `acme`.
    pub source: String,
    /// The host names that it covers.
    pub hosts: Vec<String>,
    /// `valid`, `expiring`, `expired`, `pending` or `failed`.
    pub state: String,
    /// When it expires, in RFC 3339 format. Null if it has not been issued.
    pub expires: Option<String>,
    /// Why the last order failed.
    pub error: Option<String>,
    /// When the next order is due, in RFC 3339 format.
    pub next_order: Option<String>,
}

/// A certificate to store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateUpload {
    /// The certificate, followed by its intermediates.
    pub chain_pem: String,
    /// The private key in PEM format, encoded as Base64.
    #[schema(value_type = String)]
    pub key_pem: Content,
}

//! The certificates of the ingress in the REST API, and the settings for ordering them.

use std::collections::BTreeMap;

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
    /// For an authority that requires external account binding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eab: Option<ExternalAccount>,
    /// If null, all names are validated by HTTP-01, and wildcards are not ordered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsChallenge>,
}

/// The credentials for external account binding (RFC 8555, section 7.3.4).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ExternalAccount {
    pub key_id: String,
    /// The Base64url text that the authority provides, encoded again as Base64. It is stored encrypted and is null in
    /// responses. Null in a request keeps the stored key.
    #[schema(value_type = Option<String>, format = Byte)]
    pub hmac_key: Option<Content>,
}

/// Validation by DNS-01, through the `lego` program on the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DnsChallenge {
    /// lego's code for the DNS provider, such as `cloudflare` or `rfc2136`.
    pub provider: String,
    /// The provider's variables, such as `CF_DNS_API_TOKEN`, with Base64 values. The values are stored encrypted and
    /// are null in responses. Null in a request keeps the stored value.
    #[schema(value_type = BTreeMap<String, Option<String>>)]
    pub variables: BTreeMap<String, Option<Content>>,
    /// The domains that are validated by DNS-01, with all names below them. Other names use HTTP-01. If empty, all
    /// names use DNS-01.
    pub domains: Vec<String>,
    /// The DNS servers that lego queries, as `HOST` or `HOST:PORT`. The default is the server's resolvers.
    pub resolvers: Vec<String>,
    /// Do not wait until the zone's authoritative servers return the record.
    pub skip_propagation_check: bool,
    /// How long to wait before each check of the record, and so before validation. 0 means the provider's default.
    pub propagation_wait_seconds: u32,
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
    /// How ACME validates it: `http-01` or `dns-01`. Null if it cannot be ordered.
    pub challenge: Option<String>,
    /// Whether the servers present it for the API and the web UI. The ingress then does not.
    pub server: bool,
}

/// Request body of `PUT /v1/server-certificates/{name}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub enum ServerCertificate {
    Upload(CertificateUpload),
    /// Order it with the ACME settings of the ingress.
    Acme {},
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

/// A request to import the certificates of Traefik's `acme.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CertificateImport {
    /// Certificates that an ACME authority has issued, each under a label for error messages.
    pub certificates: BTreeMap<String, CertificateUpload>,
    /// Return the result without changing anything.
    pub dry_run: bool,
}

/// What an import does with one name of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ImportedCertificate {
    /// A host name or a wildcard.
    pub name: String,
    /// When the certificate expires, in RFC 3339 format.
    pub expires: String,
    /// `add`, `replace`, `unchanged` or `skip`.
    pub action: String,
    /// Why it is skipped, or why it will not be renewed with the current settings.
    pub note: Option<String>,
}

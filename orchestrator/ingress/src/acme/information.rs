//! The client for ACME renewal information (RFC 9773).

use instant_acme::CertificateIdentifier;
use remuda_api::ingress::AcmeSettings;
use remuda_api::moment::unix_ns;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, Der};
use serde_json::Value;
use x509_parser::extensions::ParsedExtension;

use super::error::Error;
use super::transport::{Transport, retry_after_ms};
use crate::renewal::Suggestion;

/// The authority's key identifier and the serial number of the first certificate.
pub(super) fn identifier(chain_pem: &str) -> Option<CertificateIdentifier<'static>> {
    let der = CertificateDer::from_pem_slice(chain_pem.as_bytes()).ok()?;
    let (_, leaf) = x509_parser::parse_x509_certificate(&der).ok()?;
    let key = leaf.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier::new(Der::from_slice(key.0), Der::from_slice(leaf.raw_serial())).into_owned())
}

/// The `renewalInfo` resource of an authority. It needs no account.
pub struct RenewalInformation {
    transport: Transport,
    /// None if the authority has no such resource.
    url: Option<String>,
}

impl RenewalInformation {
    pub async fn open(settings: &AcmeSettings) -> Result<RenewalInformation, Error> {
        let transport = Transport::new(settings)?;
        let response = transport.get(&settings.directory).await?;
        let directory =
            serde_json::from_slice::<Value>(response.body()).ok().filter(|_| response.status().is_success());
        let directory = directory.ok_or_else(|| format!("the directory is invalid (status {})", response.status()))?;
        let url = directory["renewalInfo"].as_str().map(|url| url.trim_end_matches('/').to_owned());
        Ok(RenewalInformation { transport, url })
    }

    /// An error is temporary. A certificate that the authority does not know gets no window.
    pub async fn suggestion(&self, chain_pem: &str) -> Result<Suggestion, Error> {
        let (Some(url), Some(id)) = (&self.url, identifier(chain_pem)) else { return Ok(Suggestion::default()) };
        let response = self.transport.get(&format!("{url}/{}.{}", id.authority_key_identifier, id.serial)).await?;
        if response.status().is_server_error() {
            return Err(format!("the authority responded with status {}", response.status()).into());
        }
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let time_ms = |field: &str| Some(unix_ns(body["suggestedWindow"][field].as_str()?)? / 1_000_000);
        let window_ms = time_ms("start").zip(time_ms("end")).map(|(start, end)| start..end);
        Ok(Suggestion {
            window_ms: window_ms.filter(|_| response.status().is_success()),
            retry_after_ms: retry_after_ms(response.headers()),
        })
    }
}

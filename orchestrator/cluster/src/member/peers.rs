//! Requests to the other servers of the fleet.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use sha2::{Digest, Sha256};

use super::protocol::{STATUS_PATH, Status, peer_secret};
use super::start::CA_FILE;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A server without a quorum needs a second to find that out.
const STATUS_TIMEOUT: Duration = Duration::from_millis(2500);

/// The result of asking a server for its status.
#[derive(Clone, Debug, PartialEq)]
pub enum Probe {
    Responded(Status),
    Unreachable(String),
    /// It reports that the caller has been removed from the fleet.
    CallerRemoved,
}

#[derive(Clone)]
pub struct Peers {
    client: reqwest::Client,
    secret: String,
}

impl Peers {
    /// A client that trusts the CAs in the data directory and authenticates with this server's secret.
    pub(super) fn new(data_dir: &Path, secret: &str) -> Result<Peers> {
        let mut roots = RootCertStore::empty();
        authorities(data_dir).into_iter().try_for_each(|ca| roots.add(ca))?;
        let tls = ClientConfig::builder_with_provider(remuda_tls::provider().into());
        let tls = tls.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
        Ok(Peers { client: builder.connect_timeout(CONNECT_TIMEOUT).build()?, secret: peer_secret(secret) })
    }

    pub async fn probe(&self, address: &str) -> Probe {
        let probed = async {
            let response = self.request(Method::GET, address, STATUS_PATH).timeout(STATUS_TIMEOUT).send().await?;
            if response.status() == StatusCode::GONE {
                return Ok(Probe::CallerRemoved);
            }
            Ok::<_, reqwest::Error>(Probe::Responded(response.error_for_status()?.json().await?))
        };
        probed.await.unwrap_or_else(|error| Probe::Unreachable(cause(error).to_string()))
    }

    /// Fails unless the status is a success. The caller limits the time.
    pub async fn send(&self, method: Method, address: &str, path: &str, body: Vec<u8>) -> Result<Response> {
        let request = self.request(method, address, path).header("content-type", "application/json").body(body);
        let response = request.send().await.map_err(cause)?;
        let status = response.status();
        ensure!(status.is_success(), "{}", detail(response).await.unwrap_or_else(|| status.to_string()));
        Ok(response)
    }

    fn request(&self, method: Method, address: &str, path: &str) -> RequestBuilder {
        self.client.request(method, format!("https://{address}{path}")).bearer_auth(&self.secret)
    }
}

async fn detail(response: Response) -> Option<String> {
    Some(response.json::<remuda_api::resource::Problem>().await.ok()?.detail)
}

fn cause(error: reqwest::Error) -> anyhow::Error {
    if error.is_timeout() { anyhow!("no response") } else { anyhow!("{}", anyhow::Error::from(error).root_cause()) }
}

fn authorities(data_dir: &Path) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_file_iter(data_dir.join(CA_FILE)).into_iter().flatten().flatten().collect()
}

/// Whether this server trusts the CA with this digest.
pub(super) fn is_trusted(data_dir: &Path, ca_digest: &[u8; 32]) -> bool {
    authorities(data_dir).iter().any(|ca| <[u8; 32]>::from(Sha256::digest(ca)) == *ca_digest)
}

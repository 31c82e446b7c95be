//! TLS towards backends.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use remuda_routes::BackendTls;
use remuda_tls::AcceptAny;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The TLS settings of an upstream.
pub(crate) struct Trust<'a> {
    source: &'a BackendTls,
    config: Arc<ClientConfig>,
}

/// The TLS settings of one backend.
#[derive(Debug)]
pub(crate) struct Connector {
    config: Arc<ClientConfig>,
    server_name: ServerName<'static>,
    /// A digest of the name and the checks. A connection is reused only by backends with the same one.
    pub id: u128,
}

impl Trust<'_> {
    pub(crate) fn new(source: &BackendTls) -> Result<Trust<'_>, String> {
        let builder = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let builder = match &source.ca_pem {
            _ if source.insecure_skip_verify => {
                builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny::default()))
            }
            Some(pem) => builder.with_root_certificates(given_roots(pem).ok_or("the CA certificate is not valid")?),
            None => builder.with_root_certificates(system_roots().ok_or("the host has no CA certificates")?),
        };
        let mut config = builder.with_no_client_auth();
        // Connections are pooled, so a session cache per upstream would only cost memory.
        config.resumption = Resumption::disabled();
        Ok(Trust { source, config: Arc::new(config) })
    }

    /// `name` is the backend's DNS name, if it has one.
    pub(crate) fn connector(&self, name: Option<&str>, address: IpAddr) -> Result<Connector, String> {
        let BackendTls { server_name, ca_pem, insecure_skip_verify } = self.source;
        let name = server_name.as_deref().or(name).map_or_else(|| address.to_string(), str::to_owned);
        let id = crate::digest::short(format!("{name:?} {insecure_skip_verify} {ca_pem:?}").as_bytes());
        let server_name = name.clone().try_into().map_err(|_| format!("{name:?} is not a valid server name"))?;
        Ok(Connector { config: self.config.clone(), server_name, id })
    }
}

impl Connector {
    /// `protocol` is offered through ALPN.
    pub(super) async fn connect(&self, stream: TcpStream, protocol: Option<&[u8]>) -> io::Result<TlsStream<TcpStream>> {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols.extend(protocol.map(<[u8]>::to_vec));
        TlsConnector::from(Arc::new(config)).connect(self.server_name.clone(), stream).await
    }
}

fn given_roots(pem: &str) -> Option<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate.ok()?).ok()?;
    }
    (!roots.is_empty()).then_some(roots)
}

/// They are read once, when the first upstream needs them.
fn system_roots() -> Option<Arc<RootCertStore>> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    if let Some(roots) = ROOTS.get() {
        return Some(roots.clone());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    (!roots.is_empty()).then(|| ROOTS.get_or_init(|| Arc::new(roots)).clone())
}

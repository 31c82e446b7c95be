//! TLS settings that follow a rotation of the CA without a restart.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use super::Ca;
use super::keys::Keys;

impl Ca {
    /// The configuration for one connection to another server, whose name is [`super::SERVER_NAME`].
    pub fn client_tls(&self) -> Result<ClientConfig, Error> {
        let mut roots = RootCertStore::empty();
        self.keys().trusted.iter().try_for_each(|ca| roots.add(ca.clone()))?;
        let builder = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
        Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth())
    }
}

/// The server's certificate and its verifier of host certificates.
pub struct ServerTls {
    ca: Arc<Ca>,
    advertise: IpAddr,
    names: Vec<String>,
    /// With the rotation step that it was issued in.
    issued: Mutex<(u64, Arc<CertifiedKey>)>,
}

impl ServerTls {
    pub fn new(ca: Arc<Ca>, advertise: impl Into<IpAddr>, names: &[String]) -> anyhow::Result<ServerTls> {
        let advertise = advertise.into();
        let issued = Mutex::new(issue(ca.keys(), advertise, names)?);
        Ok(ServerTls { ca, advertise, names: names.to_vec(), issued })
    }
}

fn issue(keys: &Keys, advertise: IpAddr, names: &[String]) -> anyhow::Result<(u64, Arc<CertifiedKey>)> {
    let (certificate, key) = Ca::issue_server(keys, advertise, names)?;
    let chain = std::iter::once(certificate).chain(keys.chain.iter().cloned()).collect();
    Ok((keys.step(), Arc::new(CertifiedKey::from_der(chain, key, &remuda_tls::provider())?)))
}

impl ResolvesServerCert for ServerTls {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = self.ca.keys();
        if issued.0 != keys.step() {
            match issue(keys, self.advertise, &self.names) {
                Ok(new) => *issued = new,
                Err(error) => tracing::error!("cannot issue a new server certificate: {error:#}"),
            }
        }
        Some(issued.1.clone())
    }
}

impl ClientCertVerifier for ServerTls {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.ca.keys().verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.ca.keys().verifier.verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.ca.keys().verifier.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.ca.keys().verifier.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.ca.keys().verifier.supported_verify_schemes()
    }
}

impl std::fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerTls").field("advertise", &self.advertise).finish_non_exhaustive()
    }
}

//! Verifies the certificate of a fleet's server, for agents, joining servers and the CLI. No system root is trusted.

mod unverified;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};

pub use self::unverified::AcceptAny;

/// Every server certificate of a fleet has this name, and no host's certificate has it.
const SERVER_NAME: &str = "remuda-server";
/// The start of the error if a server does not present the pinned CA. A retry cannot succeed.
pub const WRONG_FLEET: &str = "this server belongs to a different fleet";
/// A client offers this by ALPN to get the fleet's certificate, even for a name that has a public one. It is never selected.
pub const FLEET_CA_PROTOCOL: &[u8] = b"remuda-fleet-ca";

/// The servers that a client accepts.
#[derive(Debug)]
pub enum Trust {
    /// The fleet's server at any address, signed by the CA with this [`digest`]. The server sends its CA in the chain.
    Pinned([u8; 32]),
    /// A server signed by one of these CAs: the fleet's at any address, or another, such as a proxy, at its own.
    Roots(Arc<RootCertStore>),
}

/// The cryptography of all of Remuda's TLS. It prefers the post-quantum key exchange X25519MLKEM768.
pub fn provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// Starts a client configuration that accepts only the servers of `trust`.
pub fn client(trust: Trust) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let provider = Arc::new(provider());
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier { trust, provider })))
}

/// The configuration of an HTTP/1.1 client without a certificate, which can reach the server by any name.
pub fn http_client(trust: Trust) -> Result<ClientConfig, Error> {
    let mut config = client(trust)?.with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec(), FLEET_CA_PROTOCOL.to_vec()];
    Ok(config)
}

/// The SHA-256 digest of a certificate in DER.
pub fn digest(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

/// The name to request in a handshake with a fleet's server.
pub fn server_name() -> Result<ServerName<'static>, Error> {
    ServerName::try_from(SERVER_NAME).map_err(|error| Error::General(error.to_string()))
}

/// A store with only the CA of `chain` that has the digest `pin`.
fn pinned_root(pin: &[u8; 32], leaf: &CertificateDer, chain: &[CertificateDer]) -> Result<RootCertStore, Error> {
    let Some(ca) = chain.iter().find(|certificate| digest(certificate) == *pin) else {
        let (found, pin) = (hex::encode(digest(chain.last().unwrap_or(leaf))), hex::encode(pin));
        let message = format!("{WRONG_FLEET}: its CA has digest {found}, expected {pin}; no secrets were sent");
        return Err(Error::General(message));
    };
    let mut roots = RootCertStore::empty();
    roots.add(ca.clone())?;
    Ok(roots)
}

#[derive(Debug)]
struct Verifier {
    trust: Trust,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        address: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |roots, name: &ServerName<'_>| {
            let verifier = WebPkiServerVerifier::builder_with_provider(roots, self.provider.clone()).build();
            verifier
                .map_err(|error| Error::General(error.to_string()))?
                .verify_server_cert(leaf, chain, name, ocsp, now)
        };
        match &self.trust {
            Trust::Pinned(pin) => verify(Arc::new(pinned_root(pin, leaf, chain)?), &server_name()?),
            Trust::Roots(roots) => verify(roots.clone(), &server_name()?).or_else(|_| verify(roots.clone(), address)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;

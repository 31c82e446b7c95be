//! TLS towards the server: only the fleet's own CA counts, no other root does.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::client::connection::Connection;
use crate::common::failure::{Context, Failure};

/// The fleet's CA issues a server certificate only for this name. Agents verify it too.
const SERVER_NAME: &str = "remuda-server";

pub fn client_config(connection: &Connection) -> Result<ClientConfig, Failure> {
    let file = connection.ca_file.display();
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&connection.ca_pem) {
        let certificate = certificate.cannot(format!("read the CA certificate {file}"))?;
        roots.add(certificate).cannot(format!("use the CA certificate {file}"))?;
    }
    if roots.is_empty() {
        return Err(Failure::new(format!("{file} does not contain a certificate"))
            .advice("a PEM certificate begins with -----BEGIN CERTIFICATE-----; check --ca (or REMUDA_CA)"));
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
    let verifier = Arc::new(FleetServer(verifier.cannot("set up TLS")?));
    let versions = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(versions.cannot("set up TLS")?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Accepts the fleet's server at any address. Any other certificate, such as a proxy's, must match the address.
#[derive(Debug)]
struct FleetServer(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for FleetServer {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        address: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let fixed = ServerName::try_from(SERVER_NAME).map_err(|error| Error::General(error.to_string()))?;
        let as_fleet_server = self.0.verify_server_cert(leaf, chain, &fixed, ocsp, now);
        as_fleet_server.or_else(|_| self.0.verify_server_cert(leaf, chain, address, ocsp, now))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

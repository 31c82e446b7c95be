//! TLS 1.3 with raw public keys (RFC 7250). Both sides derive the same key pair from the grant, and accept no other.

use std::sync::Arc;

use anyhow::{Context, Result};
use remuda_api::volume::task::Grant;
use ring::signature::{ED25519, UnparsedPublicKey};
use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};

/// Follows the ID of the copy in the server name, which selects the grant.
const NAME_SUFFIX: &str = ".copy.remuda";
const KEY_LABEL: &[u8] = b"remuda volume transfer 1";
/// The PKCS #8 encoding of an Ed25519 key before its seed (RFC 8410).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const KEY_BYTES: usize = 32;

pub(super) fn server_name(copy: &str) -> Result<ServerName<'static>> {
    Ok(ServerName::try_from(format!("{copy}{NAME_SUFFIX}"))?)
}

pub(super) fn copy_of(server_name: &str) -> Option<&str> {
    server_name.strip_suffix(NAME_SUFFIX)
}

pub(super) fn client(grant: &Grant) -> Result<Arc<ClientConfig>> {
    let (key, verifier) = derive(grant)?;
    let builder = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(builder.with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(key)))))
}

pub(super) fn server(grant: &Grant) -> Result<Arc<ServerConfig>> {
    let (key, verifier) = derive(grant)?;
    let builder = ServerConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?.with_client_cert_verifier(verifier);
    let mut config = builder.with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn derive(grant: &Grant) -> Result<(Arc<CertifiedKey>, Arc<SameKey>)> {
    let secret =
        hex::decode(&grant.0).ok().filter(|secret| secret.len() == KEY_BYTES).context("the grant is invalid")?;
    let seed = ring::hmac::sign(&ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &secret), KEY_LABEL);
    let encoded = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], seed.as_ref()].concat());
    let key = remuda_tls::provider().key_provider.load_private_key(encoded.into())?;
    let public = key.public_key().context("the key has no public part")?.to_vec();
    Ok((Arc::new(CertifiedKey::new(vec![public.clone().into()], key)), Arc::new(SameKey(public))))
}

/// Accepts the peer that has the private key for this SubjectPublicKeyInfo.
#[derive(Debug)]
struct SameKey(Vec<u8>);

impl SameKey {
    fn check_key(&self, presented: &CertificateDer) -> Result<(), Error> {
        if presented.as_ref() == self.0 { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    fn check_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = UnparsedPublicKey::new(&ED25519, &self.0[self.0.len() - KEY_BYTES..]);
        key.verify(message, signed.signature()).map_err(|_| CertificateError::BadSignature)?;
        Ok(HandshakeSignatureValid::assertion())
    }
}

/// The methods that the verifiers of both sides have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            _: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.check_signature(message, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for SameKey {
    signature_methods!();

    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(presented).map(|()| ServerCertVerified::assertion())
    }
}

impl ClientCertVerifier for SameKey {
    signature_methods!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(presented).map(|()| ClientCertVerified::assertion())
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    /// Whether the client and the server complete the handshake.
    async fn handshake(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> (bool, bool) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let connect = TlsConnector::from(client).connect(server_name("123").unwrap(), near);
        let (connected, accepted) = tokio::join!(connect, TlsAcceptor::from(server).accept(far));
        (connected.is_ok(), accepted.is_ok())
    }

    #[tokio::test]
    async fn each_side_accepts_only_the_key_of_its_grant() {
        let [right, wrong] = ["01", "02"].map(|byte| Grant(byte.repeat(KEY_BYTES)));
        assert_eq!(handshake(client(&right).unwrap(), server(&right).unwrap()).await, (true, true));
        assert_eq!(handshake(client(&right).unwrap(), server(&wrong).unwrap()).await, (false, false));
        // This client accepts the server, but has another private key.
        let mut other = ClientConfig::clone(&client(&right).unwrap());
        let key = CertifiedKey::new(derive(&right).unwrap().0.cert.clone(), derive(&wrong).unwrap().0.key.clone());
        other.client_auth_cert_resolver = Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::new(key)));
        assert!(!handshake(Arc::new(other), server(&right).unwrap()).await.1);
        assert!(client(&Grant(String::new())).is_err());
    }
}

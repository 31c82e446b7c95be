//! Whom the agent talks to: a server whose certificate chain leads to the fleet's own CA, and to no other.

use remuda_tls::Trust;
pub(super) use remuda_tls::{digest, server_name};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, Error};

/// Configuration for one connection: the server must prove the CA with this digest.
///
/// `own` is this host's certificate and key; None before it joined.
pub(super) fn config(
    ca_digest: [u8; 32],
    own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
) -> Result<ClientConfig, Error> {
    let builder = remuda_tls::client(Trust::Pinned(ca_digest))?;
    let mut config = match own {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    struct Fleet {
        ca: CertificateDer<'static>,
        issuer: Issuer<'static, KeyPair>,
    }

    fn fleet() -> Fleet {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).expect("a CA").der().clone();
        Fleet { ca, issuer: Issuer::new(params, key) }
    }

    impl Fleet {
        /// A server certificate for that name, with its key.
        fn server(&self, name: &str) -> (CertificateDer<'static>, KeyPair) {
            let key = KeyPair::generate().expect("a key");
            let params = CertificateParams::new([name.to_owned()]).expect("a name");
            (params.signed_by(&key, &self.issuer).expect("signed").der().clone(), key)
        }
    }

    /// The whole of it: whoever answers with another CA gets not one byte of what is inside.
    #[tokio::test]
    async fn nothing_is_sent_to_a_server_of_another_fleet() {
        let (ours, theirs) = (fleet(), fleet());
        let (leaf, key) = theirs.server("remuda-server");
        let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
        let server = rustls::ServerConfig::builder_with_provider(Arc::new(remuda_tls::provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![leaf, theirs.ca.clone()], key)
            .expect("a certificate");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let received = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.expect("a client");
            let mut inside = Vec::new();
            if let Ok(mut stream) = tokio_rustls::TlsAcceptor::from(Arc::new(server)).accept(stream).await {
                let _ = stream.read_to_end(&mut inside).await;
            }
            inside
        });
        let stream = TcpStream::connect(address).await.expect("connected");
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config(digest(&ours.ca), None).expect("valid")));
        let refusal = connector.connect(server_name().expect("a name"), stream).await.expect_err("refused").to_string();
        assert!(refusal.contains("server belongs to a different fleet"), "{refusal}");
        assert_eq!(received.await.expect("it ended"), Vec::<u8>::new());
    }
}

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{HandshakeKind, NamedGroup};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

/// The name that every client dials.
const ADDRESS: &str = "fleet.example";

struct Fleet {
    ca: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Fleet {
    fn new() -> Fleet {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Fleet { ca: params.self_signed(&key).unwrap().der().clone(), issuer: Issuer::new(params, key) }
    }

    fn issue(&self, name: &str) -> CertifiedKey {
        let key = KeyPair::generate().unwrap();
        let leaf = CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, &self.issuer).unwrap();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let key = provider().key_provider.load_private_key(key).unwrap();
        CertifiedKey::new(vec![leaf.der().clone(), self.ca.clone()], key)
    }

    fn pinned(&self) -> Trust {
        Trust::Pinned(digest(&self.ca))
    }

    fn roots(&self) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.clone()).unwrap();
        Trust::Roots(roots.into())
    }
}

/// The client's error with TLS 1.2 and with TLS 1.3.
async fn errors(trust: Trust, server: &CertifiedKey) -> Vec<String> {
    let connector = TlsConnector::from(Arc::new(client(trust).unwrap().with_no_client_auth()));
    let mut errors = Vec::new();
    for version in [&TLS12, &TLS13] {
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(crate::provider()))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(server.clone())));
        let (near, far) = tokio::io::duplex(1 << 16);
        let accept = TlsAcceptor::from(Arc::new(config)).accept(far);
        let (connected, _) = tokio::join!(connector.connect(ADDRESS.try_into().unwrap(), near), accept);
        errors.extend(connected.err().map(|error| error.to_string()));
    }
    errors
}

async fn assert_accepted(trust: Trust, server: &CertifiedKey) {
    assert_eq!(errors(trust, server).await, Vec::<String>::new());
}

async fn assert_rejected(trust: Trust, server: &CertifiedKey, reason: &str) {
    let errors = errors(trust, server).await;
    assert!(errors.len() == 2 && errors.iter().all(|error| error.contains(reason)), "{errors:?}");
}

#[tokio::test]
async fn the_fleets_server_is_accepted_at_any_address() {
    let ours = Fleet::new();
    for trust in [ours.pinned(), ours.roots()] {
        assert_accepted(trust, &ours.issue(SERVER_NAME)).await;
    }
}

#[tokio::test]
async fn a_post_quantum_key_is_agreed_in_one_round_trip() {
    let ours = Fleet::new();
    let server = rustls::ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(ours.issue(SERVER_NAME))));
    let connector = TlsConnector::from(Arc::new(http_client(ours.pinned()).unwrap()));
    let (near, far) = tokio::io::duplex(1 << 16);
    let accept = TlsAcceptor::from(Arc::new(server)).accept(far);
    let (connected, _accepted) = tokio::join!(connector.connect(ADDRESS.try_into().unwrap(), near), accept);
    let (_, session) = connected.unwrap().into_inner();
    assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519MLKEM768);
    assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
}

#[tokio::test]
async fn a_wrong_pin_is_rejected_with_both_digests() {
    let (ours, theirs) = (Fleet::new(), Fleet::new());
    let [expected, found] = [&ours, &theirs].map(|fleet| hex::encode(digest(&fleet.ca)));
    let reason = format!("{WRONG_FLEET}: its CA has digest {found}, expected {expected}");
    assert_rejected(ours.pinned(), &theirs.issue(SERVER_NAME), &reason).await;
}

#[tokio::test]
async fn a_certificate_from_another_ca_is_rejected_even_if_the_chain_includes_ours() {
    let (ours, theirs) = (Fleet::new(), Fleet::new());
    for name in [SERVER_NAME, ADDRESS] {
        let mut server = theirs.issue(name);
        server.cert.push(ours.ca.clone());
        for trust in [ours.pinned(), ours.roots()] {
            assert_rejected(trust, &server, "invalid peer certificate").await;
        }
    }
}

#[tokio::test]
async fn a_hosts_certificate_is_rejected() {
    let ours = Fleet::new();
    for trust in [ours.pinned(), ours.roots()] {
        assert_rejected(trust, &ours.issue("node-7"), "not valid for name").await;
    }
}

#[tokio::test]
async fn a_certificate_for_the_dialled_address_is_accepted_only_without_a_pin() {
    let ours = Fleet::new();
    assert_accepted(ours.roots(), &ours.issue(ADDRESS)).await;
    assert_rejected(ours.pinned(), &ours.issue(ADDRESS), "not valid for name").await;
}

#[tokio::test]
async fn a_server_without_the_key_of_its_certificate_is_rejected() {
    let ours = Fleet::new();
    let server = CertifiedKey::new(ours.issue(SERVER_NAME).cert, ours.issue(SERVER_NAME).key);
    for trust in [ours.pinned(), ours.roots()] {
        assert_rejected(trust, &server, "BadSignature").await;
    }
}

//! The CA's keys and certificates at one step of a rotation, and the step that follows.
//!
//! After the first step, `ca.key` ends with a line that holds everything except the signing key. One rename therefore
//! applies a step, and `ca.pem` is derived from it.
//!
//! Each CA signs its successor. Servers send these cross-certificates, so a host or client that missed a rotation can
//! still verify them and fetch the new CA.

use std::sync::Arc;

use rcgen::{BasicConstraints, IsCa, Issuer, KeyPair};
use remuda_api::rotation::CaPhase;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use x509_parser::parse_x509_certificate;

use super::verifier::NodeVerifier;
use super::{CA_NAME, PkiError, ca_params, hex};

const ROTATION_PREFIX: &str = "# rotation: ";
/// How many rotations a host can miss. Each adds an intermediate to its path, and webpki follows at most six.
const RETIRED_MAX: usize = 4;

/// The last line of the key file. All certificates and keys are PEM.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Rotation {
    step: u64,
    phase: CaPhase,
    certificate: String,
    /// The new CA, until it signs.
    next: Option<Successor>,
    /// Newest first.
    retired: Vec<Predecessor>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Successor {
    certificate: String,
    key: String,
    cross_certificate: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Predecessor {
    certificate: String,
    /// Of its successor.
    cross_certificate: String,
}

/// Which CA signed a host's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    Current,
    /// The other CA of a rotation in progress.
    Trusted,
    Retired,
}

pub struct Keys {
    rotation: Rotation,
    file_text: String,
    trusted_pem: String,
    /// The signing certificate first.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    retired: Vec<CertificateDer<'static>>,
    pub(super) certificate: CertificateDer<'static>,
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// What a server sends after its own certificate.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// Also accepts the retired CAs, whose certificates can only be renewed.
    pub(super) verifier: Arc<NodeVerifier>,
}

impl Keys {
    /// Reads the contents of `ca.pem` and `ca.key`. The former is ignored once a rotation has begun.
    pub fn parse(pem: &str, file_text: &str) -> Result<Keys, PkiError> {
        match file_text.split_once(ROTATION_PREFIX) {
            Some((key, json)) => {
                let damaged = |_| invalid("the rotation line of its key file is damaged");
                Keys::new(key, serde_json::from_str(json).map_err(damaged)?)
            }
            None => Keys::new(file_text, Rotation { certificate: pem.to_owned(), ..Rotation::default() }),
        }
    }

    fn new(key_pem: &str, rotation: Rotation) -> Result<Keys, PkiError> {
        let key = KeyPair::from_pem(key_pem).map_err(invalid)?;
        let mut file_text = key.serialize_pem();
        if rotation.step > 0 {
            file_text += &format!("{ROTATION_PREFIX}{}\n", serde_json::to_string(&rotation).map_err(invalid)?);
        }
        let trusts_predecessor = matches!(rotation.phase, CaPhase::Switch | CaPhase::Reissue);
        let (still_trusted, retired) = rotation.retired.split_at(rotation.retired.len().min(trusts_predecessor.into()));
        let others = rotation.next.iter().map(|next| &next.certificate);
        let others = others.chain(still_trusted.iter().map(|old| &old.certificate));
        let trusted_pems: Vec<&str> = [&rotation.certificate].into_iter().chain(others).map(String::as_str).collect();
        let trusted = trusted_pems.iter().map(|pem| der(pem)).collect::<Result<Vec<_>, _>>()?;
        let retired = retired.iter().map(|old| der(&old.certificate)).collect::<Result<Vec<_>, _>>()?;
        let certificate = der(&rotation.certificate)?;
        // Agents know their CA by its digest, so each CA certificate is sent too.
        let mut chain = vec![certificate.clone()];
        for old in &rotation.retired {
            chain.extend([der(&old.cross_certificate)?, der(&old.certificate)?]);
        }
        let verifier = NodeVerifier::of_all(trusted.iter().chain(&retired)).map_err(invalid)?;
        let issuer = Issuer::from_ca_cert_pem(&rotation.certificate, key).map_err(invalid)?;
        let trusted_pem = trusted_pems.concat();
        Ok(Keys { rotation, file_text, trusted_pem, trusted, retired, certificate, issuer, chain, verifier })
    }

    /// The keys of the next phase. After [`CaPhase::Idle`], that creates a new CA.
    pub fn successor(&self) -> Result<Keys, PkiError> {
        let mut rotation = Rotation { step: self.step() + 1, ..self.rotation.clone() };
        let mut key = self.issuer.key().serialize_pem();
        rotation.phase = match self.phase() {
            CaPhase::Idle => {
                rotation.certificate = format!("{}\n", rotation.certificate.trim_end());
                rotation.next = Some(self.generate()?);
                CaPhase::Trust
            }
            CaPhase::Trust => {
                let next = rotation.next.take().ok_or_else(|| invalid("the rotation has no new CA"))?;
                let certificate = std::mem::replace(&mut rotation.certificate, next.certificate);
                rotation.retired.insert(0, Predecessor { certificate, cross_certificate: next.cross_certificate });
                rotation.retired.truncate(RETIRED_MAX);
                key = next.key;
                CaPhase::Switch
            }
            CaPhase::Switch => CaPhase::Reissue,
            CaPhase::Reissue => CaPhase::Retire,
            CaPhase::Retire => CaPhase::Idle,
        };
        Keys::new(&key, rotation)
    }

    fn generate(&self) -> Result<Successor, PkiError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        // Issuers are identified by name.
        let mut params = ca_params(&format!("{CA_NAME} {}", hex(&rand::random::<[u8; 8]>())));
        let certificate = params.self_signed(&key)?.pem();
        // The cross-certificates of later rotations are chained below this one.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.use_authority_key_identifier_extension = true;
        let cross_certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(Successor { certificate, key: key.serialize_pem(), cross_certificate })
    }

    /// The number of rotation steps since the fleet was created.
    pub fn step(&self) -> u64 {
        self.rotation.step
    }

    pub fn phase(&self) -> CaPhase {
        self.rotation.phase
    }

    /// The content of `ca.key`.
    pub fn file_text(&self) -> &str {
        &self.file_text
    }

    /// The content of `ca.pem`.
    pub fn trusted_pem(&self) -> &str {
        &self.trusted_pem
    }

    pub fn signing_pem(&self) -> &str {
        &self.rotation.certificate
    }

    /// The hex SHA-256 of the signing certificate.
    pub fn digest(&self) -> String {
        digest(&self.certificate)
    }

    /// The digests of the trusted and of the retired certificates, each separated by commas.
    pub fn digests(&self) -> [String; 2] {
        [&self.trusted, &self.retired].map(|all| all.iter().map(digest).collect::<Vec<_>>().join(","))
    }

    /// When the signing certificate expires, in Unix milliseconds.
    pub fn not_after_ms(&self) -> u64 {
        let parsed = parse_x509_certificate(&self.certificate);
        parsed.map_or(0, |(_, ca)| ca.validity().not_after.timestamp().try_into().unwrap_or(0u64) * 1000)
    }

    /// `leaf` must have passed the handshake, which checked the signature of the issuer that it names.
    pub fn signer_of(&self, leaf: &CertificateDer<'_>) -> Signer {
        let Ok((_, leaf)) = parse_x509_certificate(leaf) else { return Signer::Retired };
        let is_issuer = |ca: &CertificateDer<'_>| {
            parse_x509_certificate(ca).is_ok_and(|(_, ca)| ca.subject().as_raw() == leaf.issuer().as_raw())
        };
        match self.trusted.iter().position(is_issuer) {
            Some(0) => Signer::Current,
            Some(_) => Signer::Trusted,
            None => Signer::Retired,
        }
    }
}

fn digest(certificate: &CertificateDer<'_>) -> String {
    hex(&Sha256::digest(certificate))
}

fn der(pem: &str) -> Result<CertificateDer<'static>, PkiError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| invalid("the file contains no certificate"))
}

fn invalid(why: impl std::fmt::Display) -> PkiError {
    PkiError::Invalid(why.to_string())
}

#[cfg(test)]
mod key_rotation {
    use std::fs;
    use std::net::Ipv4Addr;

    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls_pki_types::UnixTime;

    use super::*;
    use crate::{CA_FILE, Ca, SERVER_NAME};

    const STEPS: usize = 5;

    fn verifies_server(root: &CertificateDer<'static>, ca: &Ca) -> bool {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root.clone()).unwrap();
        let provider = Arc::new(remuda_tls::provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
        let (leaf, _) = ca.server(Ipv4Addr::LOCALHOST).unwrap();
        let name = SERVER_NAME.try_into().unwrap();
        verifier.verify_server_cert(&leaf, &ca.keys().chain, &name, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn a_client_that_missed_up_to_four_rotations_verifies_the_server() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Ca::open(dir.path()).unwrap();
        let first = ca.certificate().clone();
        for rotation in 1..=RETIRED_MAX + 1 {
            (0..STEPS).for_each(|_| ca.advance(ca.keys().successor().unwrap()).unwrap());
            assert!(verifies_server(ca.certificate(), &ca));
            assert_eq!(verifies_server(&first, &ca), rotation <= RETIRED_MAX, "rotation {rotation}");
        }
    }

    #[test]
    fn every_step_survives_a_crash_between_the_two_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut ca = Ca::open(dir.path()).unwrap();
        let request = rcgen::CertificateParams::default().serialize_request(&KeyPair::generate().unwrap()).unwrap();
        let host = der(&ca.node(1, &request.pem().unwrap()).unwrap().pem).unwrap();
        let mut seen = Vec::new();
        for _ in 0..STEPS {
            let before = ca.pem().to_owned();
            ca.advance(ca.keys().successor().unwrap()).unwrap();
            fs::write(dir.path().join(CA_FILE), before).unwrap();
            let restarted = Ca::load(dir.path()).unwrap();
            assert_eq!((restarted.key_pem(), restarted.pem()), (ca.key_pem(), ca.pem()));
            assert_eq!(fs::read_to_string(dir.path().join(CA_FILE)).unwrap(), ca.pem());
            ca = restarted;
            seen.push((ca.keys().phase(), ca.keys().trusted.len(), ca.keys().signer_of(&host)));
        }
        let expected = [
            (CaPhase::Trust, 2, Signer::Current),
            (CaPhase::Switch, 2, Signer::Trusted),
            (CaPhase::Reissue, 2, Signer::Trusted),
            (CaPhase::Retire, 1, Signer::Retired),
            (CaPhase::Idle, 1, Signer::Retired),
        ];
        assert_eq!(seen, expected);
    }
}

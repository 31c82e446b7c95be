//! New key material in the formats of release 0.1.0.
//!
//! This file uses none of the server's code, so that a change to a format makes the tests fail.

use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PublicKeyData,
};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use sha2::{Digest, Sha256};

use crate::common::Identity;

const HOUR: Duration = Duration::from_secs(3600);

/// The secret part of a join token or API key.
pub fn secret() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

/// The name under which the store keeps a credential.
pub fn digest(credential: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(credential))
}

pub struct Authority(pub CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn generate() -> Authority {
        let mut params = params("Remuda fleet CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages =
            vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
        Authority(
            CertifiedIssuer::self_signed(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"))
                .expect("a certificate"),
        )
    }

    /// Returns a host's identity and the digest of its public key.
    pub fn host(&self, node_id: u32) -> (Identity, String) {
        let (key, mut params) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"), params(&format!("node-{node_id}")));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let certificate = params.signed_by(&key, &self.0).expect("a certificate").pem();
        (Identity { node_id, certificate, key: key.serialize_pem() }, digest(key.subject_public_key_info()))
    }
}

fn params(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = (SystemTime::now() - HOUR).into();
    params.not_after = (SystemTime::now() + 24 * HOUR).into();
    params
}

/// The content of `secrets.key`.
pub struct SecretsKey(pub [u8; 32]);

impl SecretsKey {
    /// Returns the nonce, the cipher text and the tag.
    pub fn encrypt(&self, id: &str, mut content: Vec<u8>) -> Vec<u8> {
        let root = self.root();
        let key = LessSafeKey::new(UnboundKey::from(root.expand(&[b"seal"], &CHACHA20_POLY1305).expect("a key")));
        let nonce: [u8; 12] = rand::random();
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(id), &mut content)
            .expect("encrypted");
        [nonce.as_slice(), &content].concat()
    }

    /// The version of a secret or config called `kind/name`.
    pub fn version(&self, kind_and_name: &str, content: &[u8]) -> String {
        let key = hmac::Key::from(self.root().expand(&[b"name"], hmac::HMAC_SHA256).expect("a key"));
        hex::encode(&hmac::sign(&key, &[kind_and_name.as_bytes(), b"\0", content].concat()).as_ref()[..8])
    }

    fn root(&self) -> hkdf::Prk {
        hkdf::Salt::new(hkdf::HKDF_SHA256, b"remuda secrets").extract(&self.0)
    }
}

//! The certificate records of the ingress: validation, lookup by host name, and expiry.

use std::collections::HashMap;

use remuda_api::ingress::LARGE_KEYS_FEATURE;
use remuda_decide::state::{Certificate, State};
pub use remuda_decide::table::Cipher;
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

/// The start of the keys of ACME certificates. The host name follows.
pub const ACME_PREFIX: &str = Certificate::ACME_PREFIX;
/// The key of the certificate for clients that no other one matches.
pub const SELF_SIGNED: &str = "default:self-signed";
/// Every proxy holds all of them in memory.
pub const CERTIFICATES_MAX: usize = 10_000;
/// Far more than any real chain or key.
const PEM_MAX_BYTES: usize = 64 << 10;
/// ACME renews a 90-day certificate 30 days before it expires, so a warning means that renewal keeps failing.
const EXPIRING_MS: u64 = 21 * 24 * 3_600_000;

/// Checks that the key belongs to the first certificate of the chain, and builds the record to store under `name`.
pub fn record(name: &str, chain_pem: &str, key_pem: &[u8], cipher: &dyn Cipher) -> Result<Certificate, String> {
    if chain_pem.len().max(key_pem.len()) > PEM_MAX_BYTES {
        return Err(format!("a certificate chain or key can have at most {PEM_MAX_BYTES} bytes"));
    }
    if chain_pem.contains("PRIVATE KEY-----") {
        return Err("the certificate file also contains a private key: move the key to a file of its own".into());
    }
    let chain = CertificateDer::pem_slice_iter(chain_pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or("the certificate is not in PEM format")?;
    let key = PrivateKeyDer::from_pem_slice(key_pem)
        .ok()
        .filter(|_| str::from_utf8(key_pem).is_ok())
        .ok_or("the key is not an unencrypted private key in PEM format")?;
    let (_, leaf) = x509_parser::parse_x509_certificate(&chain[0])
        .map_err(|error| format!("the certificate is invalid: {error}"))?;
    let names = leaf.subject_alternative_name().ok().flatten().map(|names| &names.value.general_names);
    let dns_name = |name: &GeneralName| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    };
    let milliseconds = |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0) * 1_000;
    let record = Certificate {
        hosts: names.into_iter().flatten().filter_map(dns_name).collect(),
        chain_pem: chain_pem.to_owned(),
        encrypted_key: cipher.encrypt(&Certificate::label(name), key_pem),
        not_before_ms: milliseconds(leaf.validity().not_before),
        not_after_ms: milliseconds(leaf.validity().not_after),
        ..Certificate::default()
    };
    match CertifiedKey::from_der(chain.clone(), key, &remuda_tls::provider()) {
        Ok(_) => Ok(record),
        Err(rustls::Error::InconsistentKeys(_)) => Err("the key does not belong to the first certificate".into()),
        Err(error) => Err(format!("the certificate or key cannot be used: {error}")),
    }
}

/// Fails if a host runs an earlier release, which cannot load the record's key.
pub fn check_hosts(state: &State, record: &Certificate) -> Result<(), String> {
    match state.host_without(LARGE_KEYS_FEATURE) {
        Some(host) if has_large_key(&record.chain_pem) => {
            Err(format!("host {host} cannot load a P-521 key or an RSA key above 4,096 bits: upgrade it first"))
        }
        _ => Ok(()),
    }
}

fn has_large_key(chain_pem: &str) -> bool {
    let Ok(der) = CertificateDer::from_pem_slice(chain_pem.as_bytes()) else { return false };
    x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, leaf)| match leaf.public_key().parsed() {
        Ok(PublicKey::EC(point)) => point.key_size() > 384,
        Ok(PublicKey::RSA(key)) => key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8 > 4_096,
        _ => false,
    })
}

/// The record for [`SELF_SIGNED`].
pub fn self_signed(cipher: &dyn Cipher) -> Result<Certificate, String> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|e| e.to_string())?;
    let params = rcgen::CertificateParams::new(["remuda-ingress.invalid".to_owned()]);
    let certificate = params.and_then(|params| params.self_signed(&key)).map_err(|e| e.to_string())?;
    record(SELF_SIGNED, &certificate.pem(), key.serialize_pem().as_bytes(), cipher)
}

/// The private key of a record. None if it was encrypted with another secrets key.
pub fn key_pem(name: &str, certificate: &Certificate, cipher: &dyn Cipher) -> Option<String> {
    String::from_utf8(cipher.decrypt(&Certificate::label(name), &certificate.encrypted_key)?).ok()
}

/// The name that users see.
pub fn shown_name(key: &str) -> &str {
    Certificate::shown_name(key)
}

/// Whether `name` is a host name in lower case, without a wildcard.
pub(crate) fn is_dns_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    name.len() <= 253 && name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

/// `pending`, `failed`, `valid`, `expiring` or `expired`.
pub fn condition(certificate: &Certificate, now_ms: u64) -> &'static str {
    if certificate.chain_pem.is_empty() {
        let has_failed = certificate.acme.as_ref().is_some_and(|order| order.error.is_some());
        return if has_failed { "failed" } else { "pending" };
    }
    let lifetime_ms = certificate.not_after_ms.saturating_sub(certificate.not_before_ms);
    match certificate.not_after_ms.saturating_sub(now_ms) {
        0 => "expired",
        left_ms if left_ms < EXPIRING_MS.min(lifetime_ms / 4) => "expiring",
        _ => "valid",
    }
}

/// The proxies' certificate for each name. Of several that list a name, the one that expires last is used.
pub struct Coverage<'a>(HashMap<&'a str, (&'a str, &'a Certificate)>);

impl<'a> Coverage<'a> {
    pub fn of(state: &'a State) -> Coverage<'a> {
        Coverage::among(state, |certificate| !certificate.chain_pem.is_empty())
    }

    pub(crate) fn among(state: &'a State, counts: impl Fn(&Certificate) -> bool) -> Coverage<'a> {
        let mut names: HashMap<&str, (&str, &Certificate)> = HashMap::new();
        for (key, certificate) in
            state.certificates.iter().filter(|(_, record)| !record.is_for_server && counts(record))
        {
            for host in &certificate.hosts {
                let best = names.entry(host).or_insert((key, certificate));
                if certificate.not_after_ms > best.1.not_after_ms {
                    *best = (key, certificate);
                }
            }
        }
        Coverage(names)
    }

    /// The key and record of the certificate for `host`, by its name or by a wildcard.
    pub fn find(&self, host: &str) -> Option<(&'a str, &'a Certificate)> {
        let exact = self.0.get(host).copied();
        let wildcard = host.split_once('.').and_then(|(_, parent)| self.0.get(format!("*.{parent}").as_str())).copied();
        wildcard.into_iter().chain(exact).max_by_key(|(_, certificate)| certificate.not_after_ms)
    }
}

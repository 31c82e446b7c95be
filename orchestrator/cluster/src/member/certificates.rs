//! The certificates of etcd. They do not expire: each server holds the CA's key and issues its own at every start.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

use super::config::Managed;

/// Returns the certificate and the key of a new CA.
pub(super) fn new_authority() -> Result<(String, String)> {
    // During a rotation, two CAs are trusted.
    let name = format!("Remuda etcd CA {:08x}", rand::random::<u32>());
    let (key, mut params) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, named(&name));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// Returns a certificate and its key, for the member's listeners and for connections to members.
pub(super) fn issue(managed: &Managed, advertise: IpAddr) -> Result<(String, String)> {
    let issuer = Issuer::from_ca_cert_pem(&managed.ca_pem, KeyPair::from_pem(&managed.ca_key_pem)?)?;
    let (key, mut params) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, named("remuda-etcd"));
    params.subject_alt_names = [advertise, Ipv4Addr::LOCALHOST.into()].map(SanType::IpAddress).into();
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    Ok((params.signed_by(&key, &issuer)?.pem(), key.serialize_pem()))
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

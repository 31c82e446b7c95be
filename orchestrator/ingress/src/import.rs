//! Imports certificates that another ACME client has ordered.
//!
//! Each name of a certificate gets a record of its own, so it is served and renewed like one that the server ordered.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::ingress::{CertificateUpload, ImportedCertificate};
use remuda_api::moment::rfc3339;
use remuda_api::resource::FieldError;
use remuda_decide::state::{AcmeOrder, Certificate, State};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use crate::certificates::{self, CERTIFICATES_MAX, Cipher, is_dns_name};
use crate::renewal;

/// Limits the records of one import, in which every name has a copy of its chain and key.
const IMPORT_MAX_BYTES: usize = 32 << 20;

/// The record for one name of a certificate.
pub struct Candidate {
    name: String,
    is_staging: bool,
    record: Certificate,
}

/// Validates all certificates. Of those that have the same name, the best one comes first.
pub fn prepare(
    uploads: &BTreeMap<String, CertificateUpload>,
    cipher: &dyn Cipher,
) -> Result<Vec<Candidate>, Vec<FieldError>> {
    let (mut candidates, mut errors, mut total_bytes) = (Vec::new(), Vec::new(), 0);
    for (label, CertificateUpload { chain_pem, key_pem }) in uploads {
        let record = match certificates::record(label, chain_pem, &key_pem.0, cipher).and_then(check_names) {
            Ok(record) => record,
            Err(message) => {
                errors.push(FieldError { field: label.clone(), message });
                continue;
            }
        };
        total_bytes += record.hosts.len() * (chain_pem.len() + key_pem.0.len());
        if total_bytes > IMPORT_MAX_BYTES {
            let message = "they have too many names for one import: split the file".into();
            return Err(vec![FieldError { field: "certificates".into(), message }]);
        }
        let is_staging = is_staging(chain_pem);
        candidates.extend(record.hosts.iter().map(|name| {
            let record = Certificate {
                hosts: vec![name.clone()],
                chain_pem: chain_pem.clone(),
                encrypted_key: cipher.encrypt(&Certificate::label(&renewal::key(name)), &key_pem.0),
                acme: Some(AcmeOrder { is_imported: true, ..AcmeOrder::default() }),
                reported: String::new(),
                ..record
            };
            Candidate { name: name.clone(), is_staging, record }
        }));
    }
    candidates.sort_by_cached_key(|one| (one.name.clone(), one.is_staging, Reverse(one.record.not_after_ms)));
    if errors.is_empty() { Ok(candidates) } else { Err(errors) }
}

fn check_names(record: Certificate) -> Result<Certificate, String> {
    match record.hosts.iter().find(|name| !is_dns_name(name.strip_prefix("*.").unwrap_or(name))) {
        Some(name) => Err(format!("its name {name:?} is not a host name")),
        None if record.hosts.is_empty() => {
            Err("it has no DNS name in its subjectAltName, which clients require".into())
        }
        None => Ok(record),
    }
}

/// Whether Let's Encrypt's staging environment issued it. Many files have such certificates beside the real ones.
fn is_staging(chain_pem: &str) -> bool {
    let Ok(der) = CertificateDer::from_pem_slice(chain_pem.as_bytes()) else { return false };
    x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, leaf)| leaf.issuer().to_string().contains("(STAGING)"))
}

/// Stores the candidates that are better than what is stored. Fails if there is no room, or if a host cannot load a key.
pub fn apply(
    state: &mut State,
    candidates: Vec<Candidate>,
    cipher: &dyn Cipher,
    now_ms: u64,
) -> Result<Vec<ImportedCertificate>, String> {
    let (acme, mut results) = (state.ingress.settings.acme.clone(), Vec::new());
    let uses_staging = acme.as_ref().is_some_and(|acme| acme.directory.contains("acme-staging"));
    for Candidate { name, is_staging, record } in candidates {
        let (key, expires) = (renewal::key(&name), rfc3339(record.not_after_ms));
        let stored = state.certificates.get(&key).filter(|held| certificates::key_pem(&key, held, cipher).is_some());
        let renewal_note = match &acme {
            None => Some("it is not renewed until ACME is enabled"),
            Some(acme) if renewal::challenge(acme, &name).is_none() => Some("it is not renewed without a DNS provider"),
            Some(_) => None,
        };
        let (action, note) = match stored {
            _ if record.not_after_ms <= now_ms => ("skip", Some("it has expired")),
            _ if crate::server_names::find(state, &name).is_some() => ("skip", Some("it is a name of the servers")),
            _ if is_staging && !uses_staging => ("skip", Some("it is from a staging authority")),
            Some(held) if held.chain_pem == record.chain_pem => ("unchanged", renewal_note),
            Some(held) if held.not_after_ms >= record.not_after_ms => {
                ("skip", Some("another certificate lasts longer"))
            }
            Some(_) => ("replace", renewal_note),
            None => ("add", renewal_note),
        };
        if matches!(action, "add" | "replace") {
            certificates::check_hosts(state, &record).map_err(|error| format!("{name}: {error}"))?;
            if !state.certificates.contains_key(&key) && state.certificates.len() >= CERTIFICATES_MAX {
                return Err(format!("the import would exceed the limit of {CERTIFICATES_MAX} certificates"));
            }
            state.certificates.insert(key, Arc::new(record));
            state.record(now_ms, EventKind::CertStored, &name, format!("imported, valid until {expires}"));
        }
        results.push(ImportedCertificate { name, expires, action: action.into(), note: note.map(str::to_owned) });
    }
    Ok(results)
}

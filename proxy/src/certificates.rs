//! Certificates in the form that rustls serves, by server name.

use std::collections::HashMap;
use std::sync::Arc;

use remuda_routes::Certificate;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

pub(crate) struct Loaded {
    hosts: Vec<String>,
    is_default: bool,
    key: Arc<CertifiedKey>,
}

impl Loaded {
    pub(crate) fn new(certificate: Certificate) -> Result<Loaded, String> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.chain_pem.as_bytes()).collect();
        let chain = chain.map_err(|_| "the chain is not valid PEM")?;
        // The parser's error can quote the key.
        let key =
            PrivateKeyDer::from_pem_slice(certificate.key_pem.as_bytes()).map_err(|_| "the key is not valid PEM")?;
        let key = CertifiedKey::from_der(chain, key, &remuda_tls::provider());
        let key = key.map_err(|error| format!("the key cannot be used with the chain: {error}"))?;
        Ok(Loaded { hosts: certificate.hosts, is_default: certificate.is_default, key: Arc::new(key) })
    }
}

#[derive(Default)]
pub(crate) struct Certificates {
    /// A wildcard is stored without its star.
    by_host: HashMap<String, Arc<CertifiedKey>>,
    default: Option<Arc<CertifiedKey>>,
}

impl Certificates {
    pub(crate) fn new<'a>(all: impl Iterator<Item = &'a Loaded>) -> Certificates {
        let mut certificates = Certificates::default();
        for loaded in all {
            for host in &loaded.hosts {
                let host = host.trim_start_matches('*').to_ascii_lowercase();
                certificates.by_host.entry(host).or_insert_with(|| loaded.key.clone());
            }
            if loaded.is_default {
                certificates.default.get_or_insert_with(|| loaded.key.clone());
            }
        }
        certificates
    }

    /// `name` is in lower case.
    pub(crate) fn find(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let named = name.map(|name| name.trim_end_matches('.'));
        let named =
            named.and_then(|name| self.by_host.get(name).or_else(|| self.by_host.get(&name[name.find('.')?..])));
        named.or(self.default.as_ref()).cloned()
    }
}

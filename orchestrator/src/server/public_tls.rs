//! Chooses between a public certificate and the fleet's own for each TLS connection.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use remuda_decide::state::Certificate;
use remuda_ingress::{certificates, server_names};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::replicated::gateway::Gateway;

/// Extends `fleet_tls` with the public certificates in the state that `gateway` serves.
pub(super) fn extend(fleet_tls: Arc<ServerConfig>, gateway: Arc<Gateway>) -> Arc<ServerConfig> {
    let mut config = Arc::unwrap_or_clone(fleet_tls);
    config.cert_resolver = Arc::new(Resolver { fleet: config.cert_resolver, gateway, parsed: Mutex::default() });
    Arc::new(config)
}

/// A certificate with its key, and the record that they came from.
type Parsed = (Weak<Certificate>, Arc<CertifiedKey>);

struct Resolver {
    fleet: Arc<dyn ResolvesServerCert>,
    gateway: Arc<Gateway>,
    /// By DNS name.
    parsed: Mutex<HashMap<String, Parsed>>,
}

impl Resolver {
    fn public(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let fleet = self.gateway.environments()?.default.clone();
        let state = fleet.state();
        let (key, record) = server_names::find(&state, name)?;
        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = parsed.get(name).filter(|(origin, _)| origin.as_ptr() == Arc::as_ptr(record)) {
            return Some(known.clone());
        }
        let key = PrivateKeyDer::from_pem_slice(certificates::key_pem(key, record, &fleet.vault)?.as_bytes()).ok()?;
        let chain = CertificateDer::pem_slice_iter(record.chain_pem.as_bytes()).collect::<Result<_, _>>().ok()?;
        let certified = Arc::new(CertifiedKey::from_der(chain, key, &remuda_tls::provider()).ok()?);
        parsed.retain(|_, (origin, _)| origin.strong_count() > 0);
        parsed.insert(name.to_owned(), (Arc::downgrade(record), certified.clone()));
        Some(certified)
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let trusts_fleet = hello.alpn().into_iter().flatten().any(|protocol| protocol == remuda_tls::FLEET_CA_PROTOCOL);
        let public = hello.server_name().filter(|_| !trusts_fleet).and_then(|name| self.public(name));
        public.or_else(|| self.fleet.resolve(hello))
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolver").field("fleet", &self.fleet).finish_non_exhaustive()
    }
}

//! The routes of one environment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::ingress::IngressSettings;
use remuda_decide::ownership::Kind;

use crate::entry::Entry;

/// Stands for the settings where a service ID is expected. They can declare routes, and no service has this ID.
pub(crate) const SETTINGS_ID: u32 = 0;

/// The routes that the ingress serves, or would serve if it were enabled. Successive tables share what did not change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Table {
    /// By service ID, without the services that declare nothing.
    pub(crate) services: BTreeMap<u32, Arc<ServiceRoutes>>,
}

/// What one service declares, after conflicts are resolved.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ServiceRoutes {
    pub stack: String,
    /// `stack/service`.
    pub path: String,
    pub entries: Vec<Entry>,
    /// Settings that have no effect.
    pub warnings: Vec<String>,
    pub default_certificate: Option<String>,
    pub borrowed: Vec<Borrowed>,
    /// The names to order. [`ServiceRoutes::summarize`] adds those of the entries.
    pub tls_hosts: BTreeSet<String>,
    /// The rest is derived from the entries by [`ServiceRoutes::summarize`].
    pub ports: BTreeSet<u16>,
    pub targets: BTreeSet<(u32, u16)>,
    /// A route has a backend whose DNS name must not lead into the fleet.
    pub has_restricted_names: bool,
}

/// A Traefik definition or a service of another stack that a router uses.
#[derive(Debug, PartialEq)]
pub(crate) struct Borrowed {
    pub kind: Kind,
    pub name: String,
    pub stack: String,
    pub service: String,
    /// It is a Traefik definition, and not a service that a URL names.
    pub is_definition: bool,
}

impl ServiceRoutes {
    pub(crate) fn installed(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.is_installed())
    }

    pub(crate) fn summarize(&mut self) {
        self.ports = self.installed().flat_map(|entry| &entry.route.entry_points).map(|point| point.port).collect();
        let targets = self.installed().flat_map(Entry::all_targets).flat_map(|targets| &targets.services);
        self.targets = targets.map(|target| (target.service_id, target.port)).collect();
        let names = self.installed().flat_map(Entry::all_targets).flat_map(|targets| &targets.names);
        self.has_restricted_names = names.filter(|name| !name.is_unrestricted).count() > 0;
        self.tls_hosts.extend(self.entries.iter().flat_map(Entry::ordered_names));
        self.warnings.sort();
        self.warnings.dedup();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.warnings.is_empty()
            && self.borrowed.is_empty()
            && self.tls_hosts.is_empty()
            && self.default_certificate.is_none()
    }
}

impl Table {
    /// In the order in which their services were created.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.services.values().flat_map(|service| &service.entries)
    }

    /// The host names and wildcards to order certificates for. A name appears once for each service that uses it.
    pub fn tls_hosts(&self) -> impl Iterator<Item = &String> {
        self.services.values().flat_map(|service| &service.tls_hosts)
    }

    /// The uploaded certificate for clients whose server name matches no other.
    pub(crate) fn default_certificate(&self) -> Option<&str> {
        self.services.values().find_map(|service| service.default_certificate.as_deref())
    }

    /// The settings that have no effect, in one stack or in all.
    pub(crate) fn warnings(&self, stack: Option<&str>) -> Vec<String> {
        let (mut warnings, first) = (Vec::new(), self.default_certificate().unwrap_or_default());
        for service in self.services.values().filter(|service| stack.is_none_or(|stack| stack == service.stack)) {
            warnings.extend(service.warnings.iter().cloned());
            if service.default_certificate.as_ref().is_some_and(|own| own != first) {
                warnings.push(format!(
                    "`default_cert` of {} is ignored, because the ingress has one default certificate, {first:?}",
                    service.path
                ));
            }
        }
        warnings
    }

    /// The ports that the proxy listens on.
    pub fn ports(&self, settings: &IngressSettings) -> BTreeSet<u16> {
        let mut ports = BTreeSet::from([settings.http_port, settings.https_port]);
        ports.extend(self.services.values().flat_map(|service| &service.ports));
        ports
    }

    /// The ports that the proxy connects to, by service ID.
    pub fn targets(&self) -> BTreeMap<u32, BTreeSet<u16>> {
        let mut targets: BTreeMap<u32, BTreeSet<u16>> = BTreeMap::new();
        for (service_id, port) in self.services.values().flat_map(|service| &service.targets) {
            targets.entry(*service_id).or_default().insert(*port);
        }
        targets
    }
}

//! The tables of routes and certificates.

use std::collections::BTreeSet;

use remuda_api::ingress::{Certificate, ImportedCertificate, RouteStatus, RouteTarget};

use crate::output::listing::{Row, or_dash};

fn list(items: impl IntoIterator<Item = String>) -> String {
    let joined = items.into_iter().collect::<Vec<_>>().join(", ");
    if joined.is_empty() { "-".into() } else { joined }
}

impl Row for RouteStatus {
    const COLUMNS: &'static [&'static str] = &["NAME", "RULE", "PORTS", "BACKENDS", "CERTIFICATE", "STATE"];
    const WIDE: &'static [&'static str] = &["SOURCE", "PRIORITY", "MIDDLEWARES", "CONTAINERS"];
    fn cells(&self, _: bool) -> Vec<String> {
        let target = |target: &RouteTarget| format!("{}:{} ({})", target.service, target.port, target.backends.len());
        vec![
            self.name.clone(),
            self.rule.clone(),
            list(self.listeners.clone()),
            list(self.targets.iter().map(target)),
            list(self.certificates.values().cloned().collect::<BTreeSet<_>>()),
            self.state.clone(),
            self.source.clone(),
            self.priority.to_string(),
            list(self.middlewares.clone()),
            list(self.targets.iter().flat_map(|target| target.backends.clone())),
        ]
    }
}

impl Row for Certificate {
    const COLUMNS: &'static [&'static str] = &["NAME", "SOURCE", "HOSTS", "STATE", "EXPIRES", "ERROR"];
    const WIDE: &'static [&'static str] = &["NEXT ORDER", "CHALLENGE"];
    fn cells(&self, _: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            if self.server { format!("{} (server)", self.source) } else { self.source.clone() },
            list(self.hosts.clone()),
            self.state.clone(),
            or_dash(&self.expires),
            self.error.clone().unwrap_or_default(),
            or_dash(&self.next_order),
            or_dash(&self.challenge),
        ]
    }
}

impl Row for ImportedCertificate {
    const COLUMNS: &'static [&'static str] = &["NAME", "EXPIRES", "ACTION", "NOTE"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _: bool) -> Vec<String> {
        vec![self.name.clone(), self.expires.clone(), self.action.clone(), self.note.clone().unwrap_or_default()]
    }
}

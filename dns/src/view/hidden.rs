//! Network policy in DNS: a client does not resolve the services with which it shares no network.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::{Asker, View};

/// The IDs of the services that each client must not resolve, by the client's address.
pub type Hidden = HashMap<IpAddr, Arc<BTreeSet<u32>>>;

impl Asker {
    pub(crate) fn sees(&self, service_id: u32) -> bool {
        self.hidden.as_ref().is_none_or(|hidden| !hidden.contains(&service_id))
    }
}

impl View {
    /// Hides services from clients. It must follow [`View::build`] and [`View::take_askers`].
    ///
    /// The kernel has one set of qualified names for all clients. A client from which most services are hidden does not use
    /// that set, and the set leaves out what is hidden from any other client. Returns whether the set has changed.
    pub fn hide(&mut self, hidden: &Hidden) -> bool {
        // A Kubernetes NetworkPolicy does not affect names.
        if self.cluster.is_some() {
            return false;
        }
        let mut from_some = BTreeSet::new();
        for (ip, asker) in &mut self.askers {
            asker.hidden = hidden.get(ip).cloned();
            asker.is_secluded = asker.hidden.as_ref().is_some_and(|ids| 2 * ids.len() > self.positions.len());
            if let Some(ids) = asker.hidden.as_ref().filter(|_| !asker.is_secluded) {
                from_some.extend(ids.iter().copied());
            }
        }
        let is_changed = from_some != self.hidden_from_some;
        self.hidden_from_some = from_some;
        is_changed
    }

    /// Whether the kernel may answer the qualified names of this service to every client that uses them.
    pub(crate) fn is_public(&self, service_id: u32) -> bool {
        !self.hidden_from_some.contains(&service_id)
    }
}

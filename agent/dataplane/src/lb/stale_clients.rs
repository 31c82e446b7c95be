//! The affinity entries that a batch of frontend changes has made stale.
//!
//! The affinity maps can only be scanned whole, so a batch collects its changes here and scans them once.

use std::collections::HashMap;

use remuda_agent_model::action::FrontendKey;

/// The backends that clients may keep, by frontend id and port in network order. Ports of one VIP share its id, and
/// the VIP itself has port 0. A frontend that is served from outside has no port, and covers every entry of its id.
#[derive(Default)]
pub(super) struct StaleClients(HashMap<(u32, Option<u16>), Vec<u32>>);

impl StaleClients {
    /// Marks the clients of a frontend as stale, except those of the backends in `kept`.
    pub(super) fn add(&mut self, frontend_id: u32, key: FrontendKey, kept: &[u32]) {
        let port_be = match key {
            FrontendKey::VipPort { port, .. } => Some(port.to_be()),
            FrontendKey::Vip(_) => Some(0),
            FrontendKey::Published { .. } | FrontendKey::HostPort { .. } | FrontendKey::External { .. } => None,
        };
        let entry = self.0.entry((frontend_id, port_be));
        entry.and_modify(|earlier| earlier.retain(|id| kept.contains(id))).or_insert_with(|| kept.to_vec());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any of the frontends is served from outside.
    pub(super) fn has_outside(&self) -> bool {
        self.0.keys().any(|(_, port_be)| port_be.is_none())
    }

    /// Whether an entry is stale. That of an outside client has no port.
    pub(super) fn contains(&self, frontend_id: u32, port_be: Option<u16>, backend_id: u32) -> bool {
        let mut lists = [None, port_be].into_iter().filter_map(|port_be| self.0.get(&(frontend_id, port_be)));
        lists.any(|kept| !kept.contains(&backend_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_of_a_vip_covers_only_its_own_clients() {
        let mut stale = StaleClients::default();
        stale.add(7, FrontendKey::VipPort { ip: [10, 43, 0, 1].into(), protocol: 6, port: 80 }, &[1]);
        let port_be = Some(80_u16.to_be());
        assert!(stale.contains(7, port_be, 2));
        assert!(!stale.contains(7, port_be, 1) && !stale.contains(8, port_be, 2));
        assert!(!stale.contains(7, Some(0), 2) && !stale.contains(7, None, 2) && !stale.has_outside());
    }

    #[test]
    fn a_client_of_a_published_port_stays_only_if_every_change_keeps_its_backend() {
        let mut stale = StaleClients::default();
        stale.add(7, FrontendKey::Published { protocol: 17, port: 10_000 }, &[1, 2]);
        stale.add(7, FrontendKey::Published { protocol: 17, port: 10_001 }, &[2, 3]);
        assert!(stale.has_outside());
        for port_be in [None, Some(0)] {
            assert_eq!([1, 2, 3].map(|backend_id| stale.contains(7, port_be, backend_id)), [true, false, true]);
        }
    }
}

//! What is found among the many without looking at all of them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use remuda_api::assignment::Assignment;

use super::Desired;
use crate::action::{Backend, Frontend, FrontendKey};
use crate::shelf::Shelf;

/// What two records may not share, wherever they are among the many.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Taken {
    /// Of frontends.
    pub(super) ids: Shelf<u32, ()>,
    /// Overlay addresses, and whose they are.
    pub(super) ips: Shelf<Ipv4Addr, u32>,
    /// Hashes of endpoints' names, and whose they are.
    pub(super) names: Shelf<u64, u32>,
}

pub(super) fn taken(assignment: &Assignment, frontends: &BTreeMap<FrontendKey, Frontend>) -> Taken {
    let with_own_id = frontends.values().filter(|frontend| !matches!(frontend.key, FrontendKey::VipPort { .. }));
    let own_ips = assignment.endpoints.iter().filter(|endpoint| !endpoint.host_network && !endpoint.is_backend_only);
    // In order, each goes to the end of its shelf.
    let mut ids: Vec<_> = with_own_id.map(|frontend| (frontend.id, ())).collect();
    let mut ips: Vec<_> =
        own_ips.filter_map(|endpoint| Some((endpoint.ip.parse::<Ipv4Addr>().ok()?, endpoint.id))).collect();
    let mut names: Vec<_> = assignment.endpoints.iter().map(|endpoint| (hash(&endpoint.name), endpoint.id)).collect();
    ids.sort_unstable();
    ips.sort_unstable();
    names.sort_unstable();
    Taken { ids: ids.into_iter().collect(), ips: ips.into_iter().collect(), names: names.into_iter().collect() }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

pub(super) fn serves(
    node_id: u16,
    backends: &BTreeMap<u32, Backend>,
    frontends: &BTreeMap<FrontendKey, Frontend>,
) -> Shelf<(u32, FrontendKey), ()> {
    let is_own = |id: &u32| backends.get(id).is_some_and(|backend| backend.node_id == node_id);
    let of = |frontend: &Frontend| {
        let key = frontend.key;
        let own = frontend.backends.iter().chain(&frontend.draining).filter(|id| is_own(id));
        own.map(|id| ((*id, key), ())).collect::<Vec<_>>()
    };
    frontends.values().flat_map(of).collect()
}

impl Desired {
    /// Who has this overlay address.
    pub fn endpoint_at(&self, ip: Ipv4Addr) -> Option<u32> {
        self.taken.ips.get(&ip).copied()
    }

    /// The endpoint whose name has the same hash as `name`.
    pub fn endpoint_named(&self, name: &str) -> Option<u32> {
        self.taken.names.get(&hash(name)).copied()
    }

    /// Whether a backend has this overlay address.
    pub fn has_backend_at(&self, ip: Ipv4Addr) -> bool {
        self.endpoint_at(ip).is_some_and(|id| self.backends.contains_key(&id))
    }

    /// Frontends a backend of this host is in.
    pub(super) fn served_by(&self, id: u32) -> Vec<&FrontendKey> {
        const FIRST: FrontendKey = FrontendKey::VipPort { ip: Ipv4Addr::UNSPECIFIED, protocol: 0, port: 0 };
        self.serves.keys_from(&(id, FIRST)).take_while(|(of, _)| *of == id).map(|(_, key)| key).collect()
    }
}

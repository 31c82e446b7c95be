//! The backends of an adaptive service, as this host sees them.

use remuda_abi::load::WEIGHT_FULL;
use remuda_api::assignment::{Assignment, Endpoint, Service};
use remuda_api::traffic::Balance;
use remuda_load::{Assessment, Spill, weights};

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Member {
    pub id: u32,
    pub is_canary: bool,
    /// Its weight without load and warm-up.
    pub resting: u32,
    pub(super) is_serving: bool,
    pub(super) is_far: bool,
    /// It is a container of this host, which outside clients can reach.
    pub(super) is_local: bool,
}

impl Member {
    pub(super) fn assessed(&self, assessment: Assessment) -> remuda_load::Member {
        remuda_load::Member::new(assessment, self.is_canary, self.is_far)
    }
}

pub fn is_adaptive(service: &Service) -> bool {
    service.balance == Balance::Adaptive.name()
}

pub fn have_same_zones(one: &Assignment, other: &Assignment) -> bool {
    let [one, other] = [one, other].map(|hosts| hosts.nodes.iter().filter(|node| !node.zones.is_empty()));
    one.map(|node| (node.id, &node.zones)).eq(other.map(|node| (node.id, &node.zones)))
}

/// The members for `endpoints`, in their order. `hosts` needs only the nodes, sorted by ID, and this host's ID.
pub fn members<'a>(
    hosts: &Assignment,
    service: &Service,
    endpoints: impl Iterator<Item = &'a Endpoint>,
) -> Vec<Member> {
    let key = service.adaptive.as_ref().map(|adaptive| &adaptive.prefer).filter(|key| !key.is_empty());
    let zone = |node_id: u32| {
        let key = key?;
        hosts.nodes[hosts.nodes.binary_search_by_key(&node_id, |node| node.id).ok()?].zones.get(key)
    };
    let own_zone = zone(hosts.node_id);
    let member = |endpoint: &Endpoint| {
        let is_far = own_zone.is_some() && zone(endpoint.node_id) != own_zone;
        let is_local = endpoint.node_id == hosts.node_id && !endpoint.is_backend_only;
        let (id, is_canary, is_serving) = (endpoint.id, endpoint.is_canary, endpoint.serving);
        Member { id, is_canary, resting: if is_far { 1 } else { WEIGHT_FULL }, is_serving, is_far, is_local }
    };
    let mut members: Vec<Member> = endpoints.map(member).collect();
    let even: Vec<_> = members.iter().filter(|one| one.is_serving).map(|one| one.assessed(Assessment::EVEN)).collect();
    let serving = members.iter_mut().filter(|one| one.is_serving);
    serving.zip(weights(&even, Spill::NONE)).for_each(|(member, weight)| member.resting = weight);
    members
}

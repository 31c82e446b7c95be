//! Translates each pod to an endpoint, which gives its address a name and a policy identity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use remuda_api::assignment::Endpoint;

use super::policy::Policies;
use crate::objects::{Key, Kind, Pod, Unsupported};
use crate::translate::common::Context;
use crate::translate::common::claims::{Address, Claim, Claims};
use crate::translate::common::ids::{POD_SERVICE, Pool, digest};
use crate::translate::common::output::{Findings, Output, Reason, Sent};

/// The reason and the message of the event for each unsupported setting.
const WARNINGS: &[(Unsupported, Reason, &str)] = &[
    (
        Unsupported::Bandwidth,
        Reason::UnsupportedSetting,
        "the annotations kubernetes.io/ingress-bandwidth and kubernetes.io/egress-bandwidth are ignored: \
         bandwidth limits are not supported",
    ),
    (
        Unsupported::HostPortProtocol,
        Reason::UnsupportedProtocol,
        "SCTP host ports are ignored: only TCP and UDP are supported",
    ),
    (
        Unsupported::HostPortAddress,
        Reason::UnsupportedAddress,
        "host ports whose hostIP is not an IPv4 address are ignored; without hostIP, a port answers at all addresses",
    ),
    (
        Unsupported::Translation,
        Reason::UnsupportedSetting,
        "the annotation remuda.io/service-translation is ignored: it must be per-packet or socket",
    ),
];

#[derive(Default)]
struct State {
    /// 0 while the pod has no endpoint.
    id: u32,
    identity: u32,
    claim: Option<Claim>,
    sent: Sent<u32>,
}

pub(super) struct Pods {
    states: BTreeMap<Key, State>,
    claims: Claims,
    ids: Pool,
    /// The digests of the reported warnings. Only local pods with a warning have an entry.
    reported: BTreeMap<Key, Box<[u64]>>,
    /// The local pods whose connections are translated per packet.
    pub(super) per_packet: BTreeSet<Key>,
}

impl Pods {
    pub(super) fn new() -> Pods {
        Pods {
            states: BTreeMap::new(),
            claims: Claims::default(),
            ids: Pool::for_pods(),
            reported: BTreeMap::new(),
            per_packet: BTreeSet::new(),
        }
    }

    pub(super) fn update(
        &mut self,
        mut keys: BTreeSet<Key>,
        at: Context,
        policies: &mut Policies,
        output: &mut Output,
    ) {
        let mut rivals = BTreeSet::new();
        for key in &keys {
            let claim = at.store.pods.get(key).and_then(|pod| Some((Address::Ip(address(pod, at)?), rank(pod))));
            let state = self.states.entry(key.clone()).or_default();
            self.claims.replace(key, state.claim.as_slice(), claim.as_slice(), &mut rivals);
            state.claim = claim;
        }
        keys.extend(rivals);
        for key in keys {
            self.warn(&key, at, output);
            self.update_one(key, at, policies, output);
        }
    }

    /// Only the pod's own node reports its settings. They do not concern Remuda if the pod uses the host network.
    fn warn(&mut self, key: &Key, at: Context, output: &mut Output) {
        let mut reported = self.reported.remove(key).unwrap_or_default();
        let pod = at.store.pods.get(key).filter(|pod| pod.needs_address && *pod.node == *at.options.node_name);
        let Some(pod) = pod else { return };
        let present = WARNINGS.iter().filter(|(setting, ..)| pod.has(*setting));
        let findings: Findings = present.map(|&(_, reason, message)| (reason, message.to_owned())).collect();
        output.warn(Kind::Pod, key, &pod.uid, findings, &mut reported);
        if !reported.is_empty() {
            self.reported.insert(key.clone(), reported);
        }
    }

    fn update_one(&mut self, key: Key, at: Context, policies: &mut Policies, output: &mut Output) {
        let Some(mut state) = self.states.remove(&key) else { return };
        let pod = at.store.pods.get(&key).filter(|pod| pod.needs_address);
        let ip = pod.and_then(|pod| address(pod, at)).filter(|ip| self.claims.winner(Address::Ip(*ip)) == Some(&key));
        let placed = pod.and_then(|pod| Some((pod, at.topology.id(&pod.node)?)));
        // A local pod needs its identity before the CNI plugin gives it an address.
        let placed = placed.filter(|(_, node_id)| ip.is_some() || *node_id == at.topology.own_id);
        match (placed.is_some(), state.id) {
            (true, 0) => state.id = self.ids.take(digest(&key), None).unwrap_or(0),
            (false, 1..) => self.ids.release(std::mem::take(&mut state.id)),
            _ => {}
        }
        let identity = placed.map_or(0, |(pod, _)| policies.identities.acquire(&key, pod, ip, at.store));
        policies.identities.release(std::mem::replace(&mut state.identity, identity));
        let local = placed.filter(|(_, node_id)| *node_id == at.topology.own_id);
        let is_per_packet = local.is_some_and(|(pod, _)| pod.is_per_packet.unwrap_or(at.options.is_per_packet));
        self.per_packet.remove(&key);
        self.per_packet.extend(is_per_packet.then(|| key.clone()));
        let endpoint = placed.filter(|_| state.id != 0).map(|(pod, node_id)| Endpoint {
            id: state.id,
            name: key.to_string(),
            service_id: state.id | POD_SERVICE,
            node_id,
            ip: ip.map(|ip| ip.to_string()).unwrap_or_default(),
            task_name: if node_id == at.topology.own_id { pod.uid.to_string() } else { String::new() },
            identity,
            is_per_packet,
            ..Default::default()
        });
        state.sent.replace(Vec::from_iter(endpoint), output);
        if state.id != 0 || state.claim.is_some() {
            self.states.insert(key, state);
        }
    }
}

/// The pod's address, if that is in the pod CIDR of its node. A pod that an earlier network plugin connected has none.
fn address(pod: &Pod, at: Context) -> Option<Ipv4Addr> {
    let node_id = at.topology.id(&pod.node).filter(|_| pod.needs_address)?;
    pod.ip.filter(|ip| at.topology.of_pod(*ip) == Some(node_id))
}

/// A status can still show an address that has been reused. It then belongs to the newest pod that is not terminating.
fn rank(pod: &Pod) -> i64 {
    (i64::from(pod.is_deleting) << 48) - pod.created_s
}

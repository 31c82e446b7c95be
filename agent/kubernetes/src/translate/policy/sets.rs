//! The sets of pods that policies name, and the identities that follow from them.
//!
//! Pods that are in the same sets share an identity. A label that no policy reads therefore creates none, and neither
//! does a rollout. A pod that is in no set has no identity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnetwork::IpNetwork;
use remuda_api::assignment::Identity;

use crate::objects::{Labels, Pod, Protocol, Selector, split};
use crate::translate::common::ids::{Pool, digest};
use crate::translate::common::output::{Output, Sent};
use crate::translate::common::store::Store;

/// The pods that match all of its fields. The default is all pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PodSet {
    /// Empty matches every namespace.
    pub(super) namespace: String,
    pub(super) namespaces: Selector,
    pub(super) pods: Selector,
    pub(super) block: Option<Block>,
    /// A named container port. The set is then divided by the port's number.
    pub(super) port: Option<(Protocol, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Block {
    pub(super) cidr: IpNetwork,
    pub(super) except: Vec<IpNetwork>,
}

/// The digest of a [`PodSet`], and the number of its named port or 0.
pub(super) type Membership = (u64, u16);

pub(super) fn set_name((digest, port): Membership) -> String {
    if port == 0 { format!("pods:{digest:016x}") } else { format!("pods:{digest:016x}-{port}") }
}

impl PodSet {
    /// `None` if the pod is not a member, and otherwise the number of the named port or 0. The caller checks `namespace`.
    fn port_of(&self, pod: &Pod, ip: Option<Ipv4Addr>, namespace: Option<&Labels>) -> Option<u16> {
        let is_in = |range: &IpNetwork| ip.is_some_and(|ip| range.contains(ip.into()));
        // Until its Namespace has arrived, a pod must not match a selector such as `NotIn`.
        let is_member = namespace.map_or_else(|| self.namespaces.is_empty(), |labels| self.namespaces.matches(labels))
            && self.pods.matches(&pod.labels)
            && self.block.as_ref().is_none_or(|block| is_in(&block.cidr) && !block.except.iter().any(is_in));
        let Some((protocol, name)) = self.port.as_ref().filter(|_| is_member) else { return is_member.then_some(0) };
        let port = pod.ports.iter().find(|port| port.protocol == *protocol && *port.name == **name)?;
        Some(port.container_port)
    }
}

struct Entry {
    memberships: Vec<Membership>,
    pod_count: usize,
}

pub(crate) struct Identities {
    /// By [`PodSet::namespace`] and digest, each with the number of policies that name it.
    sets: BTreeMap<String, BTreeMap<u64, (PodSet, usize)>>,
    by_memberships: BTreeMap<Vec<Membership>, u32>,
    entries: BTreeMap<u32, Entry>,
    ids: Pool,
    has_changed: bool,
    sent: Sent<u32>,
    /// The numbers that named ports have in some pod.
    pub(super) named_ports: BTreeSet<Membership>,
}

impl Identities {
    pub(super) fn new() -> Identities {
        Identities {
            sets: BTreeMap::new(),
            by_memberships: BTreeMap::new(),
            entries: BTreeMap::new(),
            ids: Pool::for_identities(),
            has_changed: false,
            sent: Sent::default(),
            named_ports: BTreeSet::new(),
        }
    }

    /// Returns whether the set is new.
    pub(super) fn add_set(&mut self, set: &PodSet) -> bool {
        let sets = self.sets.entry(set.namespace.clone()).or_default();
        let (_, users) = sets.entry(digest(set)).or_insert_with(|| (set.clone(), 0));
        *users += 1;
        *users == 1
    }

    /// Returns whether no policy names the set any longer.
    pub(super) fn remove_set(&mut self, set: &PodSet) -> bool {
        let Some(sets) = self.sets.get_mut(&set.namespace) else { return false };
        let Some((_, users)) = sets.get_mut(&digest(set)) else { return false };
        *users -= 1;
        let is_unused = *users == 0 && sets.remove(&digest(set)).is_some();
        if sets.is_empty() {
            self.sets.remove(&set.namespace);
        }
        is_unused
    }

    /// Returns the identity of a pod, or 0. The caller must release it later.
    pub(crate) fn acquire(&mut self, key: &str, pod: &Pod, ip: Option<Ipv4Addr>, store: &Store) -> u32 {
        let (namespace, _) = split(key);
        let labels = store.namespaces.get(namespace).map(|namespace| &namespace.labels);
        let sets = ["", namespace].into_iter().filter_map(|scope| self.sets.get(scope)).flatten();
        let memberships: Vec<Membership> =
            sets.filter_map(|(digest, (set, _))| Some((*digest, set.port_of(pod, ip, labels)?))).collect();
        if memberships.is_empty() {
            return 0;
        }
        let known = self.by_memberships.get(&memberships).copied();
        // The pool has more IDs than a cluster has pods.
        let id = known.or_else(|| self.ids.take(digest(&memberships), None)).unwrap_or_default();
        if known.is_none() {
            self.by_memberships.insert(memberships.clone(), id);
            self.has_changed = true;
        }
        self.entries.entry(id).or_insert(Entry { memberships, pod_count: 0 }).pod_count += 1;
        id
    }

    pub(crate) fn release(&mut self, id: u32) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.pod_count -= 1;
            self.has_changed |= entry.pod_count == 0;
        }
    }

    /// Removes unused identities and adds the changes to the delta. Returns whether `named_ports` has changed.
    pub(super) fn send(&mut self, output: &mut Output) -> bool {
        if !std::mem::take(&mut self.has_changed) && !output.is_full {
            return false;
        }
        for (id, entry) in self.entries.extract_if(.., |_, entry| entry.pod_count == 0) {
            self.by_memberships.remove(&entry.memberships);
            self.ids.release(id);
        }
        let identity = |(id, entry): (&u32, &Entry)| {
            let sets: BTreeSet<String> = entry.memberships.iter().copied().map(set_name).collect();
            Identity { id: *id, sets: sets.into_iter().collect() }
        };
        self.sent.replace(self.entries.iter().map(identity).collect::<Vec<_>>(), output);
        let memberships = self.entries.values().flat_map(|entry| &entry.memberships);
        let named_ports = memberships.filter(|(_, port)| *port != 0).copied().collect();
        std::mem::replace(&mut self.named_ports, named_ports) != self.named_ports
    }
}

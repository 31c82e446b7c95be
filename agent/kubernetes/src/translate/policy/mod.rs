//! Translates NetworkPolicies to the identities and policies of the shared policy mechanism.

mod compile;
mod sets;

use std::collections::{BTreeMap, BTreeSet};

use self::compile::{Compiled, compile};
use self::sets::{Identities, PodSet};
use crate::objects::{Key, Kind, Pod};
use crate::translate::common::Context;
use crate::translate::common::output::{Output, Sent};

#[derive(Default)]
struct State {
    sets: Vec<PodSet>,
    sent: Sent<String>,
    reported: Box<[u64]>,
}

pub(super) struct Policies {
    states: BTreeMap<Key, State>,
    pub(super) identities: Identities,
    /// The pod that stands for the DNS server, if egress rules apply to it.
    dns_server: Option<Box<Pod>>,
    pub(super) dns_identity: Option<u32>,
}

impl Policies {
    pub(super) fn new(is_dns_restricted: bool) -> Policies {
        let dns_server = Pod::dns_server().filter(|_| is_dns_restricted);
        Policies { states: BTreeMap::new(), identities: Identities::new(), dns_server, dns_identity: None }
    }

    /// The first step: registers the sets that these policies name, and adds to `pods` those whose identity may change.
    pub(super) fn update_sets(&mut self, keys: &BTreeSet<Key>, at: Context, pods: &mut BTreeSet<Key>) {
        let mut namespaces = BTreeSet::new();
        for key in keys {
            let sets: Vec<PodSet> = self.compile(key, at).sets.into_values().collect();
            namespaces.extend(sets.iter().filter(|set| self.identities.add_set(set)).map(|set| set.namespace.clone()));
            let before = std::mem::replace(&mut self.states.entry(key.clone()).or_default().sets, sets);
            namespaces
                .extend(before.into_iter().filter(|set| self.identities.remove_set(set)).map(|set| set.namespace));
        }
        if namespaces.contains("") {
            return pods.append(&mut at.store.keys(Kind::Pod));
        }
        for namespace in namespaces {
            pods.extend(at.store.pods_in(&namespace).cloned());
        }
    }

    /// The second step, after the pods have their identities: adds the identities and policies to the delta.
    pub(super) fn update(&mut self, mut keys: BTreeSet<Key>, at: Context, output: &mut Output) {
        if let Some(pod) = &self.dns_server {
            let id = self.identities.acquire("kube-system/kube-dns", pod, Some(at.options.cluster_dns), at.store);
            self.identities.release(self.dns_identity.replace(id).unwrap_or(0));
        }
        if self.identities.send(output) {
            let has_named_port = |state: &State| state.sets.iter().any(|set| set.port.is_some());
            keys.extend(self.states.iter().filter(|(_, state)| has_named_port(state)).map(|(key, _)| key.clone()));
        }
        for key in keys {
            let Compiled { policies, findings, .. } = self.compile(&key, at);
            let Some(state) = self.states.get_mut(&key) else { continue };
            state.sent.replace(policies, output);
            match at.store.policies.get(&key) {
                Some(policy) => output.warn(Kind::NetworkPolicy, &key, &policy.uid, findings, &mut state.reported),
                None => drop(self.states.remove(&key)),
            }
        }
    }

    fn compile(&self, key: &Key, at: Context) -> Compiled {
        let Some(policy) = at.store.policies.get(key) else { return Compiled::default() };
        compile(key, policy, at.options.pod_pools(), &self.identities.named_ports)
    }
}

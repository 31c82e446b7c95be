//! The results of a translation, and the digests that keep unchanged records out of a delta.

use std::collections::BTreeMap;

use remuda_api::assignment::{Assignment, Delta, Endpoint, Identity, Node, Policy, Service};

use super::ids::digest;
use crate::objects::{Key, Kind};

/// A message for the agent. Records are sorted by their keys.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "one exists at a time")]
pub enum Update {
    Full(Assignment),
    Delta(Delta),
}

/// Why a part of an object has no effect. It is the reason of the Kubernetes event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    UnsupportedProtocol,
    UnsupportedAddress,
    UnsupportedBackend,
    UnsupportedSetting,
    AddressConflict,
    PoolExhausted,
    AddressNotAnnounced,
}

/// A part of an object that has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Warning {
    pub kind: Kind,
    pub key: Key,
    pub uid: String,
    pub reason: Reason,
    pub message: String,
}

/// The warnings of one object, each with its message.
pub(crate) type Findings = Vec<(Reason, String)>;

/// What the health-check node port of a service reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    pub port: u16,
    /// The number of ready endpoints on this node.
    pub local_endpoints: usize,
}

/// The result of one translation.
#[derive(Debug, Default)]
pub struct Translation {
    /// `None` if no record has changed.
    pub update: Option<Update>,
    /// The warnings that are new.
    pub warnings: Vec<Warning>,
    /// The health checks of all services, if any has changed.
    pub health_checks: Option<BTreeMap<Key, HealthCheck>>,
}

/// A translation in progress.
#[derive(Default)]
pub(crate) struct Output {
    /// Unchanged records are needed too.
    pub(crate) is_full: bool,
    pub(crate) delta: Delta,
    pub(crate) warnings: Vec<Warning>,
}

impl Output {
    /// Adds the findings that are not in `reported`, which holds the digests of the object's previous findings.
    pub(crate) fn warn(&mut self, kind: Kind, key: &Key, uid: &str, mut findings: Findings, reported: &mut Box<[u64]>) {
        findings.sort();
        findings.dedup();
        let warning = |(reason, message)| Warning { kind, key: key.clone(), uid: uid.into(), reason, message };
        let warnings: Vec<Warning> = findings.into_iter().map(warning).collect();
        let before = std::mem::replace(reported, warnings.iter().map(digest).collect());
        self.warnings.extend(warnings.into_iter().filter(|warning| !before.contains(&digest(warning))));
    }

    /// Returns the delta with its lists sorted.
    pub(crate) fn sorted(mut delta: Delta) -> Delta {
        delta.nodes.sort_unstable_by_key(|node| node.id);
        delta.services.sort_unstable_by_key(|service| service.id);
        delta.endpoints.sort_unstable_by_key(|endpoint| endpoint.id);
        delta.rings.sort_unstable_by_key(|ring| ring.frontend_id);
        delta.identities.sort_unstable_by_key(|identity| identity.id);
        delta.policies.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        delta
    }
}

/// A record of the assignment.
pub(crate) trait Record: prost::Message + Sized {
    type Id: Ord + Clone;

    fn id(&self) -> Self::Id;

    /// The lists of changed and of removed records.
    fn lists(delta: &mut Delta) -> (&mut Vec<Self>, &mut Vec<Self::Id>);
}

macro_rules! records {
    ($($record:ty, $field:ident: $id:ty, $changed:ident, $removed:ident;)*) => { $(
        impl Record for $record {
            type Id = $id;

            fn id(&self) -> $id {
                self.$field.to_owned()
            }

            fn lists(delta: &mut Delta) -> (&mut Vec<Self>, &mut Vec<$id>) {
                (&mut delta.$changed, &mut delta.$removed)
            }
        }
    )* };
}

records! {
    Node, id: u32, nodes, removed_nodes;
    Service, id: u32, services, removed_services;
    Endpoint, id: u32, endpoints, removed_endpoints;
    Identity, id: u32, identities, removed_identities;
    Policy, name: String, policies, removed_policies;
}

/// The IDs and digests of the records that the agent has for one object, sorted. Copies would double the memory.
#[derive(Default)]
pub(crate) struct Sent<Id>(Box<[(Id, u64)]>);

impl<Id: Ord + Clone> Sent<Id> {
    /// Adds to the delta what differs between the object's previous records and these.
    pub(crate) fn replace<R: Record<Id = Id>>(&mut self, records: Vec<R>, output: &mut Output) {
        let (changed, removed) = R::lists(&mut output.delta);
        let mut digests = Vec::with_capacity(records.len());
        for record in records {
            let entry = (record.id(), digest(&record.encode_to_vec()));
            if output.is_full || !self.contains(&entry) {
                changed.push(record);
            }
            digests.push(entry);
        }
        removed.extend(self.set(digests));
    }

    pub(crate) fn contains(&self, entry: &(Id, u64)) -> bool {
        self.0.binary_search(entry).is_ok()
    }

    /// Stores the digests, and returns the IDs that are no longer among them.
    pub(crate) fn set(&mut self, mut digests: Vec<(Id, u64)>) -> Vec<Id> {
        digests.sort_unstable();
        let before = std::mem::replace(&mut self.0, digests.into());
        let is_gone = |id: &Id| self.0.binary_search_by(|(kept, _)| kept.cmp(id)).is_err();
        before.into_iter().map(|(id, _)| id).filter(is_gone).collect()
    }
}

//! The current objects, and which of them have changed since the last translation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::departures::Departures;
use crate::objects::{Body, Key, Kind, Namespace, NetworkPolicy, Node, Object, Pod, Service, ServiceCidr, Slice};

/// One event of a watch.
#[derive(Debug)]
pub enum Change {
    /// A list of all objects of this kind begins.
    ListStarted(Kind),
    /// The list is complete. The objects that it did not contain no longer exist.
    ListDone(Kind),
    /// The API server does not offer this kind. The known objects stay, and nothing waits for a list.
    Unavailable(Kind),
    Put(Object),
    /// The object exists, but cannot be parsed. Its last readable version stays in use.
    Keep(Kind, Key),
    Delete(Kind, Key),
}

type Objects<T> = BTreeMap<Key, Box<T>>;

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) nodes: Objects<Node>,
    pub(crate) namespaces: Objects<Namespace>,
    pub(crate) pods: Objects<Pod>,
    pub(crate) services: Objects<Service>,
    pub(crate) policies: Objects<NetworkPolicy>,
    pub(crate) service_cidrs: Objects<ServiceCidr>,
    pub(crate) slices: Objects<Slice>,
    slices_by_service: Pairs,
    pub(crate) departures: Departures,
    /// During a list: the known objects that it has not returned yet.
    unseen: BTreeMap<Kind, BTreeSet<Key>>,
    /// The kinds that have been listed completely at least once.
    listed: BTreeSet<Kind>,
}

/// What must be translated again.
#[derive(Default)]
pub(crate) struct Dirty {
    /// The nodes or the service ranges.
    pub(crate) has_nodes: bool,
    /// All pods in these namespaces.
    pub(crate) namespaces: BTreeSet<Key>,
    pub(crate) pods: BTreeSet<Key>,
    pub(crate) services: BTreeSet<Key>,
    pub(crate) policies: BTreeSet<Key>,
}

impl Store {
    pub(crate) fn apply(&mut self, change: Change, dirty: &mut Dirty) {
        match change {
            Change::ListStarted(kind) => drop(self.unseen.insert(kind, self.keys(kind))),
            Change::ListDone(kind) => {
                for key in self.unseen.remove(&kind).unwrap_or_default() {
                    self.delete(kind, key, dirty);
                }
                self.listed.insert(kind);
            }
            Change::Unavailable(kind) => self.listed.extend([kind]),
            Change::Put(object) => {
                self.mark_seen(object.kind(), &object.key);
                self.put(object, dirty);
            }
            Change::Keep(kind, key) => self.mark_seen(kind, &key),
            Change::Delete(kind, key) => self.delete(kind, key, dirty),
        }
    }

    /// The first kind that has never been listed completely.
    pub(crate) fn unlisted(&self) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| !self.listed.contains(kind))
    }

    /// Whether a list is in progress. The objects are then a mixture of old and new ones.
    pub(crate) fn is_listing(&self, kind: Kind) -> bool {
        self.unseen.contains_key(&kind)
    }

    pub(crate) fn slices_of(&self, service: &Key) -> Vec<&Slice> {
        self.slices_by_service.of(service).filter_map(|key| self.slices.get(key)).map(|slice| &**slice).collect()
    }

    pub(crate) fn pods_in(&self, namespace: &str) -> impl Iterator<Item = &Key> {
        let prefix = format!("{namespace}/");
        let from = self.pods.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        from.map(|(key, _)| key).take_while(move |key| key.starts_with(&prefix))
    }

    pub(crate) fn keys(&self, kind: Kind) -> BTreeSet<Key> {
        let keys: Vec<&Key> = match kind {
            Kind::Node => self.nodes.keys().collect(),
            Kind::Namespace => self.namespaces.keys().collect(),
            Kind::Pod => self.pods.keys().collect(),
            Kind::Service => self.services.keys().collect(),
            Kind::EndpointSlice => self.slices.keys().collect(),
            Kind::NetworkPolicy => self.policies.keys().collect(),
            Kind::ServiceCidr => self.service_cidrs.keys().collect(),
        };
        keys.into_iter().cloned().collect()
    }

    fn mark_seen(&mut self, kind: Kind, key: &Key) {
        if let Some(unseen) = self.unseen.get_mut(&kind) {
            unseen.remove(key);
        }
    }

    fn put(&mut self, Object { key, body }: Object, dirty: &mut Dirty) {
        match body {
            Body::Node(node) => dirty.has_nodes |= replace(&mut self.nodes, key, node).is_some(),
            Body::Namespace(namespace) => dirty.namespaces.extend(replace(&mut self.namespaces, key, namespace)),
            Body::Pod(pod) => dirty.pods.extend(replace(&mut self.pods, key, pod)),
            Body::Service(service) => dirty.services.extend(replace(&mut self.services, key, service)),
            Body::Policy(policy) => dirty.policies.extend(replace(&mut self.policies, key, policy)),
            Body::ServiceCidr(cidr) => dirty.has_nodes |= replace(&mut self.service_cidrs, key, cidr).is_some(),
            Body::Slice(slice) if self.slices.get(&key) == Some(&slice) => {}
            Body::Slice(mut slice) => {
                // Sharing the service's key saves an allocation per slice.
                if let Some((service, _)) = self.services.get_key_value(&slice.service) {
                    slice.service = service.clone();
                }
                self.remove_slice(&key, Some(&slice), dirty);
                self.slices_by_service.insert(&slice.service, &key);
                dirty.services.insert(slice.service.clone());
                self.slices.insert(key, slice);
            }
        }
    }

    fn delete(&mut self, kind: Kind, key: Key, dirty: &mut Dirty) {
        match kind {
            Kind::Node => dirty.has_nodes |= self.nodes.remove(&key).is_some(),
            Kind::Namespace => dirty.namespaces.extend(self.namespaces.remove(&key).map(|_| key)),
            Kind::Pod => dirty.pods.extend(self.pods.remove(&key).map(|_| key)),
            Kind::Service => dirty.services.extend(self.services.remove(&key).map(|_| key)),
            Kind::NetworkPolicy => dirty.policies.extend(self.policies.remove(&key).map(|_| key)),
            Kind::ServiceCidr => dirty.has_nodes |= self.service_cidrs.remove(&key).is_some(),
            Kind::EndpointSlice => self.remove_slice(&key, None, dirty),
        }
    }

    fn remove_slice(&mut self, key: &Key, successor: Option<&Slice>, dirty: &mut Dirty) {
        if let Some(slice) = self.slices.remove(key) {
            self.slices_by_service.remove(&slice.service, key);
            dirty.services.insert(slice.service.clone());
            self.departures.record(*slice, successor);
        }
    }
}

/// Returns the key if the object is new or different.
fn replace<T: PartialEq>(objects: &mut Objects<T>, key: Key, object: Box<T>) -> Option<Key> {
    if objects.get(&key) == Some(&object) {
        return None;
    }
    objects.insert(key.clone(), object);
    Some(key)
}

/// A many-to-many index from one object to others.
#[derive(Default)]
pub(crate) struct Pairs(BTreeSet<(Key, Key)>);

impl Pairs {
    pub(crate) fn insert(&mut self, from: &Key, to: &Key) {
        self.0.insert((from.clone(), to.clone()));
    }

    pub(crate) fn remove(&mut self, from: &Key, to: &Key) {
        self.0.remove(&(from.clone(), to.clone()));
    }

    pub(crate) fn of(&self, from: &Key) -> impl Iterator<Item = &Key> {
        let pairs = self.0.range((from.clone(), Key::default())..);
        pairs.take_while(move |(first, _)| first == from).map(|(_, to)| to)
    }
}

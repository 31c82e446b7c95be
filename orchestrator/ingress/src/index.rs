//! The indexes and comparisons that find the services which a change affects.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use remuda_routes::Claim;

/// Something outside a service that its routes depend on.
#[derive(Hash)]
pub(crate) enum Topic<'a> {
    /// A name in Traefik labels. Without a stack, it means the definitions of all stacks.
    Definition(Kind, Option<&'a str>, &'a str),
    /// By stack and name.
    Service(&'a str, &'a str),
    /// A name in lower case under which a URL finds a service.
    Address(&'a str),
    /// The input of a selector.
    AllServices,
    /// The routes of all services, whatever changes them.
    AllRoutes,
    Certificate(&'a str),
    /// A DNS name in a certificate.
    Host(&'a str),
    Claim(&'a Claim),
}

/// The objects of Traefik's dynamic configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    Router,
    Service,
    Middleware,
    TcpRouter,
    TcpService,
    TcpMiddleware,
    Transport,
    TlsOptions,
}

/// The hash of a topic. A collision only causes more services to be compiled.
pub(crate) type Key = u64;

impl Topic<'_> {
    pub(crate) fn key(&self) -> Key {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// Service IDs by topic.
#[derive(Default)]
pub(crate) struct Index(BTreeSet<(Key, u32)>);

impl Index {
    pub(crate) fn insert(&mut self, keys: &[Key], id: u32) {
        self.0.extend(keys.iter().map(|key| (*key, id)));
    }

    pub(crate) fn remove(&mut self, keys: &[Key], id: u32) {
        for key in keys {
            self.0.remove(&(*key, id));
        }
    }

    /// In ascending order.
    pub(crate) fn get(&self, key: Key) -> impl Iterator<Item = u32> {
        self.0.range((key, 0)..=(key, u32::MAX)).map(|(_, id)| *id)
    }
}

/// Makes `held` equal to `now`. Returns the key and the previous value of each record that was added, removed or changed.
/// An unchanged record costs one comparison of pointers.
pub(crate) fn follow<K: Ord + Clone, V>(
    held: &mut BTreeMap<K, Arc<V>>,
    now: &BTreeMap<K, Arc<V>>,
    is_alike: fn(&V, &V) -> bool,
) -> Vec<(K, Option<Arc<V>>)> {
    let (mut changed, mut previous) = (Vec::new(), held.iter().peekable());
    let mut is_identical = true;
    for (key, new) in now {
        while let Some((removed, old)) = previous.next_if(|(other, _)| *other < key) {
            changed.push((removed.clone(), Some(old.clone())));
        }
        match previous.next_if(|(other, _)| *other == key) {
            Some((_, old)) if Arc::ptr_eq(old, new) => {}
            Some((_, old)) if is_alike(old, new) => is_identical = false,
            old => changed.push((key.clone(), old.map(|(_, old)| old.clone()))),
        }
    }
    changed.extend(previous.map(|(removed, old)| (removed.clone(), Some(old.clone()))));
    if !is_identical || !changed.is_empty() {
        held.clone_from(now);
    }
    changed
}

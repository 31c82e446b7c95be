//! The names of a replica and of its containers.
//!
//! A replica is called `stack-service-N`, and a replacement keeps the number. Two containers of one replica can exist at
//! the same time, so each record has a key ([`Container::name`]) that its host also uses: the replica's name if that was
//! free when the container was scheduled, and otherwise the name followed by letters, such as `shop-web-1b`.
//!
//! Users and DNS see public names. The container that represents the replica has the replica's name, whatever its key.
//! Every other container of the replica has a letter, which is `a` if its key has none.

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

pub use remuda_api::names::replica_name;

use super::{Container, State};

impl Container {
    /// The replica number, from 1.
    pub fn replica(&self) -> u32 {
        replica_name(&self.name).rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
    }

    /// Whether the key has letters after the replica number.
    pub fn has_suffix(&self) -> bool {
        replica_name(&self.name).len() != self.name.len()
    }
}

impl State {
    /// All containers of the replica that `name` belongs to.
    pub fn containers_of_replica<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Container>> {
        let replica = replica_name(name);
        let first = format!("{replica}a");
        let suffixed = self.containers.range::<str, _>((Bound::Included(first.as_str()), Bound::Unbounded));
        let suffixed = suffixed.take_while(move |(key, _)| key.starts_with(replica));
        let suffixed = suffixed.filter(move |(key, _)| replica_name(key) == replica).map(|(_, container)| container);
        self.containers.get(replica).into_iter().chain(suffixed)
    }

    /// The container that represents a replica: the old one until its replacement serves or it leaves.
    fn representative<'a>(&'a self, name: &'a str) -> Option<&'a Arc<Container>> {
        let rank = |c: &&Arc<Container>| {
            (c.is_wanted(), c.is_serving(), c.node_id != 0, c.is_staying(), !c.is_kept, c.created_ms)
        };
        self.containers_of_replica(name).max_by_key(rank)
    }

    /// The name under which users and DNS know a container.
    pub fn public_name<'a>(&self, container: &'a Container) -> Cow<'a, str> {
        let key = container.name.as_str();
        match self.representative(key) {
            Some(other) if other.name != key && container.has_suffix() => Cow::Borrowed(key),
            Some(other) if other.name != key => Cow::Owned(format!("{key}a")),
            _ => Cow::Borrowed(replica_name(key)),
        }
    }

    /// Finds a container by its public name, or by a key that has letters.
    pub fn container_named(&self, name: &str) -> Option<&Arc<Container>> {
        let replica = replica_name(name);
        let key = match &name[replica.len()..] {
            "" => self.representative(name)?.name.as_str(),
            "a" => replica,
            _ => name,
        };
        self.containers.get(key)
    }
}

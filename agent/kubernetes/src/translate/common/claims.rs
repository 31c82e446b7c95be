//! Decides which object gets an address that several of them name.
//!
//! An assignment with a duplicate is invalid as a whole. Duplicates occur between external IPs, and briefly wherever an
//! address is reused before the watch has delivered the deletion of its former owner.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::objects::{Key, Protocol};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Address {
    /// A cluster IP, the short form of one, or the address of a pod.
    Ip(Ipv4Addr),
    /// A port on the addresses of the nodes.
    NodePort(Protocol, u16),
    /// An IPv6 address is its [`remuda_agent_model::action::frontend_address`].
    External(Ipv4Addr, Protocol, u16),
}

/// An address and a rank. The lowest rank wins, and then the lowest key, so all nodes decide alike.
pub(crate) type Claim = (Address, i64);

/// The rank of an object that does not want the address, but must be translated again when its owner changes.
pub(crate) const NEVER_WINS: i64 = i64::MAX;

#[derive(Default)]
pub(crate) struct Claims(BTreeSet<(Claim, Key)>);

impl Claims {
    /// Replaces the claims of one object, and adds to `rivals` the objects for which the outcome may have changed.
    pub(crate) fn replace(&mut self, owner: &Key, old: &[Claim], new: &[Claim], rivals: &mut BTreeSet<Key>) {
        if old == new {
            return;
        }
        for claim in old {
            self.0.remove(&(*claim, owner.clone()));
        }
        self.0.extend(new.iter().map(|claim| (*claim, owner.clone())));
        for (address, _) in old.iter().chain(new) {
            rivals.extend(self.claimants(*address).map(|(_, key)| key).filter(|key| *key != owner).cloned());
        }
    }

    pub(crate) fn winner(&self, address: Address) -> Option<&Key> {
        self.claimants(address).next().filter(|(rank, _)| *rank != NEVER_WINS).map(|(_, key)| key)
    }

    fn claimants(&self, address: Address) -> impl Iterator<Item = (i64, &Key)> {
        let claims = self.0.range(((address, i64::MIN), Key::default())..);
        claims.take_while(move |((claimed, _), _)| *claimed == address).map(|((_, rank), key)| (*rank, key))
    }
}

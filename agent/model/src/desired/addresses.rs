//! Ports that are bound to one address, and share their number with other frontends.
//!
//! The first frontend of a number has the key that all addresses share, and the others have their address in the key.

use std::net::Ipv4Addr;

use super::ports::{FIRST, differ, port};
use crate::action::{Frontend, FrontendKey, HOST_PORT_ID};
use crate::shelf::Shelf;

/// Beside [`HOST_PORT_ID`], it marks an id that is a hash of an address and a port.
const HASHED_ID: u32 = 1 << 30;

/// Gives a bound frontend a key with its address if the shared key is taken by another address. `find` returns the
/// frontend with a key.
pub(crate) fn beside_others<'a>(
    mut frontend: Frontend,
    find: impl Fn(FrontendKey) -> Option<&'a Frontend>,
) -> Frontend {
    let (FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port }) = frontend.key else {
        return frontend;
    };
    let Some(ip) = frontend.settings.host_ip else { return frontend };
    let shared = [FrontendKey::Published { protocol, port }, FrontendKey::HostPort { protocol, port }];
    if shared.into_iter().find_map(find).is_none_or(|other| other.settings.host_ip == Some(ip)) {
        return frontend;
    }
    if matches!(frontend.key, FrontendKey::HostPort { .. }) {
        (frontend.id, frontend.settings.is_local) = (local_id(ip, protocol, port), true);
    }
    Frontend { key: FrontendKey::External { ip, protocol, port }, ..frontend }
}

/// The id of a frontend at one address that this host has derived by itself.
pub(super) fn local_id(ip: Ipv4Addr, protocol: u8, port: u16) -> u32 {
    let key = u64::from(ip.to_bits()) << 24 | u64::from(protocol) << 16 | u64::from(port);
    HOST_PORT_ID | HASHED_ID | (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 34) as u32
}

/// `id`, or the next one that is free if it is a result of [`local_id`].
pub(super) fn free_id(mut id: u32, is_used: impl Fn(u32) -> bool) -> u32 {
    const MARKS: u32 = HOST_PORT_ID | HASHED_ID;
    while id & MARKS == MARKS && is_used(id) {
        id = id.wrapping_add(1) | MARKS;
    }
    id
}

/// Whether the keys in a change of some services, from `was` to `is`, may depend on the other frontends in `held`.
pub(super) fn depend_on_others(
    held: &Shelf<FrontendKey, Frontend>,
    was: &Shelf<FrontendKey, Frontend>,
    is: &Shelf<FrontendKey, Frontend>,
) -> bool {
    let is_elsewhere = |one: &Frontend| held.get(&one.key).is_none_or(|held| held.id != one.id);
    let has_shared_key = |one: &&Frontend| !matches!(one.key, FrontendKey::External { .. });
    let has_neighbour = |one: &Frontend| bound(held).any(|other| other.key != one.key && port(other) == port(one));
    let mut at_shared_keys = bound(was).chain(bound(is)).filter(has_shared_key).peekable();
    bound(was).any(is_elsewhere)
        || (at_shared_keys.peek().is_some() && differ(was, is))
        || at_shared_keys.any(has_neighbour)
}

fn bound(all: &Shelf<FrontendKey, Frontend>) -> impl Iterator<Item = &Frontend> {
    all.keys_from(&FIRST).filter_map(|key| all.get(key)).filter(|frontend| frontend.settings.host_ip.is_some())
}

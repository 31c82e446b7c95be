//! Where published ports answer on this host, as XDP has it: its own addresses and external ones (maps OWN4 and OWN_NEAR). Both
//! follow the routes.

use std::collections::BTreeSet;

use aya::maps::MapError;
use remuda_abi::addr::GATEWAY_IP_BE;
use remuda_abi::own::{OWN_NEAR, own_near};
use remuda_abi::route::{Route, RouteKind};

use crate::bpf::entries::gone;
use crate::bpf::maps::Maps;
use crate::error::{Attempt, KernelError};

/// After the address's route was written; `None` before it is removed.
pub(super) fn note(maps: &mut Maps, node_id: u16, ip_be: u32, route: Option<Route>) -> Result<(), MapError> {
    let (at, near) = own_near(ip_be);
    if route.is_some_and(|route| is_own(route, node_id)) {
        maps.own4.insert(ip_be, 1, 0)?;
        return maps.own_near.set(at, near, 0);
    }
    if maps.own_near.get(&at, 0)? == near {
        let heir = maps.own4.keys().flatten().map(own_near).find(|other| other.0 == at && other.1 != near);
        maps.own_near.set(at, heir.map_or(0, |(_, near)| near), 0)?;
    }
    gone(maps.own4.remove(&ip_be))
}

/// Makes both maps what the routes say, whatever an agent before this one left.
pub(crate) fn adopt(maps: &mut Maps, node_id: u16) -> Result<(), KernelError> {
    let what = || "record this host's addresses";
    let routes = maps.routes4.iter().flatten().filter(|(_, route)| is_own(route.0, node_id));
    let own: BTreeSet<u32> =
        routes.map(|(key, _)| { key.data() }.0.ip_be).filter(|ip_be| *ip_be != GATEWAY_IP_BE).collect();
    let former: Vec<u32> = maps.own4.keys().flatten().filter(|ip| !own.contains(ip)).collect();
    former.iter().try_for_each(|ip| gone(maps.own4.remove(ip))).attempt(what)?;
    own.iter().try_for_each(|ip| maps.own4.insert(ip, 1, 0)).attempt(what)?;
    let mut places = [0; OWN_NEAR as usize];
    own.into_iter().map(own_near).for_each(|(at, near)| places[at as usize] = near);
    (0..).zip(places).try_for_each(|(at, near)| maps.own_near.set(at, near, 0)).attempt(what)
}

fn is_own(route: Route, node_id: u16) -> bool {
    match route.kind() {
        RouteKind::HostAddress => route.node_id == node_id,
        // XDP finds a frontend by its port alone, so it leaves dedicated addresses to tc.
        RouteKind::External => route.frontend_address_be() == 0,
        _ => false,
    }
}

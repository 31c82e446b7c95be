//! Reads the heaviest outside clients from map SOURCES.

use std::io;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_abi::addr::Ip6;
use remuda_abi::flow::tick;
use remuda_abi::names::map;
use remuda_abi::sources::{self, KIND_BLOCKED, KIND_V6, SourceSet};
use remuda_sys::clock::boot_ns;

use crate::bpf::entries::ip_of;
use crate::live::LiveMaps;

/// An entry stays until another client needs it, but is reported only for about a minute after its last use.
const RECENT_TICKS: u32 = 56;

/// A client that is blocked, is under `client_rate`, or uses a port whose budget is short.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Source {
    /// An IPv4 address or an IPv6 /64.
    pub client: IpNetwork,
    /// 0 for a blocked client.
    pub frontend_id: u32,
    pub is_blocked: bool,
    /// Its recent attempts to connect, or its packets if it is blocked.
    pub per_s: u32,
    pub rejected: u64,
}

impl LiveMaps {
    /// A client has two rows for a frontend if both limits count it.
    pub fn sources(&self) -> io::Result<Vec<Source>> {
        let (sets, now_ns) = (self.entries::<u32, SourceSet>(map::SOURCES)?, boot_ns());
        let is_recent = |one: &sources::Source| tick(now_ns).saturating_sub(one.seen_tick) <= RECENT_TICKS;
        let recent = sets.into_iter().flat_map(|(_, set)| set.0).filter(|one| one.key.kind != 0 && is_recent(one));
        Ok(recent.filter_map(|one| decode(&one, now_ns)).collect())
    }
}

fn decode(source: &sources::Source, now_ns: u64) -> Option<Source> {
    let key = source.key;
    let client = match key.kind & KIND_V6 {
        0 => IpAddr::from(ip_of(key.client_be as u32)).into(),
        _ => IpNetwork::new(Ip6 { high: key.client_be, low: 0 }.octets().into(), 64).ok()?,
    };
    Some(Source {
        client,
        frontend_id: key.frontend_id,
        is_blocked: key.kind & !KIND_V6 == KIND_BLOCKED,
        per_s: source.per_s(now_ns),
        rejected: source.rejected,
    })
}

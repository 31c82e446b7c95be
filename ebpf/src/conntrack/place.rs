//! The client's port as a backend sees it: its own or, should another dialled address already stand behind the same port at
//! the same backend, one of a few computed from the tuple, so that later packets find it without a second table.

use crate::{
    conntrack::{To, client::Client, is_same, key_at, key_of, outbound, proves, refresh, state},
    packet::{parse::Flow, width::Width},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    flow::{CONNTRACK_RESET, Conntrack, FlowState, KEY_ORIGINAL, is_expired},
    host::Host,
};

/// Places a flow may live: its own client port, then moved ones.
pub const PLACES: u32 = 4;

/// Where a flow lives at a backend, or may.
#[derive(Clone, Copy)]
pub struct Place {
    pub port_be: u16,
    pub is_known: bool,
    /// Nobody else's.
    pub is_free: bool,
}
impl Place {
    /// Before anybody has looked.
    pub const NONE: Place = Place { port_be: 0, is_known: false, is_free: true };
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn place_of<W: Width, T: TablesOf<W>>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    to: &To<W>,
    client: &Client,
    now: u32,
) -> Place {
    let mut free: Option<u16> = None;
    let mut key = key_at(host, flow, to, flow.src_port_be());
    let mut place = 0;
    // VERIFIER: a fixed count; each place is one look-up, and the first one ends it for all but collisions.
    while place < PLACES {
        key.dst_port_be = port_at(flow, place);
        match Addresses::<W>::conntrack(t, &key) {
            Some(entry) if is_expired(flow.ip.proto, entry.state, entry.last_seen_tick, now) => {
                free = free.or(Some(key.dst_port_be));
            }
            Some(entry) if is_same(&entry, flow) => {
                // A new connection must be admitted, also if it takes over the entry of the previous one.
                if state::reopens(&entry, flow.ip.proto, client.segment) {
                    return Place { port_be: key.dst_port_be, is_known: false, is_free: true };
                }
                let is_known = !client.has_others || proves(&entry, host, flow, to, client, now);
                if is_known {
                    refresh::<W, T>(t, host, &key, &entry, client, now);
                }
                return Place { port_be: key.dst_port_be, is_known, is_free: true };
            }
            Some(entry) if is_over(flow.ip.proto, &entry, now) | outbound::awaits_reply(&entry) => {
                free = free.or(Some(key.dst_port_be))
            }
            Some(_) => (),
            // A new connection would search every place in vain. The index knows whether it has another one.
            None if place == 0 && client.opens(flow) && !is_indexed(t, host, flow) => {
                return Place { port_be: key.dst_port_be, is_known: false, is_free: true };
            }
            None => free = free.or(Some(key.dst_port_be)),
        }
        place += 1;
    }
    Place { port_be: free.unwrap_or(key.dst_port_be), is_known: false, is_free: free.is_some() }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_indexed<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>) -> bool {
    Addresses::<W>::original(t, &key_of(host.vni, flow, KEY_ORIGINAL)).is_some()
}

/// The client port of a place: its own, then ports from 1,024 up, by the tuple.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn port_at<W: Width>(flow: &Flow<W>, place: u32) -> u16 {
    if place == 0 {
        return flow.src_port_be();
    }
    let hash = flow.hash(place);
    let port = 1024 + ((u64::from(hash) * 64_512) >> 32) as u16;
    port.to_be()
}

/// Has the backend's socket gone, so that another connection may have these ports? The entry stays for late packets
/// until somebody wants its place.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_over<A: Copy>(proto: u8, entry: &Conntrack<A>, now: u32) -> bool {
    proto == PROTO_TCP
        && state::is(entry.state, FlowState::Closed)
        && (entry.flags & CONNTRACK_RESET != 0 || now.wrapping_sub(entry.last_seen_tick) as i32 > CLOSING_TICKS as i32)
}
/// The last ACK comes a round trip after the FINs; a second more if it is lost. None follows a reset.
const CLOSING_TICKS: u32 = 1;
const _: () = assert!(CONNTRACK_RESET == crate::packet::TCP_RST);

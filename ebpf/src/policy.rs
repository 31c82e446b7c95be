//! Which of a frontend's backends a connection gets, as the frontend's policy says.
//!
//! `local` and `prefer-local` are not here: the agent has left only those to choose from. Outside there is no flow table
//! at the ingress, so the choice is a function of the packet: what is drawn at random or counted at one host could not be
//! found again at the next. The one thing remembered there, a client's last backend, may be lost at any time: the slot
//! then leads to the same backend, or by its previous owners to whoever has the flow.

use crate::{
    lb,
    parse::Flow,
    tables::{Tables, Ways},
    width::{V4, Width},
};
use remuda_abi::{
    counter::{Counter, DropReason},
    frontend::{BACKEND_DRAINING, Backend, Frontend, Policy, RingSlot},
    hash::flow_hash,
    host::Host,
    policy::*,
};

/// Who makes a connection from inside, and to what.
pub struct Dialler {
    /// A random number, or one that stays where the choice must.
    pub any: u32,
    pub endpoint_id: u32,
    pub port_be: u16,
    pub proto: u8,
    /// It is counted from now to its end, so that [`Policy::Least`] can compare.
    pub is_counted: bool,
}

/// The backend of a connection from inside.
#[inline(always)]
pub fn inside<T: Tables>(t: &T, f: &Frontend, d: &Dialler) -> Result<(u32, Backend), DropReason> {
    let is_by_client = f.policy == Policy::Maglev as u8 || f.policy == Policy::Source as u8;
    let hash = match is_by_client {
        true => flow_hash(f.id, d.endpoint_id, u32::from(port_of(f, d)), u32::from(d.proto)),
        false => d.any,
    };
    let first = lb::from_list(t, f, hash)?;
    if f.policy == Policy::Source as u8 && f.affinity_s != 0 {
        return Ok(kept_inside(t, f, d, first));
    }
    if f.policy == Policy::Least as u8 && d.is_counted {
        return lesser(t, f, d, first);
    }
    Ok(first)
}

/// Ports of a VIP that lead elsewhere are frontends of the same id.
#[inline(always)]
fn port_of(f: &Frontend, d: &Dialler) -> u16 {
    if f.target_port_be != 0 { d.port_be } else { 0 }
}

/// The power of two choices: the one with fewer open connections of this host's endpoints.
#[inline(always)]
fn lesser<T: Tables>(t: &T, f: &Frontend, d: &Dialler, first: (u32, Backend)) -> Result<(u32, Backend), DropReason> {
    // Another number of the same randomness.
    let second = lb::from_list(t, f, flow_hash(d.any, f.id, 0, 0))?;
    match t.open_flows(second.0) < t.open_flows(first.0) {
        true => Ok(second),
        false => Ok(first),
    }
}

#[inline(always)]
fn kept_inside<T: Tables>(t: &T, f: &Frontend, d: &Dialler, first: (u32, Backend)) -> (u32, Backend) {
    let port_be = port_of(f, d);
    let key = AffinityKey { frontend_id: f.id, client: d.endpoint_id, port_be, proto: d.proto, side: CLIENT_INSIDE };
    let now = t.tick();
    let held = t.affinity(&key).filter(|held| held.lasts(f.affinity_s, now));
    let kept = held.and_then(|held| serving(t, held.backend_id));
    let chosen = kept.unwrap_or(first);
    if kept.is_some() && chosen.0 != first.0 {
        t.count(Counter::AffinityKept);
    }
    if held.is_none_or(|held| held.backend_id != chosen.0 || held.last_seen_tick != now) {
        remember(t, &key, chosen.0, now);
    }
    chosen
}

#[inline(always)]
fn serving<T: Tables>(t: &T, backend_id: u32) -> Option<(u32, Backend)> {
    let backend = t.backend(backend_id).filter(|b| b.ip_be != 0 && b.flags & BACKEND_DRAINING == 0)?;
    Some((backend_id, backend))
}

/// That it could not be written is no harm: the client goes where its address leads.
#[inline(always)]
fn remember<T: Tables>(t: &T, key: &AffinityKey, backend_id: u32, now: u32) {
    let _ = t.set_affinity(key, &Affinity { backend_id, last_seen_tick: now });
}

/// Policy [`Policy::Source`]: the slot of a packet from outside, by its client alone, and the backend that owns it;
/// one without address while all who did drain. `begins`: it may be the first of a flow.
#[inline(always)]
pub fn by_source<W: Width, T: Tables>(
    t: &T,
    host: &Host,
    f: &Frontend,
    flow: &Flow<W>,
    begins: bool,
) -> Result<(RingSlot, Backend), DropReason> {
    let client = W::fold(flow.ip.src_be);
    let (slot, owner) = slot_of(t, host, f, client)?;
    if f.affinity_s == 0 {
        return Ok((slot, owner));
    }
    Ok(kept_outside(t, f, &outside(f, client), slot, owner, begins))
}

/// [`by_source`] where that would write and count nothing: the client is with its slot's owner, and was seen in this tick.
#[inline(always)]
pub fn settled<T: Tables + Ways>(t: &T, host: &Host, f: &Frontend, src_be: u32) -> Option<(RingSlot, Backend)> {
    let client = V4::fold(src_be);
    let (slot, owner) = slot_of(t, host, f, client).ok()?;
    let is_settled = |held: Affinity| held.backend_id == slot.backend_id() && held.last_seen_tick >= t.recent_tick();
    (f.affinity_s == 0 || t.affinity(&outside(f, client)).is_some_and(is_settled)).then_some((slot, owner))
}

/// Neither ports nor the dialled address: every address of the fleet leads the client to the same backend.
#[inline(always)]
fn slot_of<T: Tables>(t: &T, host: &Host, f: &Frontend, client: u32) -> Result<(RingSlot, Backend), DropReason> {
    lb::from_ring(t, f, flow_hash(host.hash_seed, client, 0, 0))
}

#[inline(always)]
fn outside(f: &Frontend, client: u32) -> AffinityKey {
    AffinityKey { frontend_id: f.id, client, port_be: 0, proto: 0, side: CLIENT_OUTSIDE }
}

/// The client's last backend while it serves, before the slot's owner: that one then is the first previous owner, as it
/// would be had the slot just moved.
///
/// What is in mid-flow follows the entry however old it is: the flow began where it points, or is found from there.
#[inline(always)]
fn kept_outside<T: Tables>(
    t: &T,
    f: &Frontend,
    key: &AffinityKey,
    slot: RingSlot,
    owner: Backend,
    begins: bool,
) -> (RingSlot, Backend) {
    let now = t.tick();
    let entry = t.affinity(key);
    let mut chosen = (slot, owner);
    if let Some(held) = entry
        && held.backend_id != slot.backend_id()
        && (!begins || held.lasts(f.affinity_s, now))
        && let Some((id, backend)) = serving(t, held.backend_id)
    {
        let [newest, older, _] = slot.previous_node_ids();
        chosen = (RingSlot::new(id, [owner.node_id, newest, older]), backend);
        if begins {
            t.count(Counter::AffinityKept);
        }
    }
    let id = chosen.0.backend_id();
    let is_due = match entry {
        Some(held) if held.backend_id == id => held.last_seen_tick != now,
        _ => begins && id != 0,
    };
    if is_due {
        remember(t, key, id, now);
    }
    chosen
}

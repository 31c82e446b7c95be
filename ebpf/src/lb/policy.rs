//! Which of a frontend's backends a connection gets, as the frontend's policy says.
//!
//! `local` and `prefer-local` are not here: the agent has left only those to choose from. Outside there is no flow table
//! at the ingress, so the choice is a function of the packet: what is drawn at random or counted at one host could not be
//! found again at the next. The one thing remembered there is a client's last backend: [`crate::lb::source`].

use crate::{lb, tables::Tables};
use remuda_abi::{
    counter::{Counter, DropReason},
    frontend::{BACKEND_DRAINING, Backend, Frontend, Policy},
    hash::flow_hash,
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
#[cfg_attr(target_arch = "bpf", inline(always))]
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
#[cfg_attr(target_arch = "bpf", inline(always))]
fn port_of(f: &Frontend, d: &Dialler) -> u16 {
    if f.target_port_be != 0 { d.port_be } else { 0 }
}

/// The power of two choices: the one with fewer open connections of this host's endpoints.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn lesser<T: Tables>(t: &T, f: &Frontend, d: &Dialler, first: (u32, Backend)) -> Result<(u32, Backend), DropReason> {
    // Another number of the same randomness.
    let second = lb::from_list(t, f, flow_hash(d.any, f.id, 0, 0))?;
    match t.open_flows(second.0) < t.open_flows(first.0) {
        true => Ok(second),
        false => Ok(first),
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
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
        // That it could not be written is no harm: the client goes where its id leads.
        let _ = t.set_affinity(&key, &Affinity { backend_id: chosen.0, last_seen_tick: now });
    }
    chosen
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn serving<T: Tables>(t: &T, backend_id: u32) -> Option<(u32, Backend)> {
    let backend = t.backend(backend_id).filter(|b| b.ip_be != 0 && b.flags & BACKEND_DRAINING == 0)?;
    Some((backend_id, backend))
}

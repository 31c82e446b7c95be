//! How a packet is passed to the policy stages, with what remains to be done to it.
//!
//! [`Hook::note`] holds an action, flags and the id of the receiving endpoint. [`Hook::target`] holds an interface index or
//! the underlay address of a host.

use crate::{
    overlay::delivery,
    packet::{
        ETH_IPV4,
        hook::Hook,
        verdict::{Stop, Verdict},
        width::Width,
    },
};
use remuda_abi::{
    endpoint::{ENDPOINT_HOST, Local},
    host::Host,
    netpolicy::{HOST_POLICY, HOST_POLICY_OUTSIDE, LABEL_PUBLISHED},
    stage::Stage,
};

/// The client dialled a published port. It has the value of the tunnel's label, which is copied into the note.
pub(crate) const PUBLISHED: u32 = LABEL_PUBLISHED;
/// The packet is allowed.
pub(super) const PASSED: u32 = 2;
/// The packet has been found not to be a reply.
pub(super) const NO_REPLY: u32 = 4;
/// The verdict about this SYN is to be cached.
pub(super) const REPEATABLE: u32 = 8;

pub(super) const ACTION_MASK: u32 = 0x70;
pub(super) const TO_ENDPOINT: u32 = 0x00;
/// ORDER: [`to_endpoint`] derives it from [`ENDPOINT_HOST`] by a shift.
pub(super) const TO_HOST_ENDPOINT: u32 = ENDPOINT_HOST << 4;
pub(crate) const TO_HOST_STACK: u32 = 0x20;
pub(crate) const TO_NODE: u32 = 0x30;
/// Answer a ping to a VIP.
pub(crate) const ANSWER_PING: u32 = 0x40;
pub(super) const ENDPOINT_ID_SHIFT: u32 = 8;

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_on(host: &Host) -> bool {
    host.flags & HOST_POLICY != 0
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn restricts_outside(host: &Host) -> bool {
    host.flags & HOST_POLICY_OUTSIDE != 0
}

/// For a packet to an endpoint of this host. `flags` is 0 or [`PUBLISHED`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_endpoint<W: Width, H: Hook>(p: &mut H, to: &Local, flags: u32) -> Result<Verdict, Stop> {
    delivery::address(p, to.mac)?;
    let note = to.id << ENDPOINT_ID_SHIFT | (to.flags & ENDPOINT_HOST) << 4 | flags;
    Ok(with::<W, H>(p, note, to.ifindex))
}

/// For a packet of an outside client, translated to a backend of this host.
///
/// VERIFIER: the endpoint's id is left out. It is not needed, and the callers have no room on their stack to keep it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_outside<W: Width, H: Hook>(p: &mut H, to: &Local) -> Result<Verdict, Stop> {
    delivery::address(p, to.mac)?;
    Ok(with::<W, H>(p, TO_ENDPOINT | PUBLISHED, to.ifindex))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn with<W: Width, H: Hook>(p: &mut H, note: u32, target: u32) -> Verdict {
    p.set_note(note);
    p.set_target(target);
    to_check::<W, H>(p)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn to_check<W: Width, H: Hook>(p: &mut H) -> Verdict {
    match W::ETHER_TYPE {
        ETH_IPV4 => p.jump::<{ Stage::PolicyCheck.index() }>(),
        _ => p.jump::<{ Stage::PolicyCheckV6.index() }>(),
    }
    Verdict::Stage(check_stage::<W>())
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn check_stage<W: Width>() -> Stage {
    if W::ETHER_TYPE == ETH_IPV4 { Stage::PolicyCheck } else { Stage::PolicyCheckV6 }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn decide_stage<W: Width>() -> Stage {
    if W::ETHER_TYPE == ETH_IPV4 { Stage::PolicyDecide } else { Stage::PolicyDecideV6 }
}

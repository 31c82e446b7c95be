//! Fragments: the first one carries the ports, later ones follow it.
//!
//! The first fragment's ports are remembered under its datagram's identification, at every hook where they decide
//! something. A later one gets them back, and so is decided as the first was: by the same entries, to the same
//! backend, with the same translation. Only what it lacks, a transport checksum, is not touched; the first one's
//! covers the whole datagram, and is adjusted for all of it.

use crate::{
    packet::{TCP_BYTES, parse::Flow, width::Width},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    counter::{Counter, DropReason},
    flow::{FRAGMENT_TICKS, Fragment, FragmentKey},
};

/// Gives a fragment its datagram's ports, and remembers those of a first one; leaves all other packets alone. Whoever needs
/// the ports asks [`Flow::is_translatable`]: a later fragment that comes before the first one has none.
///
/// [`DropReason::FragmentTooSmall`] if the first fragment of a TCP segment lacks a part of the header, or a later one would
/// overwrite a part of it (RFC 3128).
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn follow<W: Width, T: TablesOf<W>>(t: &T, vni: u32, flow: &mut Flow<W>) -> Result<(), DropReason> {
    if !flow.ip.is_fragment {
        return Ok(());
    }
    let key = FragmentKey { vni, src_be: flow.ip.src_be, dst_be: flow.ip.dst_be, datagram: flow.ip.datagram };
    let is_tcp = flow.ip.proto == PROTO_TCP;
    if flow.ip.is_later_fragment {
        if is_tcp && flow.ip.offset_units < TCP_UNITS {
            return Err(DropReason::FragmentTooSmall);
        }
        if let Some(first) = Addresses::<W>::fragment(t, &key)
            && t.tick().wrapping_sub(first.seen_tick) <= FRAGMENT_TICKS
        {
            flow.follow(first.ports_be);
            t.count(Counter::FragmentsFollowed);
        }
        return Ok(());
    }
    if is_tcp && flow.ip.len_bytes < flow.ip.header_bytes + TCP_BYTES {
        return Err(DropReason::FragmentTooSmall);
    }
    if !Addresses::<W>::set_fragment(t, &key, &Fragment { ports_be: flow.ports_be, seen_tick: t.tick() }) {
        t.count(Counter::FlowInsertFailed);
    }
    flow.follow(flow.ports_be);
    Ok(())
}

/// Gives a later fragment the ports of the first. Returns whether the fragment has its ports, as a first one always has.
///
/// VERIFIER: [`follow`] does not call this, because the policy stages are sensitive to its shape on Linux 6.1.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn recall<W: Width, T: TablesOf<W>>(t: &T, vni: u32, flow: &mut Flow<W>) -> bool {
    if !flow.ip.is_later_fragment {
        return true;
    }
    let key = FragmentKey { vni, src_be: flow.ip.src_be, dst_be: flow.ip.dst_be, datagram: flow.ip.datagram };
    if let Some(first) = Addresses::<W>::fragment(t, &key)
        && t.tick().wrapping_sub(first.seen_tick) <= FRAGMENT_TICKS
    {
        flow.follow(first.ports_be);
        return true;
    }
    false
}

/// The TCP header without options takes three such units.
const TCP_UNITS: u16 = 3;

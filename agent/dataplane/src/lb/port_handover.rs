//! The frontend flags of a port handover, and the cleanup of its maps before one starts.

use std::collections::BTreeSet;

use remuda_abi::addr::PROTO_TCP;
use remuda_abi::frontend::{FRONTEND_HANDOVER, FRONTEND_NEW_TO_HOST, FRONTEND_UNKNOWN_TO_HOST};
use remuda_agent_model::action::{Frontend, PortHandover};

use super::ports::bit_of;
use super::state::LbState;
use crate::bpf::entries::gone;
use crate::error::{Attempt, KernelError};

pub(super) fn flags(step: PortHandover) -> u16 {
    match step {
        PortHandover::Held => FRONTEND_NEW_TO_HOST | FRONTEND_UNKNOWN_TO_HOST,
        PortHandover::Taking => FRONTEND_UNKNOWN_TO_HOST,
        PortHandover::Releasing => FRONTEND_NEW_TO_HOST,
    }
}

/// The reverse of [`flags`].
pub(super) fn step(frontend_flags: u16) -> Option<PortHandover> {
    PortHandover::ALL.into_iter().find(|step| flags(*step) == frontend_flags & FRONTEND_HANDOVER)
}

/// If a handover starts, removes what finished ones have recorded. Connections since then were not recorded, and may
/// have reused those addresses.
pub(super) fn clear_stale(kernel: &mut LbState, frontends: &[&Frontend]) -> Result<(), KernelError> {
    let tcp_port = |key| bit_of(key).filter(|(protocol, _)| *protocol == PROTO_TCP).map(|(_, port)| port);
    let sharing = frontends.iter().filter(|frontend| frontend.settings.port_handover.is_some());
    let ports: BTreeSet<u16> = sharing.filter_map(|frontend| tcp_port(frontend.key)).collect();
    if ports.is_empty() {
        return Ok(());
    }
    // The keys do not tell apart two frontends that have the same number at different addresses.
    let running: BTreeSet<u16> =
        kernel.balance.held.flagged(FRONTEND_HANDOVER).into_iter().filter_map(tcp_port).collect();
    if ports.is_subset(&running) {
        return Ok(());
    }
    for map in &mut kernel.maps.handover {
        let recorded: Vec<_> = map.keys().flatten().collect();
        for key in recorded.iter().filter(|key| !running.contains(&u16::from_be(key.0.dst_port_be))) {
            gone(map.remove(key)).attempt(|| "remove a connection of an earlier port handover")?;
        }
    }
    Ok(())
}

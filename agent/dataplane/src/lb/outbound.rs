//! Keeps outbound flows alive when their source port gets published.
//!
//! The replies of such a flow look like requests to the new port. Before the frontend is written, the flows are copied
//! from netfilter's conntrack table to map OUTBOUND4, and the frontend gets [`FRONTEND_OUTBOUND`], which makes the
//! programs consult that map. No new flow takes the port, because the nftables rules ([`super::nft`]) change first.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use remuda_abi::flow::{FlowKey, KEY_ORIGINAL};
use remuda_abi::frontend::FRONTEND_OUTBOUND;
use remuda_agent_model::action::{Frontend, FrontendKey, frontend_address};

use super::ports::{self, bit_of};
use super::state::LbState;
use crate::bpf::entries::{be, gone};
use crate::bpf::maps::Raw;
use crate::conntrack::netfilter::{self, Reply};
use crate::error::{Attempt, KernelError};

/// Reading netfilter's table takes milliseconds, and a late sweep only keeps a port off the fast path for longer.
const SWEEP_EVERY: Duration = Duration::from_secs(15);

/// Records the outbound flows that use the ports of those `frontends` that are new, and returns the frontends that have
/// any. A failure is logged: it can break an outbound flow, but it is no reason to leave a port closed.
pub(super) fn protect(kernel: &mut LbState, vni: u32, frontends: &[&Frontend]) -> BTreeSet<FrontendKey> {
    let new = frontends.iter().map(|frontend| frontend.key).filter(|key| kernel.balance.held.value(*key).is_none());
    let flows = flows_using(new, vni).unwrap_or_else(|error| {
        tracing::warn!(%error, "outbound connections that use a newly published port as their source may break");
        Vec::new()
    });
    let failed = flows.iter().filter(|(_, flow)| kernel.maps.outbound4.insert(Raw(*flow), 1, 0).is_err()).count();
    if failed > 0 {
        tracing::warn!(failed, "cannot record all outbound connections that use a newly published port");
    }
    flows.into_iter().map(|(key, _)| key).collect()
}

/// Removes the flows that have ended, and returns ports without any to the fast path.
pub(crate) fn sweep(kernel: &mut LbState) -> Result<(), KernelError> {
    if kernel.balance.swept_at.is_some_and(|at| at.elapsed() < SWEEP_EVERY) {
        return Ok(());
    }
    kernel.balance.swept_at = Some(Instant::now());
    let flagged = kernel.balance.held.flagged(FRONTEND_OUTBOUND);
    let recorded: Vec<_> = kernel.maps.outbound4.keys().flatten().collect();
    if flagged.is_empty() && recorded.is_empty() {
        return Ok(());
    }
    let vni = kernel.maps.vni()?;
    let (in_use, alive): (BTreeSet<_>, HashSet<_>) = flows_using(flagged.iter().copied(), vni)?.into_iter().unzip();
    for flow in recorded.iter().filter(|flow| !alive.contains(&flow.0)) {
        gone(kernel.maps.outbound4.remove(flow)).attempt(|| "remove an ended outbound flow")?;
    }
    flagged.into_iter().filter(|key| !in_use.contains(key)).try_for_each(|key| clear_flag(kernel, vni, key))
}

fn clear_flag(kernel: &mut LbState, vni: u32, key: FrontendKey) -> Result<(), KernelError> {
    let held = &kernel.balance.held;
    let (Some(frontend), Some(mut value)) = (held.frontends().get(&key).cloned(), held.value(key)) else {
        return Ok(());
    };
    value.flags &= !FRONTEND_OUTBOUND;
    kernel.balance.held.put_frontend(&frontend, value);
    ports::rewrite(kernel, vni, key).map(drop)
}

/// The masqueraded flows whose source port is that of one of `frontends`, each with its frontend.
fn flows_using(
    frontends: impl Iterator<Item = FrontendKey>,
    vni: u32,
) -> Result<Vec<(FrontendKey, FlowKey)>, KernelError> {
    let address = |key| if let FrontendKey::External { ip, .. } = key { Some(ip) } else { None };
    let by_port: BTreeMap<_, _> = frontends.filter_map(|key| Some(((bit_of(key)?, address(key)), key))).collect();
    if by_port.is_empty() {
        return Ok(Vec::new());
    }
    let frontend = |reply: &Reply| {
        let at = |ip| by_port.get(&((reply.protocol, reply.local.port()), ip)).copied();
        at(Some(frontend_address(reply.local.ip()))).or_else(|| at(None))
    };
    let replies =
        netfilter::masqueraded(|reply| frontend(reply).is_some()).attempt(|| "read netfilter's conntrack table")?;
    Ok(replies.iter().filter_map(|reply| Some((frontend(reply)?, flow_key(vni, reply)))).collect())
}

fn flow_key(vni: u32, reply: &Reply) -> FlowKey {
    FlowKey {
        vni,
        src_be: be(frontend_address(reply.remote.ip())),
        dst_be: be(frontend_address(reply.local.ip())),
        src_port_be: reply.remote.port().to_be(),
        dst_port_be: reply.local.port().to_be(),
        proto: reply.protocol,
        direction: KEY_ORIGINAL,
        pad: 0,
    }
}

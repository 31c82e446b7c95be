//! The stage for packets that start a flow, belong to no known flow, or are the first of their flow after a policy change.

use crate::{
    icmp,
    netpolicy::{
        flow,
        handoff::{self, ACTION_MASK, NO_REPLY, PASSED, PUBLISHED},
        judge::{self, Connection, Outcome},
        repeat,
    },
    packet::{
        hook::Hook,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::Width,
    },
    parsed::{self, Parsed},
    tables::{Addresses, PolicyFlows, TablesOf},
};
use remuda_abi::{
    addr::PROTO_TCP,
    connection::EPHEMERAL_PORT_FIRST,
    counter::{Counter, DropReason},
    endpoint::ENDPOINT_HOST,
    flow::{FlowKey, KEY_ORIGINAL},
    host::Host,
    netpolicy::{ACTION_AUDIT, FLOW_HOST_SOCKET, FLOW_PUBLISHED, FLOW_SECOND_IS_CLIENT, PolicyFlow, PolicyFlowKey},
};

/// The kernel's numbers of the TCP states in which no peer has accepted the socket's connection.
const TCP_SYN_SENT: u32 = 2;
const TCP_CLOSE: u32 = 7;
const TCP_LISTEN: u32 = 10;

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn run<W: Width, H: Hook, T: TablesOf<W> + PolicyFlows<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    p.pull(icmp::MOST_BYTES);
    let flow = flow::read::<W, H, T>(p, t, host.vni)?;
    if flow.ip.proto == W::ICMP && is_error_of_known_flow(p, t, host, &flow) {
        return pass::<W, H>(p, 0);
    }
    // ORDER: the epoch is read before the rules, so a decision by old rules is never stored with the new epoch.
    let (epoch, now_tick) = (t.policy_epoch(), t.policy_tick());
    let tcp_flags = parse::opaque(p, parse::segment(p, &flow)?.flags.into()) as u8;
    let is_opening = flow::is_opening(p, &flow)?;
    let (key, side) = flow::key_of(&flow);
    let (mut is_known, mut is_reply, mut is_published) = (false, false, p.note() & PUBLISHED != 0);
    if !is_opening
        && let Some(entry) = PolicyFlows::<W>::policy_flow(t, &key)
        && flow::is_alive(&entry, flow.ip.proto, now_tick)
    {
        if entry.flags & FLOW_HOST_SOCKET != 0 {
            let flags = entry.flags | flow::progress(tcp_flags, side);
            PolicyFlows::<W>::update_policy_flow(t, &key, &PolicyFlow { epoch, seen_tick: now_tick, flags });
            return pass::<W, H>(p, 0);
        }
        is_known = true;
        is_reply = entry.flags & FLOW_SECOND_IS_CLIENT != side;
        is_published = entry.flags & FLOW_PUBLISHED != 0;
    }
    // VERIFIER: these flows leave early. A flag that lived through the rules would double the work before Linux 7.
    if is_from_host_socket(p, t, &flow, !is_reply & (is_known | is_opening | is_from_client(&flow))) {
        let flags = side | FLOW_HOST_SOCKET | flow::progress(tcp_flags, side);
        flow::store::<W, T>(t, &key, &PolicyFlow { epoch, seen_tick: now_tick, flags });
        return pass::<W, H>(p, 0);
    }
    // The entry of an open connection was evicted, or the connection is older than the policy.
    let is_lost = !is_known & !is_opening & (flow.ip.proto == PROTO_TCP);
    let is_guess = is_lost & !is_published & (p.note() & NO_REPLY == 0) & !is_from_client(&flow);
    is_reply |= is_guess;
    let connection = Connection::of(&flow, is_reply, is_published);
    let is_ping = p.note() & ACTION_MASK == handoff::ANSWER_PING;
    let undecided = Undecided {
        flow,
        connection,
        key,
        side,
        tcp_flags,
        epoch,
        now_tick,
        is_known,
        is_reply,
        is_opening,
        is_lost,
        is_guess,
        is_ping,
    };
    parsed::finish(p, t, host, undecided)
}

/// A packet whose connection the rules have to decide.
pub struct Undecided<W: Width> {
    flow: Flow<W>,
    connection: Connection<W>,
    key: PolicyFlowKey<W::Addr>,
    side: u32,
    tcp_flags: u8,
    epoch: u32,
    now_tick: u32,
    is_known: bool,
    is_reply: bool,
    is_opening: bool,
    is_lost: bool,
    /// It is only assumed to be a reply.
    is_guess: bool,
    is_ping: bool,
}

impl<W: Width, T: TablesOf<W> + PolicyFlows<W>> Parsed<T> for Undecided<W> {
    type Width = W;
    type Decision = Outcome;

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn decide(&self, t: &T, host: &Host) -> Outcome {
        judge::judge(t, host, &self.connection, self.is_ping)
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn forward<H: Hook>(&self, outcome: &Outcome, p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop> {
        let Undecided { flow, connection, key, .. } = self;
        let Undecided { side, epoch, now_tick, is_known, is_reply, is_opening, is_lost, is_guess, is_ping, .. } = *self;
        if is_guess && !(outcome.ruling.is_allowed() && !outcome.is_client_outside && has_socket(p, t, host, flow)) {
            // VERIFIER: the other direction is evaluated in another run, so that the program has one copy of the rules.
            p.set_note(p.note() | NO_REPLY);
            return Err(Stop::Stage(handoff::decide_stage::<W>()));
        }
        let is_audited = outcome.ruling.action() == ACTION_AUDIT && !is_known;
        if (is_audited || !outcome.ruling.is_allowed()) && !is_lost {
            judge::record(t, connection, outcome);
        }
        if !outcome.ruling.is_allowed() {
            p.set_target(outcome.ruling.rule_id());
            return Err(outcome.drop_reason().into());
        }
        if is_audited {
            t.count(Counter::PolicyAudited);
        }
        // A reply must not make its sender the client of the flow.
        let is_misleading = is_lost & !is_reply & is_from_server(flow);
        if !(is_misleading | is_ping | outcome.is_dns) {
            let mut flags = (side ^ u32::from(is_reply)) | (u32::from(outcome.is_published) * FLOW_PUBLISHED);
            flags |= flow::progress(self.tcp_flags, side);
            flow::store::<W, T>(t, key, &PolicyFlow { epoch, seen_tick: now_tick, flags });
            if is_opening & (flow.ip.proto == PROTO_TCP) & outcome.is_repeatable() {
                repeat::offer(p, t, epoch, outcome.is_client_local);
            }
        }
        pass::<W, H>(p, label(outcome, is_reply))
    }
}

/// Whether a TCP client on this host sends to one of its containers, which no rule restricts. The source address does not
/// tell if a netfilter rule has replaced it.
///
/// Other protocols are left out: they have no handshake, so a forwarded client could take over their flow with its ports.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_from_host_socket<W: Width, H: Hook, T: TablesOf<W>>(p: &H, t: &T, flow: &Flow<W>, is_client: bool) -> bool {
    let is_client = u32::from(is_client & (flow.ip.proto == PROTO_TCP));
    p.note() & (ACTION_MASK | PUBLISHED) == handoff::TO_ENDPOINT
        && t.endpoint(p.ifindex()).is_some_and(|from| from.flags & ENDPOINT_HOST != 0)
        && p.has_sending_socket()
        && parse::opaque(p, is_client) != 0
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn label(outcome: &Outcome, is_reply: bool) -> u32 {
    u32::from(outcome.is_published & !is_reply) * PUBLISHED
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn pass<W: Width, H: Hook>(p: &mut H, flags: u32) -> Result<Verdict, Stop> {
    p.set_note(p.note() | PASSED | flags);
    Ok(handoff::to_check::<W, H>(p))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_ephemeral(port_be: u16) -> bool {
    u16::from_be(port_be) >= EPHEMERAL_PORT_FIRST
}

/// Whether the ports show that the sender is the client. If both are of one kind, they show nothing.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_from_client<W: Width>(flow: &Flow<W>) -> bool {
    is_ephemeral(flow.src_port_be()) & !is_ephemeral(flow.dst_port_be())
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_from_server<W: Width>(flow: &Flow<W>) -> bool {
    !is_ephemeral(flow.src_port_be()) & is_ephemeral(flow.dst_port_be())
}

/// Whether the local end has this TCP connection. If both ends are local, only the receiver counts.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn has_socket<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, host: &Host, flow: &Flow<W>) -> bool {
    let is_delivered = p.note() & ACTION_MASK == handoff::TO_ENDPOINT;
    let (remote_be, local_be, ports_be) = match is_delivered {
        true => (flow.ip.src_be, flow.ip.dst_be, flow.ports_be),
        false => (flow.ip.dst_be, flow.ip.src_be, flow.ports_be.rotate_left(16)),
    };
    let Some(local) = Addresses::<W>::local(t, host.vni, local_be) else { return false };
    let state = p.tcp_socket(&W::socket_tuple(remote_be, local_be, ports_be, local.netns_id)).state;
    (state != 0) & (state != TCP_SYN_SENT) & (state != TCP_CLOSE) & (state != TCP_LISTEN)
}

/// Whether this is an ICMP error about an allowed flow. Any other error is evaluated like a ping.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_error_of_known_flow<W: Width, H: Hook, T: TablesOf<W> + PolicyFlows<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
) -> bool {
    let Ok(Some(with)) = icmp::error(p, flow) else { return false };
    // The sender's host has checked that a container quotes only a packet that was addressed to it.
    if PolicyFlows::<W>::policy_flow(t, &flow::key_of(&with).0).is_some_and(|entry| entry.epoch == t.policy_epoch()) {
        return true;
    }
    // An error about a flow that is translated per packet already shows the VIP.
    let dialled = FlowKey {
        vni: host.vni,
        src_be: with.ip.dst_be,
        dst_be: with.ip.src_be,
        src_port_be: with.dst_port_be(),
        dst_port_be: with.src_port_be(),
        proto: with.ip.proto,
        direction: KEY_ORIGINAL,
        pad: 0,
    };
    Addresses::<W>::vip_flow(t, &dialled).is_some()
}

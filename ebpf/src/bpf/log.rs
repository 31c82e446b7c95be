//! The decision log (`remuda agent --bpf-log`), written through aya-log.
//!
//! VERIFIER: the packet programs have no stack left for aya-log's macros, and Linux 6.1 checks the stack before it
//! removes dead code. They only store the decision and end with a tail call to a logging program, which returns
//! the same code. If the tail call fails, the packet is handled as usual and is not logged.
//! The socket hooks are small enough to log directly.

use crate::bpf::{
    maps::Maps,
    tell::{at_least_one, clear},
};
use aya_ebpf::{
    Global,
    bindings::{
        __sk_buff,
        xdp_action::{XDP_DROP, XDP_PASS},
        xdp_md,
    },
    btf_maps::{PerCpuArray, ProgramArray},
    helpers::generated::{bpf_map_lookup_elem, bpf_skb_load_bytes, bpf_xdp_load_bytes},
    macros::btf_map,
    programs::{TcContext, XdpContext},
};
use aya_log_ebpf::info;
use core::{arch::asm, mem::offset_of};
use remuda_abi::{
    addr::Ip6,
    counter::DropReason,
    log::{Action, HEAD_BYTES, Hook, TARGET_PACKET, TARGET_SOCKET},
    socket::Peer,
};
use remuda_ebpf::tables::Tables;

/// [`remuda_abi::names::global::BPF_LOG`].
#[unsafe(no_mangle)]
static BPF_LOG: Global<u32> = Global::new(0);

#[btf_map]
static LOG_DECISION: PerCpuArray<Decision, 1> = PerCpuArray::new();
#[btf_map]
static LOG_TC: ProgramArray<1> = ProgramArray::new();
#[btf_map]
static LOG_XDP: ProgramArray<1> = ProgramArray::new();

/// The words of the packet's control block that carry a tc decision to [`write_tc`]. Word 0 belongs to the pipeline.
const CB_ACTION: usize = 1;
const CB_REASON: usize = 2;
const CB_CODE: usize = 3;
const CB_AT: usize = offset_of!(__sk_buff, cb);

const TC_ACT_UNSPEC: i32 = -1;
const TC_ACT_SHOT: i32 = 2;

/// The first bytes of a packet, padded with zeros.
type Head = [u64; HEAD_BYTES / 8];

/// The decision about the packet that this CPU is handling.
#[repr(C)]
struct Decision {
    hook: u32,
    action: u32,
    /// A [`DropReason`], or 0.
    reason: u32,
    /// The program's return code.
    code: i32,
    ifindex: u32,
    /// The packet as it reached the hook. All zero for XDP, which only adds a tunnel header.
    before: Head,
    after: Head,
}

#[inline(always)]
pub fn is_on() -> bool {
    BPF_LOG.load() != 0
}

/// This CPU's cell, if the log is on.
#[inline(always)]
fn decision() -> Option<&'static mut Decision> {
    /// VERIFIER: a key in read-only data takes no stack.
    static KEY: u32 = 0;
    if !is_on() {
        return None;
    }
    let map = (&raw const LOG_DECISION).cast_mut().cast();
    // SAFETY: the key and the value have the map's types, and packet programs do not nest on one CPU.
    unsafe { bpf_map_lookup_elem(map, (&raw const KEY).cast()).cast::<Decision>().as_mut() }
}

/// Records a packet as it reaches a tc hook.
#[inline(always)]
pub fn begin(skb: *mut __sk_buff, hook: Hook) {
    let Some(d) = decision() else { return };
    d.hook = hook as u32;
    note::<CB_REASON>(skb, 0);
    // SAFETY: a live context.
    d.ifindex = unsafe { (*skb).ifindex };
    copy_head(skb, &mut d.before);
}

/// Stores `value` in `cb[WORD]` if the log is on.
///
/// VERIFIER: this and [`end_tc`] are assembly so that LLVM sees no branch and no call. The same code in Rust changes
/// register allocation enough to take the largest programs, which have few bytes to spare, over the stack limit.
#[inline(always)]
fn note<const WORD: usize>(skb: *mut __sk_buff, value: u32) {
    // SAFETY: reads the switch and writes one word of a live context's control block.
    unsafe {
        asm!(
            "{on} = BPF_LOG ll",
            "{on} = *(u32 *)({on} + 0)",
            "if {on} == 0 goto +1",
            "*(u32 *)({skb} + {at}) = {value}",
            on = out(reg) _,
            skb = in(reg) skb,
            value = in(reg) u64::from(value),
            at = const CB_AT + 4 * WORD,
            options(nostack),
        );
    }
}

/// Records why the packet is dropped or rejected.
#[inline(always)]
pub fn reason(skb: *mut __sk_buff, reason: DropReason) {
    note::<CB_REASON>(skb, reason as u32);
}

/// Records where the packet is redirected to, and returns `code`.
#[inline(always)]
pub fn redirected(skb: *mut __sk_buff, action: Action, code: i32) -> i32 {
    note::<CB_ACTION>(skb, action as u32);
    code
}

/// Ends a tc program with `code`. If the log is on, [`write_tc`] returns the code instead.
#[inline(always)]
pub fn end_tc(skb: *mut __sk_buff, code: i32) -> i32 {
    let mut code = i64::from(code);
    // SAFETY: a live context. Helper 12 is `bpf_tail_call`, which clobbers r0 to r5; the jump skips the rest of the
    // block, in which the 64-bit load counts as two instructions.
    unsafe {
        asm!(
            "r1 = BPF_LOG ll",
            "r1 = *(u32 *)(r1 + 0)",
            "if r1 == 0 goto +7",
            "*(u32 *)({skb} + {at}) = r0",
            "r1 = {skb}",
            "r2 = LOG_TC ll",
            "r3 = 0",
            "call 12",
            "r0 = *(u32 *)({skb} + {at})",
            skb = in(reg) skb,
            at = const CB_AT + 4 * CB_CODE,
            inout("r0") code,
            out("r1") _, out("r2") _, out("r3") _, out("r4") _, out("r5") _,
            options(nostack),
        );
    }
    code as i32
}

/// Ends the XDP program with `code` for a packet that it forwarded. If the log is on, [`write_xdp`] returns the code.
#[inline(always)]
pub fn end_xdp(c: &XdpContext, code: u32) -> u32 {
    if let Some(d) = decision() {
        d.code = code as i32;
        // SAFETY: a live context; nothing here needs to be dropped.
        unsafe { LOG_XDP.tail_call(c, 0) };
    }
    code
}

/// The logging program for tc.
#[inline(always)]
pub fn write_tc(c: &TcContext) -> i32 {
    let skb = c.skb.skb;
    // SAFETY: a live context. VERIFIER: volatile, because the context must be read word by word.
    let word = |at: usize| unsafe { (&raw const (*skb).cb).cast::<u32>().add(at).read_volatile() };
    let code = word(CB_CODE) as i32;
    let Some(d) = decision() else { return code };
    (d.code, d.reason, d.action) = (code, word(CB_REASON), word(CB_ACTION));
    match code {
        TC_ACT_UNSPEC => d.action = Action::Pass as u32,
        TC_ACT_SHOT => d.action = Action::Drop as u32,
        _ => {}
    }
    copy_head(skb, &mut d.after);
    let changed_bits = d.before.iter().zip(&d.after).fold(0, |bits, (before, after)| bits | (before ^ after));
    // The host's own traffic is not logged: it includes the SSH session or log shipper that carries this log.
    let is_host_traffic = d.action == Action::Pass as u32 && d.hook != Hook::Endpoint as u32 && changed_bits == 0;
    if !is_host_traffic {
        write_packet(d);
    }
    d.code
}

/// The logging program for XDP.
#[inline(always)]
pub fn write_xdp(c: &XdpContext) -> u32 {
    let Some(d) = decision() else { return XDP_PASS };
    let md: *mut xdp_md = c.ctx;
    (d.hook, d.action, d.reason) = (Hook::UplinkXdp as u32, Action::Forward as u32, 0);
    if d.code as u32 == XDP_DROP {
        (d.action, d.reason) = (Action::Drop as u32, DropReason::Blocked as u32);
    }
    let len_bytes = c.data_end().wrapping_sub(c.data()) as u32;
    // SAFETY: a live context; the heads are aligned, and `after` has room for the bytes that are copied.
    unsafe {
        d.ifindex = (*md).ingress_ifindex;
        clear(&raw mut d.before);
        clear(&raw mut d.after);
        bpf_xdp_load_bytes(md, 0, (&raw mut d.after).cast(), head_bytes(len_bytes));
    }
    write_packet(d);
    d.code as u32
}

#[inline(always)]
fn copy_head(skb: *mut __sk_buff, to: &mut Head) {
    // SAFETY: a live context; `to` is aligned and has room for the bytes that are copied.
    unsafe {
        clear(&raw mut *to);
        bpf_skb_load_bytes(skb.cast(), 0, to.as_mut_ptr().cast(), head_bytes((*skb).len));
    }
}

/// BOUNDS: between 1 and [`HEAD_BYTES`].
#[inline(always)]
fn head_bytes(len_bytes: u32) -> u32 {
    at_least_one(len_bytes.min(HEAD_BYTES as u32))
}

#[inline(always)]
fn bytes_of(head: &Head) -> &[u8] {
    // SAFETY: the same memory, and every byte of a u64 is initialised.
    unsafe { core::slice::from_raw_parts(head.as_ptr().cast(), HEAD_BYTES) }
}

#[inline(always)]
fn write_packet(d: &Decision) {
    let tunnel_port = Maps.host().map_or(0, |host| u16::from_be(host.tunnel_port_be));
    info!(
        (), target: TARGET_PACKET,
        "hook={} action={} reason={} in={} tunnel_port={} before={:x} after={:x}",
        d.hook, d.action, d.reason, d.ifindex, tunnel_port, bytes_of(&d.before), bytes_of(&d.after)
    );
}

/// Logs the decision of a socket hook if `LOG` is true. `peer.real_ip_be` is 0 if the call was rejected.
///
/// `is_native`: the addresses are the last words of addresses in the fleet's IPv6 prefix.
///
/// VERIFIER: not inlined, because the choice of a backend needs the stack that the record would take.
#[inline(never)]
pub fn socket<const LOG: bool>(hook: Hook, endpoint_id: u32, proto: u8, is_native: bool, peer: &Peer) {
    const MAPPED_PREFIX_BE: [u32; 3] = [0, 0, 0xffff_u32.to_be()];
    // A record has no room for a dialled IPv6 address outside the fleet's prefix.
    if !LOG || (is_native && remuda_abi::frontend::is_address_id(peer.dialled_ip_be)) {
        return;
    }
    let prefix_be = Maps.host().filter(|_| is_native).map_or(MAPPED_PREFIX_BE, |host| host.prefix6_be);
    let src_be = Maps.local_id(endpoint_id).map_or(0, |local| local.ip_be);
    let action = if peer.real_ip_be == 0 { Action::Reject } else { Action::Translate };
    info!(
        (), target: TARGET_SOCKET,
        "hook={} action={} proto={} prefix={:i} src={:i} dst={:i} port={} backend={:i} backend_port={}",
        hook as u32, action as u32, proto, Ip6::in_prefix(prefix_be, 0).octets(), src_be.to_ne_bytes(),
        peer.dialled_ip_be.to_ne_bytes(), u16::from_be(peer.dialled_port_be),
        peer.real_ip_be.to_ne_bytes(), u16::from_be(peer.real_port_be)
    );
}

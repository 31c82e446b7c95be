//! [`Hook`] for tc: the kernel's socket buffer.

use crate::bpf::{
    fib::{TC_ACT_SHOT, cell, leave, way},
    held_fragments, log,
    maps::{Maps, STAGES},
    scratch::Deferral,
    sock_tuple, tell, told,
};
use aya_ebpf::{
    bindings::{
        __sk_buff, BPF_F_ADJ_ROOM_ENCAP_L2_ETH, BPF_F_ADJ_ROOM_ENCAP_L3_IPV4, BPF_F_ADJ_ROOM_ENCAP_L3_IPV6,
        BPF_F_ADJ_ROOM_ENCAP_L4_UDP, BPF_F_ADJ_ROOM_FIXED_GSO, BPF_F_INGRESS, BPF_F_MARK_MANGLED_0, BPF_F_PSEUDO_HDR,
        BPF_F_RECOMPUTE_CSUM, BPF_FIB_LKUP_RET_FRAG_NEEDED, BPF_FIB_LKUP_RET_NO_NEIGH,
        bpf_adj_room_mode::{BPF_ADJ_ROOM_MAC, BPF_ADJ_ROOM_NET},
        bpf_fib_lookup as FibParams,
    },
    helpers::generated::{
        bpf_clone_redirect, bpf_fib_lookup, bpf_l3_csum_replace, bpf_l4_csum_replace, bpf_redirect, bpf_redirect_peer,
        bpf_skb_adjust_room, bpf_skb_change_head, bpf_skb_change_tail, bpf_skb_change_type, bpf_skb_load_bytes,
        bpf_skb_pull_data, bpf_skb_store_bytes,
    },
    programs::TcContext,
};
use core::arch::asm;
use remuda_abi::{
    addr::Ip6, counter::DropReason, log::Action, stage::Stage, tunnel::TUNNEL_BYTES, tunnel6::IPV6_EXTRA_BYTES,
};
use remuda_ebpf::{
    hook::{Bytes, Changed, Hook, L4Change, NextHop, SocketTuple, TcpSocket},
    packet::ETH_IPV6,
    tables::Tables,
    verdict::Verdict,
};

pub const TC_ACT_UNSPEC: i32 = -1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// The inner header is IPv6 (BPF_F_ADJ_ROOM_DECAP_L3_IPV6, Linux 6.3).
pub const DECAP_L3_IPV6: u64 = 1 << 8;
const VLAN_ID_MASK: u32 = 0x0fff;
const PACKET_HOST: u32 = 0;
const PACKET_OTHERHOST: u32 = 3;
/// Where the IPv4 header checksum is.
const L3_CHECK: u32 = 14 + 10;
/// An Ethernet header of 14 bytes is pushed along (BPF_F_ADJ_ROOM_ENCAP_L2(14)).
const ENCAP_L2_14: u64 = 14 << 56;
const PUSH_FLAGS: u64 = ENCAP_L2_14
    | BPF_F_ADJ_ROOM_ENCAP_L4_UDP as u64
    | BPF_F_ADJ_ROOM_ENCAP_L2_ETH as u64
    | BPF_F_ADJ_ROOM_FIXED_GSO as u64;

/// BPF_F_ADJ_ROOM_DECAP_L4_UDP is this bit.
const DECAP_L4_UDP_BIT: u32 = 10;

/// [`remuda_abi::names::global::CLEARS_TUNNEL_GSO`].
#[unsafe(no_mangle)]
static CLEARS_TUNNEL_GSO: aya_ebpf::Global<u32> = aya_ebpf::Global::new(0);

/// Without the second flag, a merged packet keeps its tunnel GSO type, and a network card may try to segment it as one.
#[inline(always)]
fn pop_flags() -> u64 {
    u64::from(BPF_F_ADJ_ROOM_FIXED_GSO) | u64::from(CLEARS_TUNNEL_GSO.load()) << DECAP_L4_UDP_BIT
}

/// The second field is `None` in a program's main function, which alone may make tail calls.
pub struct Skb(pub *mut __sk_buff, pub Option<Deferral>);

impl Skb {
    #[inline(always)]
    pub fn new(c: &TcContext) -> Self {
        Skb(c.skb.skb, None)
    }

    /// Ends a program with this verdict.
    #[inline(always)]
    pub fn conclude(&mut self, v: Verdict) -> i32 {
        let code = self.apply(v);
        log::end_tc(self.0, code)
    }

    /// The one place where a verdict becomes a kernel code.
    #[inline(always)]
    pub fn apply(&mut self, v: Verdict) -> i32 {
        let skb = self.0;
        match v {
            Verdict::Next => TC_ACT_UNSPEC,
            // SAFETY (all below): helpers without pointers, or with one to a local of the right size.
            Verdict::Answer => log::redirected(skb, Action::Answer, unsafe { bpf_redirect(self.ifindex(), 0) as i32 }),
            Verdict::Endpoint { ifindex } => log::redirected(skb, Action::Deliver, self.into_peer(ifindex)),
            Verdict::HostStack { ifindex } => {
                log::redirected(skb, Action::ToHost, unsafe { bpf_redirect(ifindex, u64::from(BPF_F_INGRESS)) as i32 })
            }
            Verdict::Leave(n) => {
                // If the stage is missing, the kernel finds no such interface and drops the packet.
                if n.is_over_ipv6() {
                    self.jump::<{ Stage::SendOverV6.index() }>();
                }
                log::redirected(skb, Action::Forward, leave(&n))
            }
            Verdict::Transmit { ifindex } => {
                log::redirected(skb, Action::Forward, unsafe { bpf_redirect(ifindex, 0) as i32 })
            }
            Verdict::Stage(stage) => self.hand_to(stage),
            Verdict::Drop(reason) => self.drop(reason),
        }
    }

    /// Does not return, unless the stage is missing.
    #[inline(always)]
    pub fn hand_to(&mut self, stage: Stage) -> i32 {
        // SAFETY: a live context; nothing here needs to be dropped.
        unsafe { STAGES.tail_call(&TcContext::new(self.0), stage.index()) };
        if !stage.is_endpoints() {
            return TC_ACT_UNSPEC;
        }
        Maps.count_drop(DropReason::StageMissing);
        self.drop(DropReason::StageMissing)
    }

    /// Counted by whoever found the reason; told here.
    #[inline(always)]
    pub fn drop(&self, reason: DropReason) -> i32 {
        self.drop_by_rule(reason, 0)
    }
    #[inline(always)]
    pub fn drop_by_rule(&self, reason: DropReason, rule_id: u32) -> i32 {
        log::reason(self.0, reason);
        // SAFETY: a live context, and room for so many bytes.
        let load = |to: *mut u8, bytes| unsafe { bpf_skb_load_bytes(self.0.cast(), 0, to.cast(), bytes) == 0 };
        tell::drop(reason, rule_id, self.ifindex(), self.len(), load);
        TC_ACT_SHOT
    }

    /// VERIFIER: none; but before 6.16 redirect_peer keeps the packet's type, which says "for another
    /// host" when the veth's own MAC was not the destination, and the endpoint would drop it.
    #[inline(always)]
    fn into_peer(&mut self, ifindex: u32) -> i32 {
        // SAFETY: a live context; helpers without pointers.
        unsafe {
            if (*self.0).pkt_type != PACKET_HOST {
                bpf_skb_change_type(self.0, PACKET_HOST);
            }
            bpf_redirect_peer(ifindex, 0) as i32
        }
    }
}

// SAFETY: data..data_end is what the verifier checks accesses against.
unsafe impl Bytes for Skb {
    #[inline(always)]
    fn data(&self) -> *mut u8 {
        // SAFETY: a live context (as everywhere below).
        unsafe { (*self.0).data as usize as *mut u8 }
    }
    #[inline(always)]
    fn data_end(&self) -> *mut u8 {
        // SAFETY: as in data().
        unsafe { (*self.0).data_end as usize as *mut u8 }
    }
    #[inline(always)]
    fn len(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).len }
    }
    #[inline(always)]
    fn ifindex(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).ifindex }
    }
}
impl Hook for Skb {
    #[inline(always)]
    fn is_gso(&self) -> bool {
        self.segment_bytes() != 0
    }
    #[inline(always)]
    fn segment_bytes(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).gso_size }
    }
    #[inline(always)]
    fn is_tagged(&self) -> bool {
        // SAFETY: as in data().
        unsafe { (*self.0).vlan_present != 0 }
    }
    #[inline(always)]
    fn has_vlan_id(&self) -> bool {
        // SAFETY: as in data().
        self.is_tagged() && unsafe { (*self.0).vlan_tci } & VLAN_ID_MASK != 0
    }
    /// The frame of a test run has arrived at no interface, so its address does not matter.
    #[inline(always)]
    fn is_for_other_host(&self) -> bool {
        // SAFETY: as in data().
        unsafe { (*self.0).pkt_type == PACKET_OTHERHOST && (*self.0).ingress_ifindex != 0 }
    }
    #[inline(always)]
    fn ethernet_room(&mut self) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_change_head(self.0, 14, 0) }).map_err(|_| DropReason::PushFailed)
    }
    #[inline(always)]
    fn mark(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).mark }
    }
    #[inline(always)]
    fn set_mark(&mut self, mark: u32) {
        // VERIFIER: where the mark is also read, LLVM would keep a moved context pointer for both accesses.
        // SAFETY: as in data(); `mark` is at offset 8.
        unsafe { asm!("*(u32 *)({} + 8) = {}", in(reg) self.0, in(reg) u64::from(mark), options(nostack)) }
    }
    #[inline(always)]
    fn note(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).cb[0] }
    }
    #[inline(always)]
    fn set_note(&mut self, note: u32) {
        // SAFETY: as in data().
        unsafe { (*self.0).cb[0] = note }
    }
    #[inline(always)]
    fn target(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).cb[4] }
    }
    #[inline(always)]
    fn set_target(&mut self, target: u32) {
        // VERIFIER: LLVM would merge a plain store with that of the note, through a moved context pointer.
        // SAFETY: as in data(); `cb[4]` is at offset 64.
        unsafe { asm!("*(u32 *)({} + 64) = {}", in(reg) self.0, in(reg) u64::from(target), options(nostack)) }
    }
    /// VERIFIER: only a tail call whose index is the same on every path becomes a direct jump. LLVM merges the calls in
    /// Rust into one, which costs a retpoline.
    #[inline(always)]
    fn jump<const STAGE: u32>(&mut self) {
        if self.1.is_some() {
            return;
        }
        // SAFETY: a live context. Helper 12 is `bpf_tail_call`, which clobbers r0 to r5.
        unsafe {
            asm!("r2 = STAGES ll", "r3 = {}", "call 12", const STAGE, inout("r1") self.0 => _,
                out("r0") _, out("r2") _, out("r3") _, out("r4") _, out("r5") _, options(nostack));
        }
    }
    #[inline(always)]
    fn defer<P: 'static>(&mut self, parsed: P) -> Option<P> {
        let Some(deferral) = &mut self.1 else { return Some(parsed) };
        deferral.keep(parsed);
        None
    }
    #[inline(always)]
    fn cut(&mut self, bytes: u32) -> Result<(), DropReason> {
        if bytes > self.len() {
            return Ok(());
        }
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_change_tail(self.0, bytes, 0) })
    }
    #[inline(always)]
    fn resize(&mut self, bytes: u32) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_change_tail(self.0, bytes, 0) })
    }
    #[inline(always)]
    fn copy(&self, off: u16, bytes: u32, to: &mut [u64; 8]) -> Result<(), DropReason> {
        // VERIFIER: the mask says what the caller has checked, and LLVM would take away if it knew.
        let bytes = (core::hint::black_box(bytes.wrapping_sub(1)) & 63) + 1;
        // SAFETY: a live context, and room for 64 bytes.
        done(unsafe { bpf_skb_load_bytes(self.0.cast(), u32::from(off), to.as_mut_ptr().cast(), bytes) })
    }
    #[inline(always)]
    fn icmp_room(&mut self, bytes: u16) -> Result<(), DropReason> {
        self.adjust(i32::from(bytes), u64::from(BPF_F_ADJ_ROOM_FIXED_GSO), DropReason::PushFailed)
    }
    #[inline(always)]
    fn send_copy(&mut self, is_leaving: bool) -> Result<(), DropReason> {
        let flags = if is_leaving { 0 } else { u64::from(BPF_F_INGRESS) };
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_clone_redirect(self.0, self.ifindex(), flags) }).map_err(|_| DropReason::PushFailed)
    }
    #[inline(always)]
    fn remove_payload(&mut self, bytes: u16) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_adjust_room(self.0, -i32::from(bytes), BPF_ADJ_ROOM_NET, 0) })
            .map_err(|_| DropReason::PopFailed)
    }
    #[inline(always)]
    fn hold_fragment(&mut self, datagram: &[u32; 9], now_tick: u32) {
        held_fragments::hold(self, datagram, now_tick);
    }
    #[inline(always)]
    fn release_fragment(&mut self, datagram: &[u32; 9], now_tick: u32) -> Result<(), DropReason> {
        held_fragments::release(self, datagram, now_tick)
    }
    /// No helper does this, but the kernel does if more bytes are removed than precede the transport header
    /// (`skb_postpull_rcsum`). They are then put back.
    #[inline(always)]
    fn cancel_checksum_offload(&mut self) -> Result<(), DropReason> {
        const TRANSPORT_AT: u32 = 14 + 20;
        const BYTES: u16 = 40;
        let mut kept = core::mem::MaybeUninit::<[u8; BYTES as usize]>::uninit();
        let (kept, flags) = (kept.as_mut_ptr().cast(), u64::from(BPF_F_RECOMPUTE_CSUM));
        // SAFETY: a live context, and room for so many bytes.
        done(unsafe { bpf_skb_load_bytes(self.0.cast(), TRANSPORT_AT, kept, BYTES.into()) })?;
        self.remove_payload(BYTES)?;
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_adjust_room(self.0, BYTES.into(), BPF_ADJ_ROOM_NET, 0) })?;
        // SAFETY: a live context; the bytes were written above.
        done(unsafe { bpf_skb_store_bytes(self.0, TRANSPORT_AT, kept, BYTES.into(), flags) })
    }
    #[inline(always)]
    fn pull(&mut self, bytes: u32) {
        let bytes = if bytes < self.len() { bytes } else { self.len() };
        if (self.data_end() as usize) < self.data() as usize + bytes as usize {
            // SAFETY: as in data(). A failure is found by the next bounds check.
            unsafe { bpf_skb_pull_data(self.0, bytes) };
        }
    }
    #[inline(always)]
    fn push_room(&mut self) -> Result<(), DropReason> {
        self.adjust(i32::from(TUNNEL_BYTES), PUSH_FLAGS | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 as u64, DropReason::PushFailed)
    }
    #[inline(always)]
    fn push_room6(&mut self) -> Result<(), DropReason> {
        let flags = PUSH_FLAGS | BPF_F_ADJ_ROOM_ENCAP_L3_IPV6 as u64;
        self.adjust(i32::from(TUNNEL_BYTES + IPV6_EXTRA_BYTES), flags, DropReason::PushFailed)
    }
    #[inline(always)]
    fn widen_outer(&mut self) -> Result<(), DropReason> {
        self.widen_to_ipv6()
    }
    #[inline(always)]
    fn narrow_outer(&mut self, header: &[u32; 5]) -> Result<(), DropReason> {
        self.narrow_to_ipv4(header)
    }
    #[inline(always)]
    fn pop_room(&mut self) -> Result<(), DropReason> {
        self.adjust(-i32::from(TUNNEL_BYTES), pop_flags(), DropReason::PopFailed)
    }
    #[inline(always)]
    fn pop_room6(&mut self) -> Result<(), DropReason> {
        let flags = pop_flags() | DECAP_L3_IPV6;
        if self.adjust(-i32::from(TUNNEL_BYTES), flags, DropReason::PopFailed).is_ok() {
            return self.store16(12, ETH_IPV6.to_be());
        }
        self.pop_room6_by_change()
    }
    #[inline(always)]
    fn fix_l3(&mut self, old_be: u32, new_be: u32) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_l3_csum_replace(self.0, L3_CHECK, u64::from(old_be), u64::from(new_be), 4) })
    }
    #[inline(always)]
    fn fix_l4(&mut self, off: u16, c: L4Change) -> Result<(), DropReason> {
        let what = match c.what {
            Changed::Address => u64::from(BPF_F_PSEUDO_HDR) | 4,
            Changed::Port => 2,
        };
        let flags = what | if c.is_udp { u64::from(BPF_F_MARK_MANGLED_0) } else { 0 };
        let (old, new) = (u64::from(c.old_be), u64::from(c.new_be));
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_l4_csum_replace(self.0, u32::from(off), old, new, flags) })
    }
    #[inline(always)]
    fn store32(&mut self, off: u16, value_be: u32) -> Result<(), DropReason> {
        // SAFETY: a live context; the value lives across the call and is four bytes.
        done(unsafe { bpf_skb_store_bytes(self.0, u32::from(off), (&raw const value_be).cast(), 4, 0) })
    }
    #[inline(always)]
    fn store32_summed(&mut self, off: u16, value_be: u32) -> Result<(), DropReason> {
        let flags = u64::from(BPF_F_RECOMPUTE_CSUM);
        // SAFETY: a live context; the value lives across the call and is four bytes.
        done(unsafe { bpf_skb_store_bytes(self.0, u32::from(off), (&raw const value_be).cast(), 4, flags) })
    }
    #[inline(always)]
    fn store16(&mut self, off: u16, value_be: u16) -> Result<(), DropReason> {
        // SAFETY: a live context; the value lives across the call and is two bytes.
        done(unsafe { bpf_skb_store_bytes(self.0, u32::from(off), (&raw const value_be).cast(), 2, 0) })
    }
    #[inline(always)]
    fn next_hop(&mut self, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason> {
        self.next_hop_via(0, src_be, dst_be)
    }
    #[inline(always)]
    fn next_hop_via(&mut self, via_ifindex: u32, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason> {
        let f = cell()?;
        if !told::direct(via_ifindex, dst_be, f) && !told::recall(src_be, dst_be, f) {
            self.look_up(f, |f| {
                f.family = AF_INET;
                f.__bindgen_anon_3.ipv4_src = src_be;
                f.__bindgen_anon_4.ipv4_dst = dst_be;
            })?;
            told::remember(src_be, dst_be, f);
        }
        Ok(way(f))
    }
    #[inline(always)]
    fn tcp_socket(&mut self, at: &SocketTuple) -> TcpSocket {
        sock_tuple::tcp_socket(self.0, at)
    }
    #[inline(always)]
    fn has_sending_socket(&self) -> bool {
        sock_tuple::has_sending_socket(self.0)
    }
    #[inline(always)]
    fn relayed_ip_be(&self) -> u32 {
        sock_tuple::relayed_ip_be(self.0)
    }
    #[inline(always)]
    fn is_udp_connected(&mut self, at: &SocketTuple) -> bool {
        sock_tuple::is_udp_connected(self.0, at)
    }
    #[inline(always)]
    fn next_hop6(&mut self, src_be: Ip6, dst_be: Ip6) -> Result<NextHop, DropReason> {
        let f = cell()?;
        self.look_up(f, |f| {
            f.family = AF_INET6;
            f.__bindgen_anon_3.ipv6_src = src_be.words_be();
            f.__bindgen_anon_4.ipv6_dst = dst_be.words_be();
        })?;
        Ok(way(f))
    }
}

impl Skb {
    /// Asks the kernel; its answer takes the question's place.
    #[inline(always)]
    fn look_up(&mut self, f: &mut FibParams, ask: impl FnOnce(&mut FibParams)) -> Result<(), DropReason> {
        // SAFETY: ours alone.
        unsafe { tell::clear(f) };
        ask(f);
        f.ifindex = self.ifindex();
        // SAFETY: f lives across the call and has the size given.
        let r = unsafe { bpf_fib_lookup(self.0.cast(), f, size_of::<FibParams>() as i32, 0) };
        // A neighbour not yet resolved is found by redirect_neigh.
        // The kernel's size check counts headers that are removed before the packet leaves, so the device decides.
        match r == 0 || r == i64::from(BPF_FIB_LKUP_RET_NO_NEIGH) || r == i64::from(BPF_FIB_LKUP_RET_FRAG_NEEDED) {
            true => Ok(()),
            false => Err(DropReason::NoNextHop),
        }
    }
}

#[inline(always)]
pub fn done(code: i64) -> Result<(), DropReason> {
    if code != 0 { Err(DropReason::NatFailed) } else { Ok(()) }
}

impl Skb {
    #[inline(always)]
    pub fn adjust(&mut self, bytes: i32, flags: u64, or: DropReason) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        if unsafe { bpf_skb_adjust_room(self.0, bytes, BPF_ADJ_ROOM_MAC, flags) } != 0 {
            return Err(or);
        }
        Ok(())
    }
}

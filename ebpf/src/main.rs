//! The kernel object: entry points. One screen; everything else is in the library and `bpf`.
#![cfg_attr(target_arch = "bpf", no_std, no_main, feature(asm_experimental_arch))]

#[cfg(target_arch = "bpf")]
mod bpf;

#[cfg(target_arch = "bpf")]
mod entry {
    use crate::bpf::{
        failed,
        fib::TC_ACT_SHOT,
        log,
        maps::Maps,
        open, responses,
        skb::{Skb, TC_ACT_UNSPEC},
        sock, subprograms, xdp_md,
    };
    use aya_ebpf::{
        macros::{btf_tracepoint, cgroup_skb, cgroup_sock, cgroup_sock_addr, classifier, xdp},
        programs::{BtfTracePointContext, SkBuffContext, SockAddrContext, SockContext, TcContext, XdpContext},
    };
    use remuda_abi::{log::Hook, stage::Stage};
    use remuda_ebpf::{hook::Bytes, pipeline, stages, verdict::Verdict};

    #[classifier]
    #[inline(always)]
    pub fn endpoint(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        log::begin(p.0, Hook::Endpoint);
        let v = pipeline::endpoint(&mut p, &Maps);
        p.conclude(v)
    }
    #[xdp]
    #[inline(always)]
    pub fn uplink_xdp(c: XdpContext) -> u32 {
        xdp_md::uplink(&c)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_egress(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        log::begin(p.0, Hook::UplinkEgress);
        let v = pipeline::uplink_egress(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_ingress_l3(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = pipeline::uplink_ingress_l3(&mut p, &Maps);
        conclude_l3(&mut p, Hook::UplinkIngress, v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_egress_l3(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = pipeline::uplink_egress_l3(&mut p, &Maps);
        conclude_l3(&mut p, Hook::UplinkEgress, v)
    }
    #[classifier]
    #[inline(always)]
    pub fn wireguard_ingress(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = pipeline::wireguard::ingress(&mut p, &Maps);
        conclude_l3(&mut p, Hook::UplinkIngress, v)
    }
    #[classifier]
    #[inline(always)]
    pub fn wireguard_egress(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = pipeline::wireguard::egress(&mut p, &Maps);
        conclude_l3(&mut p, Hook::UplinkEgress, v)
    }
    /// The log reads Ethernet frames, so it skips a packet that passes without having been given a header.
    #[inline(always)]
    fn conclude_l3(p: &mut Skb, hook: Hook, v: Verdict) -> i32 {
        if matches!(v, Verdict::Next) {
            return TC_ACT_UNSPEC;
        }
        log::begin(p.0, hook);
        p.conclude(v)
    }

    macro_rules! define {
        ($($(#[$doc:meta])* $stage:ident = $index:literal, $program:ident, $constant:ident, $flags:tt;)*) => { $(
            #[classifier]
            #[inline(always)]
            pub fn $program(c: TcContext) -> i32 {
                let mut p = Skb::new(&c);
                begin_stage(&p, Stage::$stage);
                if const { subprograms::has(Stage::$stage) } {
                    return subprograms::run(&mut p, Stage::$stage);
                }
                let v = stages::$program(&mut p, &Maps);
                end_stage(&mut p, Stage::$stage, v)
            }
        )* };
    }
    remuda_abi::stage_table!(define);

    #[inline(always)]
    fn begin_stage(p: &Skb, stage: Stage) {
        match stage {
            Stage::UplinkIngress => log::begin(p.0, Hook::UplinkIngress),
            // The packet is sampled as it arrived, before it becomes its own response.
            Stage::Refuse | Stage::RefuseV6 => _ = p.drop(stages::refused_for(p)),
            _ => {}
        }
    }
    #[inline(always)]
    fn end_stage(p: &mut Skb, stage: Stage, v: Verdict) -> i32 {
        match (stage, v) {
            (Stage::Refuse | Stage::RefuseV6, Verdict::Drop(_)) => log::end_tc(p.0, TC_ACT_SHOT),
            // Only containers are answered here, so it need not pass the veth and its queue once more.
            (Stage::EndpointDns, Verdict::Answer) => p.conclude(Verdict::Endpoint { ifindex: p.ifindex() }),
            _ => p.conclude(v),
        }
    }

    #[classifier]
    #[inline(always)]
    pub fn log_tc(c: TcContext) -> i32 {
        log::write_tc(&c)
    }
    #[xdp]
    pub fn log_xdp(c: XdpContext) -> u32 {
        log::write_xdp(&c)
    }
    #[cgroup_sock_addr(connect4)]
    #[inline(always)]
    pub fn connect4(c: SockAddrContext) -> i32 {
        sock::connect(&c, sock::V4)
    }
    #[cgroup_sock_addr(connect6)]
    #[inline(always)]
    pub fn connect6(c: SockAddrContext) -> i32 {
        sock::connect(&c, sock::V6)
    }
    #[cgroup_sock_addr(sendmsg4)]
    #[inline(always)]
    pub fn sendmsg4(c: SockAddrContext) -> i32 {
        sock::sendmsg(&c, sock::V4)
    }
    #[cgroup_sock_addr(sendmsg6)]
    #[inline(always)]
    pub fn sendmsg6(c: SockAddrContext) -> i32 {
        sock::sendmsg(&c, sock::V6)
    }
    #[cgroup_sock_addr(recvmsg4)]
    #[inline(always)]
    pub fn recvmsg4(c: SockAddrContext) -> i32 {
        sock::recvmsg(&c, sock::V4)
    }
    #[cgroup_sock_addr(recvmsg6)]
    #[inline(always)]
    pub fn recvmsg6(c: SockAddrContext) -> i32 {
        sock::recvmsg(&c, sock::V6)
    }
    #[cgroup_sock_addr(getpeername4)]
    #[inline(always)]
    pub fn getpeername4(c: SockAddrContext) -> i32 {
        sock::getpeername(&c, sock::V4)
    }
    #[cgroup_sock_addr(getpeername6)]
    #[inline(always)]
    pub fn getpeername6(c: SockAddrContext) -> i32 {
        sock::getpeername(&c, sock::V6)
    }

    #[cgroup_sock(sock_release)]
    pub fn sock_release(c: SockContext) -> i32 {
        failed::given_up(&c);
        open::release(&c)
    }
    #[aya_ebpf::macros::sock_ops]
    pub fn sock_handshake(c: aya_ebpf::programs::SockOpsContext) -> u32 {
        crate::bpf::handshakes::follow(&c);
        1
    }
    #[aya_ebpf::macros::sock_ops]
    pub fn timing_accept(c: aya_ebpf::programs::SockOpsContext) -> u32 {
        responses::accepted(&c);
        1
    }
    #[cgroup_skb(ingress)]
    pub fn timing_ingress(c: SkBuffContext) -> i32 {
        responses::follow(&c, true);
        1
    }
    #[cgroup_skb(egress)]
    pub fn timing_egress(c: SkBuffContext) -> i32 {
        responses::follow(&c, false);
        1
    }
    #[btf_tracepoint(function = "tcp_receive_reset")]
    pub fn sock_reset(c: BtfTracePointContext) -> i32 {
        failed::reset(&c);
        0
    }

    /// Loops, so that the verifier refuses an object from which a panic can be reached.
    #[panic_handler]
    fn panic(_: &core::panic::PanicInfo) -> ! {
        loop {}
    }
    #[unsafe(link_section = "license")]
    #[unsafe(no_mangle)]
    static LICENSE: [u8; 13] = *b"Dual MIT/GPL\0";
}

#[cfg(not(target_arch = "bpf"))]
fn main() {}

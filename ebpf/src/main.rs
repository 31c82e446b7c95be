//! The kernel object: entry points. One screen; everything else is in the library and `bpf`.
#![cfg_attr(target_arch = "bpf", no_std, no_main, feature(asm_experimental_arch))]

#[cfg(target_arch = "bpf")]
mod bpf;

#[cfg(target_arch = "bpf")]
mod entry {
    use crate::bpf::{
        failed, log,
        maps::Maps,
        open,
        skb::{Skb, TC_ACT_UNSPEC},
        sock, xdp_md,
    };
    use aya_ebpf::{
        macros::{btf_tracepoint, cgroup_sock, cgroup_sock_addr, classifier, xdp},
        programs::{BtfTracePointContext, SockAddrContext, SockContext, TcContext, XdpContext},
    };
    use remuda_abi::log::Hook;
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
    pub fn uplink_ingress(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        log::begin(p.0, Hook::UplinkIngress);
        let v = pipeline::uplink_ingress(&mut p, &Maps);
        p.conclude(v)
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
    #[classifier]
    #[inline(always)]
    pub fn endpoint_rare(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::endpoint_rare(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_rare(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_rare(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_chance(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_chance(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_chance_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_chance_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_asked(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_asked(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_source(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_source(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn endpoint_dns(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        match stages::endpoint_dns(&mut p, &Maps) {
            // Only containers are answered here, so it need not pass the veth and its queue once more.
            Verdict::Answer => p.conclude(Verdict::Endpoint { ifindex: p.ifindex() }),
            v => p.conclude(v),
        }
    }
    #[classifier]
    #[inline(always)]
    pub fn endpoint_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::endpoint_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_ingress_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_ingress_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_egress_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_egress_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn tunnel_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::tunnel_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn handed_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::handed_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn handed_rare_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::handed_rare_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn endpoint_icmp(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::endpoint_icmp(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_icmp(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_icmp(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_egress_rare(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_egress_rare(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn refuse(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        // It is told as it came, before it becomes its own answer.
        let dropped = p.drop(stages::refused_for(&p));
        match stages::refuse(&mut p, &Maps) {
            Verdict::Drop(_) => log::end_tc(p.0, dropped),
            v => p.conclude(v),
        }
    }
    #[classifier]
    #[inline(always)]
    pub fn endpoint_rare_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::endpoint_rare_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_rare_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_rare_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn outside_rare_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::outside_rare_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn endpoint_icmp_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::endpoint_icmp_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn uplink_icmp_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::uplink_icmp_v6(&mut p, &Maps);
        p.conclude(v)
    }
    #[classifier]
    #[inline(always)]
    pub fn refuse_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let dropped = p.drop(stages::refused_for(&p));
        match stages::refuse_v6(&mut p, &Maps) {
            Verdict::Drop(_) => log::end_tc(p.0, dropped),
            v => p.conclude(v),
        }
    }
    #[classifier]
    #[inline(always)]
    pub fn policy_decide(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::policy_decide(&mut p, &Maps);
        crate::bpf::netpolicy::conclude(&mut p, v)
    }
    #[classifier]
    #[inline(always)]
    pub fn policy_decide_v6(c: TcContext) -> i32 {
        let mut p = Skb::new(&c);
        let v = stages::policy_decide_v6(&mut p, &Maps);
        crate::bpf::netpolicy::conclude(&mut p, v)
    }
    /// Defines a program for each stage that only runs the function of the same name in [`stages`].
    macro_rules! plain_stages {
        ($($name:ident),*) => { $(
            #[classifier]
            #[inline(always)]
            pub fn $name(c: TcContext) -> i32 {
                let mut p = Skb::new(&c);
                let v = stages::$name(&mut p, &Maps);
                p.conclude(v)
            }
        )* };
    }
    plain_stages!(uplink_guarded, uplink_guarded_v6, policy_check, policy_check_v6);
    plain_stages!(native_send, native_receive, native_send_v6, native_receive_v6, send_over_v6, receive_over_v6);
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
    pub fn connect4(c: SockAddrContext) -> i32 {
        sock::connect(&c, sock::V4)
    }
    #[cgroup_sock_addr(connect6)]
    pub fn connect6(c: SockAddrContext) -> i32 {
        sock::connect(&c, sock::V6)
    }
    #[cgroup_sock_addr(sendmsg4)]
    pub fn sendmsg4(c: SockAddrContext) -> i32 {
        sock::sendmsg(&c, sock::V4)
    }
    #[cgroup_sock_addr(sendmsg6)]
    pub fn sendmsg6(c: SockAddrContext) -> i32 {
        sock::sendmsg(&c, sock::V6)
    }
    #[cgroup_sock_addr(recvmsg4)]
    pub fn recvmsg4(c: SockAddrContext) -> i32 {
        sock::recvmsg(&c, sock::V4)
    }
    #[cgroup_sock_addr(recvmsg6)]
    pub fn recvmsg6(c: SockAddrContext) -> i32 {
        sock::recvmsg(&c, sock::V6)
    }
    #[cgroup_sock_addr(getpeername4)]
    pub fn getpeername4(c: SockAddrContext) -> i32 {
        sock::getpeername(&c, sock::V4)
    }
    #[cgroup_sock_addr(getpeername6)]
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

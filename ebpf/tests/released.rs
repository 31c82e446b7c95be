//! Implementations of `Hook` and `Width` with only the items that release e108c77f required.

use remuda_abi::{addr::Ip6, counter::DropReason, frontend::Backend, host::Host};
use remuda_ebpf::hook::{Bytes, Hook, L4Change, NextHop, SocketTuple};
use remuda_ebpf::ipv6::V6;
use remuda_ebpf::width::{Ip, Messages, Stages, V4, Width};

/// Defines methods that only have to compile.
macro_rules! stubs {
    ($(fn $name:ident $(<$hook:ident>)? ($($parameters:tt)*) $(-> $result:ty)?;)*) => {
        $(fn $name $(<$hook: Hook>)? ($($parameters)*) $(-> $result)? { unreachable!() })*
    };
}

struct OldHook;

// SAFETY: no method returns.
unsafe impl Bytes for OldHook {
    stubs! {
        fn data(&self) -> *mut u8;
        fn data_end(&self) -> *mut u8;
        fn len(&self) -> u32;
        fn ifindex(&self) -> u32;
    }
}

impl Hook for OldHook {
    stubs! {
        fn is_gso(&self) -> bool;
        fn is_tagged(&self) -> bool;
        fn has_vlan_id(&self) -> bool;
        fn mark(&self) -> u32;
        fn set_mark(&mut self, _: u32);
        fn note(&self) -> u32;
        fn set_note(&mut self, _: u32);
        fn target(&self) -> u32;
        fn set_target(&mut self, _: u32);
        fn pull(&mut self, _: u32);
        fn ethernet_room(&mut self) -> Result<(), DropReason>;
        fn push_room(&mut self) -> Result<(), DropReason>;
        fn pop_room(&mut self) -> Result<(), DropReason>;
        fn pop_room6(&mut self) -> Result<(), DropReason>;
        fn cut(&mut self, _: u32) -> Result<(), DropReason>;
        fn resize(&mut self, _: u32) -> Result<(), DropReason>;
        fn copy(&self, _: u16, _: u32, _: &mut [u64; 8]) -> Result<(), DropReason>;
        fn icmp_room(&mut self, _: u16) -> Result<(), DropReason>;
        fn fix_l3(&mut self, _: u32, _: u32) -> Result<(), DropReason>;
        fn fix_l4(&mut self, _: u16, _: L4Change) -> Result<(), DropReason>;
        fn store32(&mut self, _: u16, _: u32) -> Result<(), DropReason>;
        fn store32_summed(&mut self, _: u16, _: u32) -> Result<(), DropReason>;
        fn store16(&mut self, _: u16, _: u16) -> Result<(), DropReason>;
        fn next_hop(&mut self, _: u32, _: u32) -> Result<NextHop, DropReason>;
        fn next_hop6(&mut self, _: Ip6, _: Ip6) -> Result<NextHop, DropReason>;
    }
}

#[derive(Clone, Copy)]
struct OldWidth<W>(W);

impl<W: Width> Width for OldWidth<W> {
    type Addr = W::Addr;
    type Header = W::Header;
    const NONE: W::Addr = W::NONE;
    const ETHER_TYPE: u16 = W::ETHER_TYPE;
    const ICMP: u8 = W::ICMP;
    const MESSAGES: Messages = W::MESSAGES;
    const STAGES: Stages = W::STAGES;
    const HEADER_BYTES: u16 = W::HEADER_BYTES;
    const SRC_AT: u16 = W::SRC_AT;
    const DST_AT: u16 = W::DST_AT;

    fn socket_tuple(client_be: W::Addr, backend_be: W::Addr, ports_be: u32, netns_id: u32) -> SocketTuple {
        W::socket_tuple(client_be, backend_be, ports_be, netns_id)
    }

    stubs! {
        fn read<H>(_: &mut H, _: u16) -> Result<Ip<Self>, DropReason>;
        fn quoted<H>(_: &mut H, _: u16) -> Result<Ip<Self>, DropReason>;
        fn fold(_: W::Addr) -> u32;
        fn last_word(_: W::Addr) -> u32;
        fn is_martian(_: W::Addr) -> bool;
        fn inside(_: &Host, _: W::Addr) -> Option<u32>;
        fn of_overlay(_: &Host, _: u32) -> W::Addr;
        fn of_host(_: &Host) -> W::Addr;
        fn of_backend(_: &Host, _: &Backend) -> Result<W::Addr, DropReason>;
        fn readdress<H>(_: &mut H, _: u16, _: u16, _: bool, _: W::Addr, _: W::Addr) -> Result<(), DropReason>;
        fn set_addresses<H>(_: &mut H, _: u16, _: W::Addr, _: W::Addr) -> Result<(u16, u16), DropReason>;
        fn update(_: u16, _: W::Addr, _: W::Addr) -> u16;
        fn pseudo(_: &Ip<Self>, _: u8, _: u16) -> u64;
        fn answer<H>(_: &mut H, _: &Ip<Self>, _: u16, _: u8, _: u16) -> Result<(), DropReason>;
        fn next_hop<H>(_: &mut H, _: W::Addr, _: W::Addr) -> Result<NextHop, DropReason>;
        fn pop_room<H>(_: &mut H) -> Result<(), DropReason>;
    }
}

#[test]
fn an_old_hook_drops_the_packets_that_need_a_newer_method() {
    let pushed = [OldHook.push_room6(), OldHook.widen_outer(), OldHook.send_copy(true)];
    assert_eq!(pushed, [Err(DropReason::PushFailed); 3]);
    assert_eq!([OldHook.narrow_outer(&[0; 5]), OldHook.remove_payload(8)], [Err(DropReason::PopFailed); 2]);
}

#[test]
fn an_old_width_finds_the_same_frontends() {
    let (ip4_be, ip6_be) = (0x0102_0304, Ip6::of_words_be([1, 2, 3, 4]));
    assert_eq!(OldWidth::<V4>::frontend_address(ip4_be), V4::frontend_address(ip4_be));
    assert_eq!(OldWidth::<V6>::frontend_address(ip6_be), V6::frontend_address(ip6_be));
}

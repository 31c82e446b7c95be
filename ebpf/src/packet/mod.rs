//! The only door from an offset to a reference, and the headers behind it. Same code on the host and
//! in the kernel.

pub mod hook;
pub mod ipv6;
pub mod nat;
pub(crate) mod options;
pub mod parse;
pub(crate) mod sum;
pub mod verdict;
pub mod width;

use crate::packet::hook::Bytes;
use remuda_abi::{addr, counter::DropReason};

/// # Safety
/// Alignment 1, no padding, every bit pattern valid.
pub unsafe trait Wire: Copy {}

/// Checked views of a packet's bytes. Blanket implementation; nobody overrides it.
pub trait Packet: Bytes {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn at<T: Wire>(&self, off: u16) -> Result<&T, DropReason> {
        // SAFETY: in bounds (checked), any bits valid and alignment 1 (Wire); borrowed from self.
        window::<T, _>(self, off).map(|p| unsafe { &*p })
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn at_mut<T: Wire>(&mut self, off: u16) -> Result<&mut T, DropReason> {
        // SAFETY: as above, and self is borrowed mutably.
        window::<T, _>(self, off).map(|p| unsafe { &mut *p })
    }
}
impl<H: Bytes + ?Sized> Packet for H {}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn window<T: Wire, H: Bytes + ?Sized>(h: &H, off: u16) -> Result<*mut T, DropReason> {
    const { assert!(align_of::<T>() == 1) };
    let start = h.data().wrapping_add(off as usize);
    // VERIFIER: only a comparison of pointers is understood; a comparison of lengths is not.
    if start.wrapping_add(size_of::<T>()) > h.data_end() {
        return Err(DropReason::Truncated);
    }
    Ok(start.cast())
}

/// One load or store of the full width at any address. The only place that knows how BPF must be told.
mod mem {
    macro_rules! width {
        ($ld:ident, $st:ident, $t:ty) => {
            #[cfg_attr(target_arch = "bpf", inline(always))]
            pub(super) fn $ld(p: *const u8) -> $t {
                // SAFETY: p comes from a Wire reference of this size. For BPF the alignment is claimed, as C
                // programs do: read_unaligned would become byte loads, and the verifier accepts any address.
                #[cfg(target_arch = "bpf")]
                return unsafe { *p.cast::<$t>() };
                // SAFETY: as above, without the claim.
                #[cfg(not(target_arch = "bpf"))]
                return unsafe { p.cast::<$t>().read_unaligned() };
            }
            #[cfg_attr(target_arch = "bpf", inline(always))]
            pub(super) fn $st(p: *mut u8, v: $t) {
                // SAFETY: as for the load.
                #[cfg(target_arch = "bpf")]
                unsafe {
                    *p.cast::<$t>() = v
                }
                // SAFETY: as for the load.
                #[cfg(not(target_arch = "bpf"))]
                unsafe {
                    p.cast::<$t>().write_unaligned(v)
                }
            }
        };
    }
    width!(ld16, st16, u16);
    width!(ld32, st32, u32);
    width!(ld64, st64, u64);
}
use mem::{ld16, ld32, ld64, st16, st32, st64};

macro_rules! wire {
    ($($t:ty = $size:literal),* $(,)?) => { $(
        // SAFETY: repr(C) over byte arrays only; alignment checked in `window`, size here.
        unsafe impl $crate::packet::Wire for $t {}
        const _: () = assert!(size_of::<$t>() == $size && align_of::<$t>() == 1);
    )* };
}
pub(crate) use wire;

/// Two bytes in network order.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Be16([u8; 2]);
impl Be16 {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn get(&self) -> u16 {
        u16::from_be(self.raw())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set(&mut self, v: u16) {
        self.set_raw(v.to_be())
    }
    /// As it lies in memory: `_be` values.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn raw(&self) -> u16 {
        ld16(self.0.as_ptr())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set_raw(&mut self, v_be: u16) {
        st16(self.0.as_mut_ptr(), v_be)
    }
}

/// Four bytes in network order.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Be32([u8; 4]);
impl Be32 {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn get(&self) -> u32 {
        u32::from_be(self.raw())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set(&mut self, v: u32) {
        self.set_raw(v.to_be())
    }
    /// As it lies in memory: `_be` values.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn raw(&self) -> u32 {
        ld32(self.0.as_ptr())
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set_raw(&mut self, v_be: u32) {
        st32(self.0.as_mut_ptr(), v_be)
    }
}

/// A MAC as it lies in the packet; [`addr::Mac`] is how it travels.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct WireMac {
    hi: [u8; 4],
    lo: [u8; 2],
}
impl WireMac {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn get(&self) -> addr::Mac {
        addr::Mac { hi: ld32(self.hi.as_ptr()), lo: ld16(self.lo.as_ptr()), pad: 0 }
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set(&mut self, mac: addr::Mac) {
        st32(self.hi.as_mut_ptr(), mac.hi);
        st16(self.lo.as_mut_ptr(), mac.lo);
    }
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct Eth {
    pub dst: WireMac,
    pub src: WireMac,
    pub kind: Be16,
}
pub const ETH_BYTES: u16 = 14;
pub const ETH_IPV4: u16 = 0x0800;
pub const ETH_ARP: u16 = 0x0806;
pub const ETH_IPV6: u16 = 0x86dd;

/// IPv4, RFC 791, 3.1, without options.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Ipv4 {
    pub version_ihl: u8,
    pub tos: u8,
    pub len: Be16,
    pub id: Be16,
    pub frag: Be16,
    pub ttl: u8,
    pub proto: u8,
    pub check: Be16,
    pub src: Be32,
    pub dst: Be32,
}
impl Ipv4 {
    /// Writes the whole header with five stores.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(crate) fn set_words(&mut self, words_be: [u32; 5]) {
        let start = core::ptr::from_mut(self).cast::<u8>();
        for (nth, word_be) in words_be.into_iter().enumerate() {
            st32(start.wrapping_add(4 * nth), word_be);
        }
    }
}
/// An IPv6 address as it lies in the packet; [`addr::Ip6`] is how it travels.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct WireIp6 {
    high: [u8; 8],
    low: [u8; 8],
}
impl WireIp6 {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn get(&self) -> addr::Ip6 {
        addr::Ip6 { high: ld64(self.high.as_ptr()), low: ld64(self.low.as_ptr()) }
    }
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set(&mut self, ip: addr::Ip6) {
        st64(self.high.as_mut_ptr(), ip.high);
        st64(self.low.as_mut_ptr(), ip.low);
    }
}
/// IPv6, RFC 8200, 3.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Ipv6 {
    pub version_class_flow: Be32,
    /// Of what follows this header.
    pub len: Be16,
    pub next: u8,
    pub hops: u8,
    pub src: WireIp6,
    pub dst: WireIp6,
}
/// The beginning of an IPv6 extension header, RFC 8200, 4: all have eight bytes.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Extension {
    pub next: u8,
    /// Further units of eight bytes; reserved in a fragment header.
    pub eights: u8,
    /// Of a routing header its type; of a fragment header a part of `fragment`.
    pub kind: u8,
    pub low: u8,
    /// Of a fragment header the identification.
    pub rest: Be32,
}
impl Extension {
    /// Of a fragment header: offset (13 bits), two reserved, "more".
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn fragment(&self) -> u16 {
        u16::from(self.kind) << 8 | u16::from(self.low)
    }
}
/// What all ICMP messages begin with.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Icmp {
    pub kind: u8,
    pub code: u8,
    pub check: Be16,
}
/// A neighbour solicitation or advertisement with one MAC option, RFC 4861, 4.3, in its frame.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Neighbour {
    pub eth: Eth,
    pub ip: Ipv6,
    pub icmp: Icmp,
    pub flags: Be32,
    pub target: WireIp6,
    pub option: u8,
    pub eights: u8,
    pub mac: WireMac,
}
/// The message without Ethernet and IP header.
pub const NEIGHBOUR_BYTES: u16 = 32;
/// An option that is not one byte long, RFC 791, 3.1.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct IpOption {
    pub kind: u8,
    /// Of the option, these two included.
    pub bytes: u8,
}
/// Source and destination port, where TCP and UDP agree.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Ports {
    pub both: Be32,
    /// Present in both (sequence number; length and checksum), so a view proves eight bytes.
    pub rest: [u8; 4],
}
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Udp {
    pub src: Be16,
    pub dst: Be16,
    pub len: Be16,
    pub check: Be16,
}
/// TCP without options, RFC 9293, 3.1.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Tcp {
    pub src: Be16,
    pub dst: Be16,
    pub seq: Be32,
    pub ack: Be32,
    pub data_offset: u8,
    pub flags: u8,
    pub window: Be16,
    pub check: Be16,
    pub urgent: Be16,
}
pub const TCP_BYTES: u16 = size_of::<Tcp>() as u16;
pub const TCP_FIN: u8 = 0x01;
pub const TCP_SYN: u8 = 0x02;
pub const TCP_RST: u8 = 0x04;
pub const TCP_ACK: u8 = 0x10;
/// RFC 792 and RFC 4443, 2.1.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct IcmpHeader {
    pub kind: u8,
    pub code: u8,
    pub check: Be16,
    /// Of "too big" the MTU: RFC 1191, 4, in the second half; RFC 4443, 3.2.
    pub rest: Be32,
}
pub const ICMP_BYTES: u16 = size_of::<IcmpHeader>() as u16;
/// RFC 7348, 5.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Vxlan {
    pub flags: Be32,
    pub vni: Be32,
}
/// ARP for IPv4 over Ethernet, RFC 826.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Arp {
    pub hardware: Be16,
    pub protocol: Be16,
    pub sizes: Be16,
    pub operation: Be16,
    pub sender_mac: WireMac,
    pub sender_ip: Be32,
    pub target_mac: WireMac,
    pub target_ip: Be32,
}
/// Eight bytes and nothing more.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Raw64([u8; 8]);
impl Raw64 {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn set_raw(&mut self, v: u64) {
        st64(self.0.as_mut_ptr(), v)
    }
}
/// A plain packet's beginning, up to what TCP and UDP have in common: one check proves all of it.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Start {
    pub eth: Eth,
    pub ip: Ipv4,
    pub ports: Ports,
}
/// Everything in front of the inner IP header of a tunnel packet.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Head {
    pub eth: Eth,
    pub ip: Ipv4,
    pub udp: Udp,
    pub vxlan: Vxlan,
    pub inner: Eth,
}
/// The same with the two bytes of the inner header that have its traffic class, so that one check proves both.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Encapsulated {
    pub(crate) head: Head,
    pub(crate) inner_start: Be16,
}
wire!(
    u8 = 1,
    Encapsulated = 66,
    Be16 = 2,
    Be32 = 4,
    Eth = 14,
    Ipv4 = 20,
    Start = 42,
    IpOption = 2,
    Ports = 8,
    Udp = 8,
    IcmpHeader = 8,
    Vxlan = 8,
    Tcp = 20,
    Arp = 28,
    Head = 64,
    Ipv6 = 40,
    Extension = 8,
    Icmp = 4,
    Neighbour = 86,
    Raw64 = 8
);

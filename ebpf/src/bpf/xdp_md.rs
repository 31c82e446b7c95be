//! [`Express`] for XDP: the driver's frame.

use crate::bpf::{log, maps::Maps, tell};
use aya_ebpf::{
    EbpfContext as _,
    bindings::{bpf_fib_lookup as FibParams, xdp_action, xdp_md},
    helpers::generated::{bpf_fib_lookup, bpf_redirect, bpf_xdp_adjust_head, bpf_xdp_load_bytes},
    programs::XdpContext,
};
use remuda_abi::{addr::Mac, counter::DropReason, next_hop::NextHop, tunnel::TUNNEL_BYTES};
use remuda_ebpf::{
    hook::Bytes,
    pipeline,
    tables::Tables,
    xdp::{Express, Fate},
};

const AF_INET: u8 = 2;

#[inline(always)]
pub fn uplink(c: &XdpContext) -> u32 {
    match pipeline::uplink_xdp(&mut Md(c.as_ptr().cast()), &Maps) {
        Fate::Pass => xdp_action::XDP_PASS,
        Fate::Transmit => log::end_xdp(c, xdp_action::XDP_TX),
        // SAFETY: a helper without pointers.
        Fate::Redirect { ifindex } => log::end_xdp(c, unsafe { bpf_redirect(ifindex, 0) as u32 }),
        Fate::Blocked => {
            sample(&Md(c.as_ptr().cast()), DropReason::Blocked);
            log::end_xdp(c, xdp_action::XDP_DROP)
        }
    }
}

#[inline(always)]
fn sample(p: &Md, reason: DropReason) {
    if !tell::has_enough(reason, Maps.cached_tick()) {
        // SAFETY: a live context, and room for so many bytes.
        let load = |to: *mut u8, bytes| unsafe { bpf_xdp_load_bytes(p.0, 0, to.cast(), bytes) == 0 };
        tell::drop(reason, 0, p.ifindex(), p.len(), load);
    }
}

struct Md(*mut xdp_md);

// SAFETY: data..data_end is what the verifier checks accesses against.
unsafe impl Bytes for Md {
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
        (self.data_end() as usize).wrapping_sub(self.data() as usize) as u32
    }
    #[inline(always)]
    fn ifindex(&self) -> u32 {
        // SAFETY: as in data().
        unsafe { (*self.0).ingress_ifindex }
    }
}
impl Express for Md {
    #[inline(always)]
    fn grow(&mut self) -> bool {
        // SAFETY: a live context; no pointers besides.
        unsafe { bpf_xdp_adjust_head(self.0, -i32::from(TUNNEL_BYTES)) == 0 }
    }
    #[inline(always)]
    fn way(&mut self, src_be: u32, dst_be: u32) -> Option<NextHop> {
        // SAFETY: all-zero is valid for this plain C struct.
        let mut f: FibParams = unsafe { core::mem::zeroed() };
        f.family = AF_INET;
        f.ifindex = self.ifindex();
        f.__bindgen_anon_3.ipv4_src = src_be;
        f.__bindgen_anon_4.ipv4_dst = dst_be;
        // SAFETY: f lives across the call and has the size given.
        let r = unsafe { bpf_fib_lookup(self.0.cast(), &raw mut f, size_of::<FibParams>() as i32, 0) };
        // A neighbour that is not resolved yet is tc's to find.
        (r == 0).then_some(NextHop {
            ifindex: f.ifindex,
            dst: Mac::new(f.dmac),
            src: Mac::new(f.smac),
            ..NextHop::default()
        })
    }
}

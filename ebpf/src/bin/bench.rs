//! The benches' kernel side; no part of the product (`xtask/src/bench/lb.rs` and `dns/program.rs` say how it is used).
//!
//! An XDP test run hands the program the packet as it left it, so one that grows the packet cannot be repeated. `again`
//! makes the packet what it was, as any of the flows', and tail-calls the program under test; `bounce` in that place is
//! the calibration, and `bare` the yardstick: the least a balancer without a flow table can do, line by line the prototype
//! of which ANCHORS.md gives the cost. So `again` does the same work for both, the helper's call that takes off what was grown included.
//! `ask_again` and `unanswered` are the same for queries, which become their answers; `turn_around` is the least that a
//! name server can do. `next_flow` gives a segment the ports of one of many flows, for `tests/tests/packets/netpolicy/cost.rs`.
#![cfg_attr(target_arch = "bpf", no_std, no_main)]

#[cfg(target_arch = "bpf")]
mod entry {
    use aya_ebpf::{
        EbpfContext as _,
        bindings::{BPF_F_MMAPABLE, TC_ACT_OK, TC_ACT_SHOT, xdp_action, xdp_md},
        btf_maps::{Array, HashMap, LruHashMap, PerCpuArray, ProgramArray},
        helpers::generated::{bpf_get_prandom_u32, bpf_redirect_peer, bpf_skb_change_tail, bpf_xdp_adjust_head},
        macros::{btf_map, classifier, xdp},
        programs::{TcContext, XdpContext},
    };

    /// Eight words of a frame.
    const FRAME_BYTES: usize = 64;
    /// Where source address and source port are in it.
    const SOURCE_AT: usize = 26;
    const PORT_AT: usize = 34;

    /// As the bench lays it out.
    #[repr(C)]
    #[derive(Clone, Copy)]
    pub struct Bench {
        frame: [u64; FRAME_BYTES / 8],
        /// Of how many flows one is taken at random.
        flows: u32,
        pad: u32,
    }

    #[btf_map]
    static BENCH: Array<Bench, 1> = Array::new();
    /// 0 -> the program under test.
    #[btf_map]
    static PROGRAM: ProgramArray<1> = ProgramArray::new();

    #[xdp]
    pub fn again(c: XdpContext) -> u32 {
        let Some(bench) = BENCH.get_ptr_mut(0) else { return xdp_action::XDP_ABORTED };
        let md: *mut xdp_md = c.as_ptr().cast();
        let grown = c.data_end().wrapping_sub(c.data()).wrapping_sub(FRAME_BYTES);
        // SAFETY: a live context; no pointers besides.
        if unsafe { bpf_xdp_adjust_head(md, grown as i32) } != 0 {
            return xdp_action::XDP_ABORTED;
        }
        let start = c.data();
        if start + FRAME_BYTES > c.data_end() {
            return xdp_action::XDP_ABORTED;
        }
        // SAFETY: the map's one value, and FRAME_BYTES of the packet, just checked. BPF loads and stores at any address.
        unsafe {
            let flow = (bpf_get_prandom_u32() as u32).checked_rem((*bench).flows).unwrap_or(0);
            let mut word = 0;
            while word < FRAME_BYTES / 8 {
                *(start as *mut u64).add(word) = *(&raw const (*bench).frame).cast::<u64>().add(word);
                word += 1;
            }
            // 16 ports of each client: the high bits are the address's.
            *((start + SOURCE_AT) as *mut u32) = (*((start + SOURCE_AT) as *mut u32)).wrapping_add((flow >> 4).to_be());
            *((start + PORT_AT) as *mut u16) = (10_000 + (flow & 15) as u16).to_be();
            PROGRAM.tail_call(&c, 0);
        }
        xdp_action::XDP_ABORTED
    }

    #[xdp]
    pub fn bounce(_: XdpContext) -> u32 {
        xdp_action::XDP_TX
    }

    /// A whole frame.
    const QUERY_BYTES: usize = 68;
    const QUERIES_LEN: u32 = 900;
    #[btf_map]
    static QUERIES: Array<[u32; QUERY_BYTES / 4], { QUERIES_LEN as usize }> = Array::new();
    /// 0 -> the program under test.
    #[btf_map]
    static ASKED: ProgramArray<1> = ProgramArray::new();

    #[classifier]
    pub fn ask_again(c: TcContext) -> i32 {
        // SAFETY: no arguments.
        let Some(query) = QUERIES.get(unsafe { bpf_get_prandom_u32() } % QUERIES_LEN) else { return TC_ACT_SHOT };
        // SAFETY: a live context; no pointers besides.
        if unsafe { bpf_skb_change_tail(c.skb.skb, QUERY_BYTES as u32, 0) } == 0 && c.store(0, query, 0).is_ok() {
            // SAFETY: nothing here needs to be dropped.
            unsafe { ASKED.tail_call(&c, 0) };
        }
        TC_ACT_SHOT
    }

    #[classifier]
    pub fn unanswered(_: TcContext) -> i32 {
        TC_ACT_OK
    }

    /// The flows of `next_flow`. Flow `n` has client port `n % client_ports` and server port `n / client_ports`, each
    /// above its first.
    #[repr(C)]
    pub struct Flows {
        count: u32,
        client_ports: u32,
        first_client_port: u32,
        first_server_port: u32,
        /// 0 takes the flows in order.
        is_random: u32,
        next: u32,
    }

    #[btf_map]
    static FLOWS: Array<Flows, 1> = Array::new();

    #[classifier]
    pub fn next_flow(c: TcContext) -> i32 {
        let Some(flows) = FLOWS.get_ptr_mut(0) else { return TC_ACT_SHOT };
        let d = c.data();
        if d + PORT_AT + 4 > c.data_end() {
            return TC_ACT_SHOT;
        }
        // SAFETY: the map's one value, and the bytes just checked. BPF loads and stores at any address.
        unsafe {
            let flows = &mut *flows;
            let nth = if flows.is_random == 0 { flows.next } else { bpf_get_prandom_u32() };
            flows.next = nth.wrapping_add(1);
            let nth = nth.checked_rem(flows.count).unwrap_or(0);
            let client = flows.first_client_port + nth.checked_rem(flows.client_ports).unwrap_or(0);
            let server = flows.first_server_port + nth.checked_div(flows.client_ports).unwrap_or(0);
            *((d + PORT_AT) as *mut u32) = (client << 16 | server).to_be();
            ASKED.tail_call(&c, 0);
        }
        TC_ACT_SHOT
    }

    /// Has the key and value of map POLICY_FLOWS4. The loader sets its size.
    #[btf_map]
    static BARE_FLOWS: LruHashMap<[u32; 4], [u32; 3], 1> = LruHashMap::new();

    /// The least that tracking a new connection takes: one insertion.
    #[classifier]
    pub fn insert_flow(c: TcContext) -> i32 {
        let d = c.data();
        if d + PORT_AT + 4 > c.data_end() {
            return TC_ACT_SHOT;
        }
        // SAFETY: inside the bytes just checked; BPF loads at any address.
        let [src, dst, ports] = unsafe { *((d + SOURCE_AT) as *const [u32; 3]) };
        if BARE_FLOWS.insert([src, dst, ports, 6], [0; 3], 0).is_ok() { TC_ACT_OK } else { TC_ACT_SHOT }
    }

    /// Has the size of map POLICY_CACHE4.
    #[btf_map]
    static BARE_SETS: Array<[u64; 8], 65_536, { BPF_F_MMAPABLE as usize }> = Array::new();

    /// The least that a look-up in the cache takes: the flow's hash selects a line, and the result depends on it.
    #[classifier]
    pub fn read_set(c: TcContext) -> i32 {
        let d = c.data();
        if d + PORT_AT + 4 > c.data_end() {
            return TC_ACT_SHOT;
        }
        // SAFETY: as in `insert_flow`.
        let [src, dst, ports] = unsafe { *((d + SOURCE_AT) as *const [u32; 3]) };
        let (Some([word, ..]), Some(flows)) = (BARE_SETS.get(mix(src, dst, ports) >> 16), FLOWS.get_ptr_mut(0)) else {
            return TC_ACT_SHOT;
        };
        // The word is 0. The next packet waits for it, as it would wait for a verdict.
        // SAFETY: the map's one value.
        unsafe { (*flows).first_client_port += *word as u32 };
        TC_ACT_OK
    }

    /// Where `turn_around` listens; the peers on its interface have other ports.
    const TURN_PORT: u16 = 5304;

    /// A query goes back as its own answer. It came by a veth, so nobody checks its checksum.
    #[classifier]
    pub fn turn_around(c: TcContext) -> i32 {
        let d = c.data();
        if d + 54 > c.data_end() {
            return TC_ACT_OK;
        }
        // SAFETY: inside the 54 bytes just checked; BPF loads and stores at any address. A live context.
        unsafe {
            let is_udp = *((d + 12) as *const u16) == 0x0008 && *((d + 23) as *const u8) == 17;
            if !is_udp || *((d + 36) as *const u16) != TURN_PORT.to_be() {
                return TC_ACT_OK;
            }
            // MACs, addresses, ports.
            for (one, other) in [(0, 6), (2, 8), (4, 10), (26, 30), (28, 32), (34, 36)] {
                core::ptr::swap((d + one) as *mut u16, (d + other) as *mut u16);
            }
            // A response, which claims five records.
            *((d + 44) as *mut u8) |= 0x80;
            *((d + 49) as *mut u8) = 5;
            bpf_redirect_peer((*c.skb.skb).ifindex, 0) as i32
        }
    }

    /// The prototype's tables: frontend -> where its ring begins; ring; backends; packets and bytes of each.
    #[btf_map]
    static BARE_FRONTENDS: HashMap<[u32; 2], [u32; 2], 65536> = HashMap::new();
    #[btf_map]
    static BARE_RING: Array<u32, 65537> = Array::new();
    #[btf_map]
    static BARE_BACKENDS: Array<[u32; 3], 4096> = Array::new();
    #[btf_map]
    static BARE_COUNTS: PerCpuArray<[u64; 2], 4096> = PerCpuArray::new();

    #[xdp]
    pub fn bare(c: XdpContext) -> u32 {
        push(&c).unwrap_or(xdp_action::XDP_PASS)
    }

    /// Beginning of an unchecked view of `BYTES` at the frame's start.
    #[inline(always)]
    fn view<const BYTES: usize>(c: &XdpContext) -> Option<usize> {
        (c.data() + BYTES <= c.data_end()).then_some(c.data())
    }

    #[inline(always)]
    fn push(c: &XdpContext) -> Option<u32> {
        let d = view::<54>(c)?;
        // SAFETY (all): inside the view; BPF loads and stores at any address.
        let (kind, ihl, frag, len, proto, src, dst, ports) = unsafe {
            (
                *((d + 12) as *const u16),
                *((d + 14) as *const u8),
                *((d + 20) as *const u16),
                u16::from_be(*((d + 16) as *const u16)),
                *((d + 23) as *const u8),
                *((d + 26) as *const u32),
                *((d + 30) as *const u32),
                *((d + 34) as *const u32),
            )
        };
        if kind != 0x0008 || ihl & 15 != 5 || frag & 0xff3f != 0 {
            return None;
        }
        // SAFETY: copied at once.
        let [ring, _] = *unsafe { BARE_FRONTENDS.get([dst, ports >> 16 | u32::from(proto) << 16]) }?;
        let hash = mix(src, dst, ports);
        let id = *BARE_RING.get(ring + ((u64::from(hash) * 65_537) >> 32) as u32)?;
        let [node, mac_hi, mac_lo] = *BARE_BACKENDS.get(id)?;
        if let Some(count) = BARE_COUNTS.get_ptr_mut(id) {
            // SAFETY: this CPU's cell.
            unsafe {
                (*count)[0] += 1;
                (*count)[1] += u64::from(len);
            }
        }
        // SAFETY: as above.
        let macs = unsafe {
            (*(d as *const u32), *((d + 4) as *const u16), *((d + 6) as *const u32), *((d + 10) as *const u16))
        };
        // SAFETY: a live context; no pointers besides.
        if unsafe { bpf_xdp_adjust_head(c.as_ptr().cast(), -50) } != 0 {
            return Some(xdp_action::XDP_DROP);
        }
        write(c, macs, hash, len, [node, mac_hi, mac_lo])?;
        Some(xdp_action::XDP_TX)
    }

    /// The outer headers; the frame goes back to where it came from.
    #[inline(always)]
    fn write(c: &XdpContext, macs: (u32, u16, u32, u16), hash: u32, len: u16, backend: [u32; 3]) -> Option<()> {
        let [node, mac_hi, mac_lo] = backend;
        let d = view::<64>(c)?;
        let word = |at: usize, value: u32| {
            // SAFETY: inside the view of 64 bytes.
            unsafe { *((d + at) as *mut u32) = value }
        };
        let half = |at: usize, value: u16| {
            // SAFETY: inside the view of 64 bytes.
            unsafe { *((d + at) as *mut u16) = value }
        };
        word(0, macs.2);
        half(4, macs.3);
        word(6, macs.0);
        half(10, macs.1);
        half(12, 0x0008);
        let own = 0x0132_a8c0;
        let first = (0x4500_0000 | u32::from(len.wrapping_add(50))).to_be();
        word(14, first);
        word(18, 0x4000u32.to_be());
        word(26, own);
        word(30, node);
        word(22, 0x4011_0000u32.to_be());
        half(24, remuda_abi::checksum::ipv4_header([first, 0x4000u32.to_be(), 0x4011_0000u32.to_be(), own, node]));
        half(34, (49_152 | (hash & 0x3fff) as u16).to_be());
        half(36, 4789u16.to_be());
        half(38, len.wrapping_add(30).to_be());
        half(40, 0);
        word(42, 0x0800_0000u32.to_be());
        word(46, (42u32 << 8).to_be());
        word(50, mac_hi);
        half(54, mac_lo as u16);
        word(56, 0);
        half(60, 0);
        half(62, 0x0008);
        Some(())
    }

    #[inline(always)]
    fn mix(a: u32, b: u32, c: u32) -> u32 {
        let mut h = u64::from(a ^ 0x9e37_79b9).wrapping_mul(0x85eb_ca6b);
        h ^= h >> 29;
        h = h.wrapping_add(u64::from(b)).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
        h ^= h >> 32;
        h = h.wrapping_add(u64::from(c)).wrapping_mul(0x1656_67b1_9e37_79f9);
        (h >> 32) as u32
    }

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

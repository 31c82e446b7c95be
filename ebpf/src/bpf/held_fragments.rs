//! Copies of fragments that arrived before the first one of their datagram.
//!
//! A program can send only copies of its own packet. To release a fragment, it takes on that fragment's bytes, sends a
//! copy and restores its own. Each released fragment releases the next.

use crate::bpf::skb::{Skb, done};
use aya_ebpf::{
    bindings::BPF_F_RECOMPUTE_CSUM,
    btf_maps::{LruHashMap, PerCpuArray},
    helpers::generated::{bpf_skb_load_bytes, bpf_skb_store_bytes},
    macros::btf_map,
};
use core::hint::black_box;
use remuda_abi::counter::DropReason;
use remuda_ebpf::hook::{Bytes, Hook};

/// The MTU of Ethernet. Larger fragments do not cross the internet, where packets are reordered.
const PACKET_MAX_BYTES: usize = 1500;
/// Enough for 64 KiB in fragments of 1,280 bytes.
const PER_DATAGRAM_MAX: u32 = 54;
/// Reordering takes milliseconds, and a busy sender soon reuses an identification.
const HOLD_TICKS: u32 = 2;
const IP_AT: u32 = 14;

#[repr(C)]
struct Key {
    datagram: [u32; 9],
    index: u32,
}

#[repr(C)]
struct Held {
    /// In the entry with index 0: how many fragments of the datagram are held.
    count: u32,
    tick: u32,
    len_bytes: u32,
    packet: [u8; PACKET_MAX_BYTES],
}

/// About 400 KiB. A flood evicts older fragments, whose datagrams are lost.
#[btf_map]
static HELD_FRAGMENTS: LruHashMap<Key, Held, 256> = LruHashMap::new();
/// The current packet, which does not fit the stack.
#[btf_map]
static FRAGMENT_COPY: PerCpuArray<Held, 1> = PerCpuArray::new();

/// See [`Hook::hold_fragment`].
#[inline(always)]
pub fn hold(p: &Skb, datagram: &[u32; 9], now_tick: u32) {
    let Some(copy) = save(p) else { return };
    (copy.count, copy.tick) = (1, now_tick);
    let mut key = Key { datagram: *datagram, index: 0 };
    if let Some(head) = entry(&key, now_tick) {
        if head.count >= PER_DATAGRAM_MAX {
            return;
        }
        key.index = head.count;
        head.count += 1;
    }
    let _ = HELD_FRAGMENTS.insert(&key, &*copy, 0);
}

/// See [`Hook::release_fragment`].
#[inline(always)]
pub fn release(p: &mut Skb, datagram: &[u32; 9], now_tick: u32) -> Result<(), DropReason> {
    let mut key = Key { datagram: *datagram, index: 0 };
    let Some(head) = entry(&key, now_tick) else { return Ok(()) };
    let Some(own) = save(p) else { return Ok(()) };
    head.count = head.count.saturating_sub(1);
    key.index = head.count;
    let Some(held) = entry(&key, now_tick) else { return Ok(()) };
    let replaced = replace(p, held);
    // ORDER: only the CPU that removes the entry sends it, so every copy shortens the chain.
    if HELD_FRAGMENTS.remove(&key).is_ok() && replaced.is_ok() {
        let _ = p.send_copy(false);
    }
    replace(p, own)
}

#[inline(always)]
fn entry(key: &Key, now_tick: u32) -> Option<&'static mut Held> {
    // SAFETY: entries outlive the program. One that is reused meanwhile yields a packet that passes every check again.
    let held = unsafe { &mut *HELD_FRAGMENTS.get_ptr_mut(key)? };
    if now_tick.wrapping_sub(held.tick) > HOLD_TICKS {
        return None;
    }
    Some(held)
}

/// Copies the IP packet to this CPU's cell.
#[inline(always)]
fn save(p: &Skb) -> Option<&'static mut Held> {
    // SAFETY: this CPU's cell. A copy that is sent to an ingress hook arrives after this program has ended.
    let copy = unsafe { &mut *FRAGMENT_COPY.get_ptr_mut(0)? };
    copy.len_bytes = p.len().wrapping_sub(IP_AT);
    let len_bytes = checked(copy.len_bytes).ok()?;
    // SAFETY: a live context, and room for so many bytes.
    done(unsafe { bpf_skb_load_bytes(p.0.cast(), IP_AT, copy.packet.as_mut_ptr().cast(), len_bytes) }).ok()?;
    Some(copy)
}

#[inline(always)]
fn replace(p: &mut Skb, with: &Held) -> Result<(), DropReason> {
    p.resize(IP_AT.wrapping_add(with.len_bytes))?;
    let (len_bytes, flags) = (checked(with.len_bytes)?, u64::from(BPF_F_RECOMPUTE_CSUM));
    // SAFETY: a live context, and so many bytes to read.
    done(unsafe { bpf_skb_store_bytes(p.0, IP_AT, with.packet.as_ptr().cast(), len_bytes, flags) })
}

/// VERIFIER: it must see both bounds on the register that the helper gets, and before Linux 6.8 it learns none from `!= 0`.
#[inline(always)]
fn checked(len_bytes: u32) -> Result<u32, DropReason> {
    let last = black_box(u64::from(len_bytes).wrapping_sub(1));
    if last >= PACKET_MAX_BYTES as u64 {
        return Err(DropReason::Truncated);
    }
    Ok((last + 1) as u32)
}

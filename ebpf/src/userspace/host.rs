//! The host's [`Hook`]: a byte buffer. For tests, fuzzing, simulation, with the maps of [`crate::userspace::model`].

use crate::{
    packet::{
        ETH_IPV4, ETH_IPV6,
        hook::{Bytes, Changed, Hook, L4Change, NextHop, SocketTuple, TcpSocket},
        verdict::Verdict,
    },
    pipeline::{stages, xdp::Express},
    tables::*,
};
use remuda_abi::{addr::Ip6, checksum, counter::DropReason, next_hop};
use std::{boxed::Box, vec::Vec};

const ROOM: usize = remuda_abi::tunnel::TUNNEL_BYTES as usize;
const EXTRA_ROOM6: usize = remuda_abi::tunnel6::IPV6_EXTRA_BYTES as usize;

/// A frame with headroom, addressed by raw pointers exactly as the kernel's is.
pub struct Frame {
    base: *mut u8,
    capacity: usize,
    start: usize,
    /// Behind the last byte that was not cut off.
    end: usize,
    pub note: u32,
    pub target: u32,
    pub ifindex: u32,
    pub mark: u32,
    pub is_gso: bool,
    pub is_tagged: bool,
    /// What the kernel's FIB would answer.
    pub next_hop: Option<NextHop>,
    /// ... and with the MACs, which XDP needs.
    pub way: Option<next_hop::NextHop>,
    /// What it was asked last, by whichever program: from and to which underlay address.
    pub asked_next_hop: Option<(u32, u32)>,
    pub next_hop6: Option<NextHop>,
    pub asked_next_hop6: Option<(Ip6, Ip6)>,
    /// The host's own addresses: no way leads there.
    pub own: u32,
    pub own6: Ip6,
    /// The sockets the kernel would find.
    pub sockets: Vec<Socket>,
}
/// A backend's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    /// Client and backend.
    pub at: SocketTuple,
    /// `None` = UDP, connected.
    pub tcp: Option<TcpSocket>,
}
impl Frame {
    /// `headroom` below 50 makes a push fail, as in the kernel.
    pub fn new(bytes: &[u8], headroom: usize) -> Self {
        let mut v = std::vec![0u8; headroom];
        v.extend_from_slice(bytes);
        let capacity = v.len();
        let base = Box::into_raw(v.into_boxed_slice()).cast();
        let next_hop = Some(NextHop { ifindex: 1, family: 2, address: [0; 4] });
        Self {
            base,
            capacity,
            start: headroom,
            end: capacity,
            note: 0,
            target: 0,
            ifindex: 0,
            mark: 0,
            is_gso: false,
            is_tagged: false,
            next_hop,
            way: None,
            asked_next_hop: None,
            next_hop6: next_hop,
            asked_next_hop6: None,
            own: 0,
            own6: Ip6::NONE,
            sockets: Vec::new(),
        }
    }
    pub fn bytes(&self) -> Vec<u8> {
        // SAFETY: our allocation, start <= capacity.
        unsafe { core::slice::from_raw_parts(self.base.add(self.start), self.end - self.start) }.to_vec()
    }
    /// Bytes at an offset from the Ethernet header; `None` beyond the end.
    fn bytes_at(&mut self, off: u16, len: usize) -> Option<&mut [u8]> {
        let at = self.start + usize::from(off);
        if at + len > self.end {
            return None;
        }
        self.all().get_mut(at..at + len)
    }
    /// Zeroed room behind the Ethernet header.
    fn make_room(&mut self, bytes: usize) -> Result<(), DropReason> {
        let start = self.start.checked_sub(bytes).ok_or(DropReason::PushFailed)?;
        let eth = self.start..self.start + 14;
        let all = self.all();
        all.copy_within(eth, start);
        all.iter_mut().skip(start + 14).take(bytes).for_each(|b| *b = 0);
        self.start = start;
        Ok(())
    }
    fn check_at(&mut self, off: u16) -> Result<u16, DropReason> {
        let b = self.bytes_at(off, 2).ok_or(DropReason::NatFailed)?;
        Ok(u16::from_ne_bytes([b[0], b[1]]))
    }
    fn all(&mut self) -> &mut [u8] {
        // SAFETY: our allocation, borrowed with self.
        unsafe { core::slice::from_raw_parts_mut(self.base, self.capacity) }
    }
}
impl Drop for Frame {
    fn drop(&mut self) {
        // SAFETY: made by into_raw of a boxed slice of this length.
        drop(unsafe { Box::from_raw(core::ptr::slice_from_raw_parts_mut(self.base, self.capacity)) });
    }
}
// SAFETY: start..capacity is inside the allocation.
unsafe impl Bytes for Frame {
    fn data(&self) -> *mut u8 {
        self.base.wrapping_add(self.start)
    }
    fn data_end(&self) -> *mut u8 {
        self.base.wrapping_add(self.end)
    }
    fn len(&self) -> u32 {
        (self.end - self.start) as u32
    }
    fn ifindex(&self) -> u32 {
        self.ifindex
    }
}
impl Hook for Frame {
    fn is_gso(&self) -> bool {
        self.is_gso
    }
    fn is_tagged(&self) -> bool {
        self.is_tagged
    }
    fn has_vlan_id(&self) -> bool {
        self.is_tagged
    }
    fn ethernet_room(&mut self) -> Result<(), DropReason> {
        self.start = self.start.checked_sub(14).ok_or(DropReason::PushFailed)?;
        self.bytes_at(0, 14).ok_or(DropReason::PushFailed)?.fill(0);
        Ok(())
    }
    fn mark(&self) -> u32 {
        self.mark
    }
    fn set_mark(&mut self, mark: u32) {
        self.mark = mark;
    }
    fn note(&self) -> u32 {
        self.note
    }
    fn target(&self) -> u32 {
        self.target
    }
    fn set_target(&mut self, target: u32) {
        self.target = target;
    }
    fn set_note(&mut self, note: u32) {
        self.note = note;
    }
    fn pull(&mut self, _bytes: u32) {}
    fn push_room(&mut self) -> Result<(), DropReason> {
        self.make_room(ROOM)
    }
    fn push_room6(&mut self) -> Result<(), DropReason> {
        self.make_room(ROOM + EXTRA_ROOM6)
    }
    fn widen_outer(&mut self) -> Result<(), DropReason> {
        self.make_room(EXTRA_ROOM6)
    }
    fn narrow_outer(&mut self, header: &[u32; 5]) -> Result<(), DropReason> {
        self.bytes_at(14, 40).ok_or(DropReason::PopFailed)?;
        let (eth, start) = (self.start..self.start + 14, self.start + EXTRA_ROOM6);
        self.all().copy_within(eth, start);
        self.start = start;
        (14..).step_by(4).zip(header).try_for_each(|(at, word)| self.store32(at, *word))?;
        self.store16(12, ETH_IPV4.to_be())
    }
    fn cut(&mut self, bytes: u32) -> Result<(), DropReason> {
        self.end = self.end.min(self.start + bytes as usize);
        self.is_gso = false;
        Ok(())
    }
    fn resize(&mut self, bytes: u32) -> Result<(), DropReason> {
        let (len, bytes) = (self.end - self.start, bytes as usize);
        let mut all = self.bytes();
        all.resize(bytes, 0);
        if bytes > len {
            // Room at the end is made in a new allocation, behind as much headroom.
            let headroom = self.start;
            let mut moved = std::vec![0; headroom];
            moved.extend(&all);
            let capacity = moved.len();
            // SAFETY: made by into_raw of a boxed slice of this length.
            drop(unsafe { Box::from_raw(core::ptr::slice_from_raw_parts_mut(self.base, self.capacity)) });
            (self.base, self.capacity) = (Box::into_raw(moved.into_boxed_slice()).cast(), capacity);
        }
        self.end = self.start + bytes;
        Ok(())
    }
    fn copy(&self, off: u16, bytes: u32, to: &mut [u64; 8]) -> Result<(), DropReason> {
        let all = self.bytes();
        let part = all.get(usize::from(off)..usize::from(off) + bytes as usize).ok_or(DropReason::NatFailed)?;
        for (word, part) in to.iter_mut().zip(part.chunks(8)) {
            let mut bytes = word.to_ne_bytes();
            bytes.iter_mut().zip(part).for_each(|(to, from)| *to = *from);
            *word = u64::from_ne_bytes(bytes);
        }
        Ok(())
    }
    fn icmp_room(&mut self, bytes: u16) -> Result<(), DropReason> {
        self.make_room(usize::from(bytes))
    }
    /// The copy is a packet of its own, which no caller follows.
    fn send_copy(&mut self, _is_leaving: bool) -> Result<(), DropReason> {
        Ok(())
    }
    fn remove_payload(&mut self, bytes: u16) -> Result<(), DropReason> {
        let (headers, start) = (self.start..self.start + 14 + 20, self.start + usize::from(bytes));
        if start + headers.len() > self.end {
            return Err(DropReason::PopFailed);
        }
        self.all().copy_within(headers, start);
        self.start = start;
        Ok(())
    }
    fn pop_room(&mut self) -> Result<(), DropReason> {
        // The kernel keeps at least an IP header.
        if self.end - self.start < 14 + ROOM + 20 {
            return Err(DropReason::PopFailed);
        }
        let (eth, start) = (self.start..self.start + 14, self.start + ROOM);
        self.all().copy_within(eth, start);
        self.start = start;
        Ok(())
    }
    fn pop_room6(&mut self) -> Result<(), DropReason> {
        // The kernel keeps at least an IP header.
        if self.capacity - self.start < 14 + ROOM + 40 {
            return Err(DropReason::PopFailed);
        }
        self.pop_room()?;
        self.store16(12, ETH_IPV6.to_be())
    }
    fn fix_l3(&mut self, old_be: u32, new_be: u32) -> Result<(), DropReason> {
        let check = self.check_at(14 + 10)?;
        self.store16(14 + 10, checksum::update(check, old_be, new_be))
    }
    fn fix_l4(&mut self, off: u16, c: L4Change) -> Result<(), DropReason> {
        let check = self.check_at(off)?;
        if c.is_udp && check == 0 {
            return Ok(());
        }
        let new = match c.what {
            Changed::Address => checksum::update(check, c.old_be, c.new_be),
            Changed::Port => checksum::update16(check, c.old_be as u16, c.new_be as u16),
        };
        self.store16(off, if c.is_udp && new == 0 { 0xffff } else { new })
    }
    fn store32(&mut self, off: u16, value_be: u32) -> Result<(), DropReason> {
        let b = self.bytes_at(off, 4).ok_or(DropReason::NatFailed)?;
        b.copy_from_slice(&value_be.to_ne_bytes());
        Ok(())
    }
    fn store32_summed(&mut self, off: u16, value_be: u32) -> Result<(), DropReason> {
        self.store32(off, value_be)
    }
    fn store16(&mut self, off: u16, value_be: u16) -> Result<(), DropReason> {
        let b = self.bytes_at(off, 2).ok_or(DropReason::NatFailed)?;
        b.copy_from_slice(&value_be.to_ne_bytes());
        Ok(())
    }
    fn next_hop(&mut self, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason> {
        self.asked_next_hop = Some((src_be, dst_be));
        self.next_hop.filter(|_| dst_be != self.own).ok_or(DropReason::NoNextHop)
    }
    fn next_hop6(&mut self, src_be: Ip6, dst_be: Ip6) -> Result<NextHop, DropReason> {
        self.asked_next_hop6 = Some((src_be, dst_be));
        self.next_hop6.filter(|_| dst_be != self.own6).ok_or(DropReason::NoNextHop)
    }
    fn tcp_socket(&mut self, at: &SocketTuple) -> TcpSocket {
        self.sockets.iter().filter(|s| s.at == *at).find_map(|s| s.tcp).unwrap_or_default()
    }
    fn is_udp_connected(&mut self, at: &SocketTuple) -> bool {
        self.sockets.iter().any(|s| s.at == *at && s.tcp.is_none())
    }
}

/// Goes on to the stages a verdict names, as the kernel does by tail call.
pub fn finish<T: Tables>(mut v: Verdict, p: &mut Frame, t: &T) -> Verdict {
    loop {
        v = match v {
            Verdict::Stage(stage) => stages::stage(stage, p, t),
            Verdict::Leave(next_hop) if next_hop.is_over_ipv6() => stages::send_over_v6(p, t),
            last => return last,
        };
    }
}

impl Express for Frame {
    fn grow(&mut self) -> bool {
        self.start.checked_sub(ROOM).is_some_and(|start| {
            self.start = start;
            true
        })
    }
    fn way(&mut self, src_be: u32, dst_be: u32) -> Option<next_hop::NextHop> {
        self.asked_next_hop = Some((src_be, dst_be));
        self.way
    }
}

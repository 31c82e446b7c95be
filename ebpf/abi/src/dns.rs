//! Fleet names as the kernel answers them on the interface of who asks (maps DNS_ASKERS, DNS_NAMES, DNS_ZONE).
//!
//! Written by the agent from the very view its name server answers from; what is not here is the name server's. Zeroes
//! everywhere mean that nobody is answered here.

use crate::plain::plain;

/// Longest name answered here, in bytes of wire format, the root's included.
pub const NAME_BYTES_MAX: usize = 64;
/// Size of map DNS_NAMES.
pub const NAMES_MAX: usize = 1 << 16;
/// Most addresses that [`NameAnswer::count`] counts.
pub const ADDRESSES_MAX: usize = 8;
/// Most addresses of one answer. With these, an entry still fits the kernel's 256-byte allocation.
pub const LONG_ADDRESSES_MAX: usize = 29;
/// The size limit of a response to a client without EDNS (RFC 1035, section 4.2.1).
pub const PLAIN_RESPONSE_BYTES: u16 = 512;

/// Added to a client's scope in map DNS_ASKERS: network policy hides most of everybody's names from it, so only its bare
/// names are answered here.
pub const SCOPE_BARE_ONLY: u32 = 1 << 31;

/// Key of map DNS_NAMES.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameKey {
    /// Whose name it is: a number that askers with the same stack and networks share (map DNS_ASKERS), or 0 = everybody's.
    /// Names of one label have a number, and no others.
    pub scope: u32,
    /// Of the name in wire format (RFC 1035, 3.1).
    pub bytes: u32,
    /// The name: letters in lower case, zeroes behind it.
    pub wire: [u64; NAME_BYTES_MAX / 8],
}
plain!(NameKey = 72 / 8);

impl NameKey {
    /// `wire` in lower case; `None` if it is too long.
    pub fn new(scope: u32, wire: &[u8]) -> Option<NameKey> {
        let mut key = NameKey { scope, bytes: wire.len() as u32, ..NameKey::default() };
        if wire.len() > NAME_BYTES_MAX {
            return None;
        }
        for (word, part) in key.wire.iter_mut().zip(wire.chunks(8)) {
            let mut bytes = [0; 8];
            bytes.iter_mut().zip(part).for_each(|(to, from)| *to = *from);
            *word = u64::from_ne_bytes(bytes);
        }
        Some(key)
    }
}

/// Value of map DNS_NAMES.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameAnswer {
    /// The first addresses. A shorter list repeats, because programs before map ABI 12 read `count` of them from any start.
    pub ips_be: [u32; 2 * ADDRESSES_MAX],
    /// At most [`ADDRESSES_MAX`]. 0 = the name exists and has no address now.
    pub count: u32,
    /// Where in the message the name of the zone begins that says so.
    pub zone_at: u16,
    /// [`NAME_V4_ONLY`], [`NAME_V6_INSIDE`]. With neither, AAAA is for the name server. [`NAME_UNSERVED`].
    pub flags: u16,
    /// The addresses that follow `ips_be`.
    pub more_ips_be: [u32; LONG_ADDRESSES_MAX - 2 * ADDRESSES_MAX],
    /// The number of addresses if it exceeds [`ADDRESSES_MAX`], and otherwise 0.
    pub long_count: u32,
}
plain!(NameAnswer = 128 / 4);

impl NameAnswer {
    /// Returns `None` for more than [`LONG_ADDRESSES_MAX`] addresses.
    pub fn with_addresses(mut self, ips_be: &[u32]) -> Option<NameAnswer> {
        let places = self.ips_be.iter_mut().chain(&mut self.more_ips_be);
        places.zip(ips_be.iter().cycle()).for_each(|(place, ip_be)| *place = *ip_be);
        self.count = ips_be.len().min(ADDRESSES_MAX) as u32;
        self.long_count = if ips_be.len() > ADDRESSES_MAX { ips_be.len() as u32 } else { 0 };
        (ips_be.len() <= LONG_ADDRESSES_MAX).then_some(self)
    }

    /// The number of addresses.
    #[inline(always)]
    pub fn total(&self) -> u16 {
        self.count.max(self.long_count).min(LONG_ADDRESSES_MAX as u32) as u16
    }

    /// The address at `index`, which must be less than [`LONG_ADDRESSES_MAX`] to mean one.
    #[inline(always)]
    pub fn address_mut(&mut self, index: u32) -> &mut u32 {
        // VERIFIER: arithmetic skips the two words between the arrays, where a branch would double the paths.
        let word = index.wrapping_add((index >> 4).wrapping_mul(2)) as usize & 31;
        // SAFETY: the struct is 32 aligned words without padding, and any bits are valid in them.
        unsafe { &mut *core::ptr::from_mut(self).cast::<u32>().add(word) }
    }
}

/// The size of a response without an OPT record, for a name of `name_bytes` with `count` addresses of one family.
#[inline(always)]
pub const fn response_bytes(name_bytes: u16, count: u16, is_v6: bool) -> u16 {
    const HEADER_AND_KIND_BYTES: u16 = 12 + 4;
    HEADER_AND_KIND_BYTES + name_bytes + count * if is_v6 { 28 } else { 16 }
}

/// It has no IPv6 address, and that is an answer, too.
pub const NAME_V4_ONLY: u16 = 1;
/// Its IPv6 addresses are these IPv4 addresses in the fleet's prefix ([`crate::host::Host::prefix6_be`]).
pub const NAME_V6_INSIDE: u16 = 2;
/// It has addresses in better times: who asks with EDNS is told [`UNSERVED_OPTION`].
pub const NAME_UNSERVED: u16 = 4;
/// The name exists, and the DNS server answers for it. See [`Zone::complete_suffix_bytes`].
pub const NAME_DEFERRED: u16 = 8;

/// An extended error (RFC 8914, 2) as it is sent: option 15, its length, code 0 ("other"), words.
pub const UNSERVED_OPTION: [u8; 42] = *b"\0\x0f\0\x26\0\0no member of this service is healthy";

/// The one value of map DNS_ZONE: the SOA record that goes with "no such data", from its owner's pointer on, which is 0
/// here. All zero: no names are answered.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Zone {
    pub soa: [u64; SOA_WORDS],
}
plain!(Zone = 88 / 8);
/// Of the record. The next byte of [`Zone::soa`] is [`Zone::complete_suffix_bytes`], and the rest is zero.
pub const SOA_BYTES: usize = 81;
const SOA_WORDS: usize = SOA_BYTES.div_ceil(8);

impl Zone {
    /// The length in wire format of the name of a zone that is complete in map DNS_NAMES, or 0 if there is none.
    ///
    /// A name below it that has no entry does not exist, with two exceptions, which go to the DNS server: names that start
    /// with an underscore (RFC 8552), and those in one child zone. The entry of the zone's own name has no address, and
    /// holds that child's label of three letters, in wire format, as the first of [`NameAnswer::ips_be`].
    #[inline(always)]
    pub fn complete_suffix_bytes(&self) -> u8 {
        self.soa[SOA_WORDS - 1].to_ne_bytes()[1]
    }

    /// Sets [`Zone::complete_suffix_bytes`].
    pub fn with_complete_suffix(mut self, bytes: u8) -> Zone {
        self.soa[SOA_WORDS - 1] |= u64::from_ne_bytes([0, bytes, 0, 0, 0, 0, 0, 0]);
        self
    }

    /// `None` if the record has another length.
    pub fn new(soa: &[u8]) -> Option<Zone> {
        let mut zone = Zone::default();
        for (word, part) in zone.soa.iter_mut().zip(soa.chunks(8)) {
            let mut bytes = [0; 8];
            bytes.iter_mut().zip(part).for_each(|(to, from)| *to = *from);
            *word = u64::from_ne_bytes(bytes);
        }
        (soa.len() == SOA_BYTES).then_some(zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_holds_its_addresses_for_this_build_and_for_earlier_ones() {
        let all: [u32; LONG_ADDRESSES_MAX + 1] = core::array::from_fn(|index| 100 + index as u32);
        for total in 0..=LONG_ADDRESSES_MAX {
            let ips_be = all.split_at(total).0;
            let mut answer = NameAnswer::default().with_addresses(ips_be).unwrap();
            assert_eq!(usize::from(answer.total()), total);
            assert!((0..).zip(ips_be).all(|(index, ip_be)| answer.address_mut(index) == ip_be));
            assert_eq!(answer.count as usize, total.min(ADDRESSES_MAX));
            for read in answer.ips_be.windows(answer.count.max(1) as usize).filter(|_| total > 0) {
                let times = |ip_be: &u32| read.iter().filter(|other| *other == ip_be).count();
                assert!(read.iter().all(|ip_be| ips_be.contains(ip_be) && times(ip_be) == 1), "{total}: {read:?}");
            }
        }
        assert_eq!(NameAnswer::default().with_addresses(&all), None);
    }
}

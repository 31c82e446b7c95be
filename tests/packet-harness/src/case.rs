//! Assertions about what became of one packet.

use crate::datapath::{DROPPED, NEXT, Outcome, REDIRECTED};
use remuda_abi::{
    counter::{Counter, DropReason},
    traffic::{Failure, Traffic},
};
use std::collections::BTreeMap;

/// One packet and what became of it; each claim checks one side, `counters` the whole difference.
pub struct Case {
    pub(crate) before: Vec<u8>,
    pub outcome: Outcome,
}
impl Case {
    pub fn bytes(&self) -> Vec<u8> {
        self.outcome.bytes.clone()
    }
    #[track_caller]
    pub fn verdict(self, code: i32) -> Self {
        assert_eq!(self.outcome.code, code, "verdict; counters {:?}", self.outcome.counters);
        self
    }
    #[track_caller]
    pub fn packet(self, bytes: impl Into<Vec<u8>>) -> Self {
        assert_eq!(hex(&self.outcome.bytes), hex(&bytes.into()), "packet");
        self
    }
    #[track_caller]
    pub fn untouched(self) -> Self {
        assert_eq!(hex(&self.outcome.bytes), hex(&self.before), "packet");
        self
    }
    #[track_caller]
    pub fn mark(self, mark: u32) -> Self {
        assert_eq!(self.outcome.mark, mark, "mark");
        self
    }
    /// These moved by one each, and no others.
    #[track_caller]
    pub fn counters<const N: usize>(self, counters: [Counter; N]) -> Self {
        let expected: BTreeMap<_, _> = counters.iter().map(|c| (c.name(), 1)).collect();
        assert_eq!(self.outcome.counters, expected, "counters");
        self
    }
    /// So much went to the frontend of this cell, and nothing to any other.
    #[track_caller]
    pub fn carried(self, cell: u32, flows: u64, packets: u64, bytes: u64) -> Self {
        assert_eq!(self.outcome.traffic, BTreeMap::from([(cell, Traffic { flows, packets, bytes })]), "traffic");
        self
    }
    /// Connections of these cells failed so, and no others.
    #[track_caller]
    pub fn failed<const N: usize>(self, failures: [(u32, Failure); N]) -> Self {
        assert_eq!(self.outcome.failures, BTreeMap::from(failures.map(|failed| (failed, 1))), "what failed");
        self
    }
    /// Dropped for this reason, untouched, and nothing else counted.
    #[track_caller]
    pub fn dropped(self, reason: DropReason) {
        let expected = BTreeMap::from([(reason.name(), 1)]);
        assert_eq!(self.outcome.counters, expected, "counters");
        self.verdict(DROPPED).untouched();
    }
    /// Dropped for this reason, and its sender was told.
    #[track_caller]
    pub fn refused(self, reason: DropReason) -> Vec<u8> {
        let expected = BTreeMap::from([(reason.name(), 1), (Counter::Refused.name(), 1)]);
        assert_eq!(self.outcome.counters, expected, "counters");
        self.verdict(REDIRECTED).bytes()
    }
    /// Left to the next program, untouched, and nothing counted.
    #[track_caller]
    pub fn passed(self) {
        self.verdict(NEXT).untouched().counters([]);
    }
}

pub fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = vec![b' '; bytes.len() * 3];
    for (at, byte) in bytes.iter().enumerate() {
        (text[at * 3], text[at * 3 + 1]) = (DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]);
    }
    text.pop();
    String::from_utf8(text).expect("ASCII")
}

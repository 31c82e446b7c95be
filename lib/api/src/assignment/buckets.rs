//! Digests of an assignment's records, with which a host that reconnects receives only what it lacks.
//!
//! Every record belongs to a bucket, by its kind and key. The server sends the digest of each bucket that a message
//! changes, and the agent returns all digests when it reconnects. The full assignment that follows has only the records
//! of the buckets that differ, and replaces those buckets, so it also carries deletions. A digest depends only on
//! contents, so a new leader computes the same ones. Agents never compute one.
//!
//! The division into buckets is part of the protocol. A different one needs new field numbers, but a new kind of record
//! can add buckets at the end.

use std::ops::Range;

use super::{Assignment, Blob, BlockSet, Check, Container, Endpoint, Identity, Node, Policy, Ring, Service, StateCopy};

/// Neighbouring IDs are allocated together and tend to change together, so they share a bucket.
const ADJACENT_IDS: usize = 8;
const BUCKETS: usize = BlockSet::BUCKETS.end;

/// A record that belongs to a bucket.
pub trait Bucketed {
    /// The buckets of this kind of record.
    const BUCKETS: Range<usize>;
    type Key: ?Sized;

    fn bucket_of(key: &Self::Key) -> usize;
    fn bucket(&self) -> usize;
}

fn by_id(id: &u32) -> usize {
    *id as usize / ADJACENT_IDS
}

fn by_name(name: &str) -> usize {
    name.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())) as usize
}

macro_rules! bucketed {
    ($($list:ident: $record:ty, $field:ident: $key:ty, $spread:ident, $buckets:expr;)*) => {
        $(impl Bucketed for $record {
            const BUCKETS: Range<usize> = $buckets;
            type Key = $key;

            fn bucket_of(key: &$key) -> usize {
                Self::BUCKETS.start + $spread(key) % Self::BUCKETS.len()
            }

            fn bucket(&self) -> usize {
                Self::bucket_of(&self.$field)
            }
        })*

        impl Assignment {
            /// Removes the records of the buckets that are not wanted.
            pub fn retain_buckets(&mut self, is_wanted: impl Fn(usize) -> bool) {
                $(self.$list.retain(|record| is_wanted(record.bucket()));)*
            }

            /// Adds the records of `held` whose buckets `changes` does not replace. The result is not sorted.
            pub fn complete_from(&mut self, mut held: Assignment, changes: &DigestChanges) {
                let replaced = changes.bucket_set();
                held.retain_buckets(|bucket| !replaced[bucket]);
                $(self.$list.append(&mut held.$list);)*
            }
        }
    };
}
bucketed! {
    endpoints: Endpoint, id: u32, by_id, 0..512;
    services: Service, id: u32, by_id, 512..640;
    nodes: Node, id: u32, by_id, 640..704;
    rings: Ring, frontend_id: u32, by_id, 704..768;
    identities: Identity, id: u32, by_id, 768..800;
    policies: Policy, name: str, by_name, 800..864;
    // The records above are the same for all hosts.
    containers: Container, name: str, by_name, 864..896;
    checks: Check, endpoint_id: u32, by_id, 896..904;
    blobs: Blob, id: str, by_name, 904..968;
    copies: StateCopy, key: str, by_name, 968..1096;
    // These are the same for all hosts too. An agent without the feature ignores them and their buckets.
    block_sets: BlockSet, id: str, by_name, 1096..1608;
}

/// The digest of each bucket: the wrapping sum of its records' digests, so 0 if it is empty.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Digests {
    /// Buckets beyond its end are empty.
    #[prost(fixed64, repeated, tag = "1")]
    sums: Vec<u64>,
}

/// Field 31 of an update: the buckets that it changes, with their new digests.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DigestChanges {
    #[prost(uint32, repeated, tag = "1")]
    buckets: Vec<u32>,
    #[prost(fixed64, repeated, tag = "2")]
    sums: Vec<u64>,
    /// The update is a full assignment without the buckets that are not listed. Any other full one replaces all digests.
    #[prost(bool, tag = "3")]
    pub is_partial: bool,
}

impl Digests {
    pub fn get(&self, bucket: usize) -> u64 {
        self.sums.get(bucket).copied().unwrap_or(0)
    }

    /// Does nothing for a bucket that does not exist.
    pub fn set(&mut self, bucket: usize, sum: u64) {
        self.sums.resize(BUCKETS, 0);
        self.sums.get_mut(bucket).into_iter().for_each(|held| *held = sum);
    }

    /// Adds a record's digest to its bucket.
    pub fn add(&mut self, bucket: usize, digest: u64) {
        self.set(bucket, self.get(bucket).wrapping_add(digest));
    }

    pub fn changes_to(&self, next: &Digests) -> DigestChanges {
        let changed = (0..BUCKETS).filter(|bucket| self.get(*bucket) != next.get(*bucket));
        let (buckets, sums) = changed.map(|bucket| (bucket as u32, next.get(bucket))).unzip();
        DigestChanges { buckets, sums, is_partial: false }
    }

    pub fn apply(&mut self, changes: &DigestChanges) {
        changes.buckets.iter().zip(&changes.sums).for_each(|(bucket, sum)| self.set(*bucket as usize, *sum));
    }
}

impl DigestChanges {
    /// For each bucket, whether it changes.
    pub fn bucket_set(&self) -> Vec<bool> {
        let mut set = vec![false; BUCKETS];
        for bucket in self.buckets.iter().map(|bucket| *bucket as usize).filter(|bucket| *bucket < BUCKETS) {
            set[bucket] = true;
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_endpoints(ids: &[u32]) -> (Assignment, Digests) {
        let endpoints: Vec<Endpoint> = ids.iter().map(|id| Endpoint { id: *id, ..Endpoint::default() }).collect();
        let mut digests = Digests::default();
        endpoints.iter().for_each(|endpoint| digests.add(endpoint.bucket(), u64::from(endpoint.id) << 8));
        (Assignment { endpoints, ..Assignment::default() }, digests)
    }

    #[test]
    fn the_changed_buckets_carry_additions_and_deletions() {
        let ((held, mut digests), (next, next_digests)) =
            (with_endpoints(&[1, 2, 50, 90]), with_endpoints(&[1, 50, 700]));
        let changes = digests.changes_to(&next_digests);
        let mut sent = next.clone();
        sent.retain_buckets(|bucket| changes.bucket_set()[bucket]);
        assert_eq!(sent, with_endpoints(&[1, 700]).0);
        sent.complete_from(held, &changes);
        sent.sort();
        digests.apply(&changes);
        assert_eq!((sent, digests), (next, next_digests));
    }

    #[test]
    fn the_buckets_of_keys_never_change() {
        let buckets = [Endpoint::bucket_of(&4_105), Container::bucket_of("web-1"), StateCopy::bucket_of("head")];
        assert_eq!((buckets, BUCKETS), ([1, 864 + 24, 968 + 96], 1_608));
        assert_eq!(BlockSet::bucket_of("a#0"), 1_096 + 142);
    }

    #[test]
    fn buckets_that_do_not_exist_are_ignored() {
        let changes = DigestChanges { buckets: vec![u32::MAX, 3], sums: vec![1], is_partial: false };
        let mut digests = Digests::default();
        digests.apply(&changes);
        assert_eq!(digests.changes_to(&Digests::default()), DigestChanges::default());
        assert_eq!(changes.bucket_set().iter().filter(|is_set| **is_set).count(), 1);
    }
}

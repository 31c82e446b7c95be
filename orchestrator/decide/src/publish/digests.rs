//! The digests of records, from which those of their [buckets](remuda_api::assignment::buckets) are summed.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use prost::Message;
use remuda_api::assignment::buckets::{Bucketed, Digests};
use sha2::{Digest, Sha256};

use super::records::Records;

/// The same on every server and in every release.
pub fn digest(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).first_chunk().copied().map_or(0, u64::from_be_bytes)
}

pub(super) fn add<'a, V: Bucketed + Message + 'a>(digests: &mut Digests, records: impl Iterator<Item = &'a V>) {
    records.for_each(|record| digests.add(record.bucket(), digest(&record.encode_to_vec())));
}

/// Sums the buckets again in which a record has changed or gone after generation `from`.
pub(super) fn follow<K, V>(digests: &mut Digests, records: &Records<K, V>, from: u64)
where
    K: Ord + Clone + Borrow<V::Key>,
    V: Bucketed + Message + PartialEq,
{
    let gone = records.gone(from).into_iter().map(|key| V::bucket_of(key.borrow()));
    let changed: BTreeSet<usize> = records.changed(from).map(V::bucket).chain(gone).collect();
    if !changed.is_empty() {
        changed.iter().for_each(|bucket| digests.set(*bucket, 0));
        add(digests, records.changed(0).filter(|record| changed.contains(&record.bucket())));
    }
}

//! Adds the [digests of buckets](remuda_api::assignment::buckets) to a message, and leaves out what a host already has.

use prost::Message;
use remuda_api::assignment::buckets::{Bucketed, DigestChanges, Digests};
use remuda_api::assignment::{Blob, StateCopy};
use remuda_api::link::{Update, UpdateKind};
use remuda_decide::publish::Encoded;
use remuda_storage::vault::Vault;

/// The field that an [`Update`] has if the request had digests.
#[derive(Message)]
struct WithDigests {
    #[prost(message, optional, tag = "31")]
    changes: Option<DigestChanges>,
}

/// The digests that a host has.
#[derive(Default)]
pub(super) struct Held {
    /// Unknown for those that it has returned.
    plain: Digests,
    masked: Digests,
}

impl Held {
    pub(super) fn returned(masked: Digests) -> Held {
        Held { plain: Digests::default(), masked }
    }

    /// Appends the changes that lead to `plain`. `is_partial` also removes all other buckets from the host's own part.
    pub(super) fn next(&self, plain: Digests, vault: &Vault, is_partial: bool, message: &mut Encoded) -> Held {
        let mut masked = plain.clone();
        // A host cannot read its copies, and receives only the blobs that the key opens.
        for bucket in Blob::BUCKETS.chain(StateCopy::BUCKETS).filter(|bucket| plain.get(*bucket) != 0) {
            let is_known = plain.get(bucket) == self.plain.get(bucket);
            masked.set(bucket, if is_known { self.masked.get(bucket) } else { vault.mask(plain.get(bucket)) });
        }
        let mut changes = self.masked.changes_to(&masked);
        changes.is_partial = is_partial;
        if is_partial && let Ok(Update { kind: Some(UpdateKind::Full(mut own)) }) = Update::decode(message.own.clone())
        {
            let wanted = changes.bucket_set();
            own.retain_buckets(|bucket| wanted[bucket]);
            message.own = Update { kind: Some(UpdateKind::Full(own)) }.encode_to_vec().into();
        }
        message.own = [&message.own[..], &WithDigests { changes: Some(changes) }.encode_to_vec()].concat().into();
        Held { plain, masked }
    }
}

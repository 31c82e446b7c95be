//! An update whose services and endpoints may be compressed ([`remuda_api::link::PACKED_FEATURE`]).

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, bytes, message};
use prost::{DecodeError, Message};
use remuda_api::assignment::buckets::DigestChanges;
use remuda_api::link::{Update, UpdateKind};

const PACKED_TAG: u32 = 30;
const DIGESTS_TAG: u32 = 31;

/// A message of the assignment stream.
pub(crate) trait Received: Into<Update> {
    /// None if the server sends no digests.
    fn take_digests(&mut self) -> Option<DigestChanges>;
}

/// On the wire, an [`Update`] with two more fields.
#[derive(Debug, Default)]
pub struct Packed {
    update: Update,
    packed: Vec<u8>,
    digests: Option<DigestChanges>,
}

impl Received for Packed {
    fn take_digests(&mut self) -> Option<DigestChanges> {
        self.digests.take()
    }
}

impl From<Packed> for Update {
    /// A damaged field gives a delta that fits no generation, so the agent rejects it and asks for a full assignment.
    fn from(Packed { mut update, packed, .. }: Packed) -> Update {
        let mut unpack = || update.merge(lz4_flex::block::decompress_size_prepended(&packed).ok()?.as_slice()).ok();
        if !packed.is_empty() && unpack().is_none() {
            tracing::warn!("cannot decompress an assignment");
            let unusable = remuda_api::assignment::Delta { from: u64::MAX, ..Default::default() };
            update.kind = Some(UpdateKind::Delta(unusable));
        }
        update
    }
}

impl Message for Packed {
    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        buf: &mut impl Buf,
        at: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            PACKED_TAG => bytes::merge(kind, &mut self.packed, buf, at),
            DIGESTS_TAG => message::merge(kind, self.digests.get_or_insert_default(), buf, at),
            _ => self.update.merge_field(tag, kind, buf, at),
        }
    }

    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.update.encode_raw(buf);
        bytes::encode(PACKED_TAG, &self.packed, buf);
        self.digests.iter().for_each(|digests| message::encode(DIGESTS_TAG, digests, buf));
    }

    fn encoded_len(&self) -> usize {
        let digests = self.digests.as_ref().map_or(0, |digests| message::encoded_len(DIGESTS_TAG, digests));
        self.update.encoded_len() + bytes::encoded_len(PACKED_TAG, &self.packed) + digests
    }

    fn clear(&mut self) {
        *self = Packed::default();
    }
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::two_hosts;
    use remuda_api::assignment::Assignment;

    use super::*;

    #[test]
    fn packed_records_are_merged_and_damaged_ones_give_no_assignment() {
        let full = |assignment| Update { kind: Some(UpdateKind::Full(assignment)) };
        let bulk = full(Assignment {
            services: two_hosts().services,
            endpoints: two_hosts().endpoints,
            ..Assignment::default()
        });
        let rest = full(Assignment { services: Vec::new(), endpoints: Vec::new(), ..two_hosts() });
        let read = |packed: &[u8]| {
            let sent = Packed { update: rest.clone(), packed: packed.to_vec(), digests: None }.encode_to_vec();
            Update::from(Packed::decode(sent.as_slice()).unwrap())
        };
        let packed = lz4_flex::block::compress_prepend_size(&bulk.encode_to_vec());
        assert_eq!(read(&packed), full(two_hosts()));
        assert_eq!(read(&[]), rest);
        assert!(matches!(read(&packed[..9]).kind, Some(UpdateKind::Delta(delta)) if delta.from == u64::MAX));
    }
}

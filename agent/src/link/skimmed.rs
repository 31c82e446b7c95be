//! An update as a hollow host reads it: all of it is sent and received, services and endpoints are passed over. To decode
//! those is milliseconds for a host, and seconds for a process that plays a thousand. Their packed form is skipped as
//! an unknown field.

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};
use remuda_api::assignment::buckets::DigestChanges;
use remuda_api::assignment::{Assignment, Delta};
use remuda_api::link::{Update, UpdateKind};

/// Tags of `services` and `endpoints`, in both [`Assignment`] and [`Delta`].
const PASSED_OVER: [u32; 2] = [6, 7];

/// The same as [`Update`] on the wire.
#[derive(Message)]
pub struct Skimmed {
    #[prost(message, optional, tag = "1")]
    full: Option<Rest<Assignment>>,
    #[prost(message, optional, tag = "2")]
    delta: Option<Rest<Delta>>,
    #[prost(message, optional, tag = "31")]
    digests: Option<DigestChanges>,
}

impl super::packed::Received for Skimmed {
    fn take_digests(&mut self) -> Option<DigestChanges> {
        self.digests.take()
    }
}

impl From<Skimmed> for Update {
    fn from(Skimmed { full, delta, .. }: Skimmed) -> Update {
        Update { kind: full.map(|rest| UpdateKind::Full(rest.0)).or(delta.map(|rest| UpdateKind::Delta(rest.0))) }
    }
}

#[derive(Debug, Default)]
struct Rest<M>(M);

impl<M: Message> Message for Rest<M> {
    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        buf: &mut impl Buf,
        at: DecodeContext,
    ) -> Result<(), DecodeError> {
        if PASSED_OVER.contains(&tag) { skip_field(kind, tag, buf, at) } else { self.0.merge_field(tag, kind, buf, at) }
    }

    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.0.encode_raw(buf);
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_agent_model::desired::fixtures::two_hosts;

    #[test]
    fn services_and_endpoints_are_passed_over_and_nothing_else() {
        let rest = Assignment { services: Vec::new(), endpoints: Vec::new(), ..two_hosts() };
        assert_ne!(rest, two_hosts());
        let both = |all: Assignment| [UpdateKind::Delta(Assignment::default().delta_to(&all)), UpdateKind::Full(all)];
        for (sent, read) in both(two_hosts()).into_iter().zip(both(rest)) {
            let bytes = Update { kind: Some(sent) }.encode_to_vec();
            assert_eq!(Update::from(Skimmed::decode(bytes.as_slice()).unwrap()).kind, Some(read));
        }
    }
}

//! A message as it goes over the wire.

use prost::DecodeError;
use prost::bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, skip_field};

/// An [`Update`](remuda_api::link::Update) in two parts, both encoded already: what one host alone is told, and what all
/// are. Messages add up: whoever reads one after the other has read one with the fields of both (Protocol Buffers,
/// "Last One Wins").
#[derive(Clone, Debug, Default)]
pub struct Encoded {
    pub own: Bytes,
    pub shared: Bytes,
}

impl prost::Message for Encoded {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.own);
        buf.put_slice(&self.shared);
    }

    fn encoded_len(&self) -> usize {
        self.own.len() + self.shared.len()
    }

    /// It is only ever sent.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buf, context)
    }

    fn clear(&mut self) {
        *self = Encoded::default();
    }
}

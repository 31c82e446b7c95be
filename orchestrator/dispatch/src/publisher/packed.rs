//! Compresses the services and endpoints of large updates, once for all hosts.
//!
//! Every host receives every endpoint, so these records are nearly all of the server's traffic in a large fleet.

use prost::Message;
use prost::bytes::Bytes;
use remuda_api::assignment::{Assignment, Delta};
use remuda_api::link::{Update, UpdateKind};

/// Smaller updates fit into a few packets.
const PACKED_MIN_BYTES: usize = 4 << 10;

/// The field that [`remuda_api::link::PACKED_FEATURE`] adds to an [`Update`].
#[derive(Message)]
struct Packed {
    #[prost(bytes = "vec", tag = "30")]
    packed: Vec<u8>,
}

/// The shared parts of the current generation, each with its packed form.
#[derive(Default)]
pub(super) struct Cache(Vec<(Bytes, Bytes)>);

impl Cache {
    /// `shared` is an encoded [`Update`]. Hosts with the same one get the same buffer.
    pub(super) fn packed(&mut self, shared: Bytes) -> Bytes {
        if shared.len() < PACKED_MIN_BYTES {
            return shared;
        }
        if let Some((_, packed)) = self.0.iter().find(|(plain, _)| plain.as_ptr() == shared.as_ptr()) {
            return packed.clone();
        }
        let packed = pack(&shared).unwrap_or_else(|| shared.clone());
        self.0.push((shared, packed.clone()));
        packed
    }
}

fn pack(shared: &Bytes) -> Option<Bytes> {
    use std::mem::take;
    let mut update = Update::decode(shared.clone()).ok()?;
    let bulk = match update.kind.as_mut()? {
        UpdateKind::Full(all) => {
            let (services, endpoints) = (take(&mut all.services), take(&mut all.endpoints));
            UpdateKind::Full(Assignment { services, endpoints, ..Assignment::default() })
        }
        UpdateKind::Delta(change) => {
            let (services, endpoints) = (take(&mut change.services), take(&mut change.endpoints));
            UpdateKind::Delta(Delta { services, endpoints, ..Delta::default() })
        }
    };
    let packed = lz4_flex::block::compress_prepend_size(&Update { kind: Some(bulk) }.encode_to_vec());
    Some([update.encode_to_vec(), Packed { packed }.encode_to_vec()].concat().into())
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::Endpoint;

    use super::*;

    #[test]
    fn a_packed_update_is_smaller_and_unpacks_to_the_same() {
        let endpoint = |id| Endpoint { id, name: format!("shop-frontend-{id}"), serving: true, ..Endpoint::default() };
        let endpoints = (1..1_000).map(endpoint).collect();
        let delta = Delta { endpoints, removed_endpoints: vec![7_000], ..Delta::default() };
        let update = Update { kind: Some(UpdateKind::Delta(delta)) };
        let (mut cache, plain) = (Cache::default(), Bytes::from(update.encode_to_vec()));
        let packed = cache.packed(plain.clone());
        assert!(packed.len() < plain.len() / 2, "{} of {} bytes", packed.len(), plain.len());
        assert_eq!(cache.packed(plain).as_ptr(), packed.as_ptr());

        let bulk = lz4_flex::block::decompress_size_prepended(&Packed::decode(packed.clone()).unwrap().packed).unwrap();
        let mut unpacked = Update::decode(packed).unwrap();
        unpacked.merge(bulk.as_slice()).unwrap();
        assert_eq!(unpacked, update);
    }
}

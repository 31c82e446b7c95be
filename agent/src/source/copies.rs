//! The encrypted copies of server records that come with the assignment, and the request that returns them.
//!
//! They are stored with the assignment but kept out of the reconcile loop, which has no use for them.

use std::collections::BTreeMap;

use prost::Message;
use prost::bytes::Bytes;
use remuda_api::assignment::{Assignment, Delta, StateCopy};
use remuda_api::link::ResyncRequest;

/// The server accepts messages of up to 16 MiB.
const REQUEST_MAX_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Copies(BTreeMap<String, Bytes>);

impl Copies {
    /// Moves the copies out of a full assignment.
    pub(super) fn take(assignment: &mut Assignment) -> Copies {
        let mut copies = Copies::default();
        copies.insert(&std::mem::take(&mut assignment.copies));
        copies
    }

    pub(super) fn apply(&mut self, delta: &Delta) {
        delta.removed_copies.iter().for_each(|key| drop(self.0.remove(key)));
        self.insert(&delta.copies);
    }

    fn insert(&mut self, copies: &[StateCopy]) {
        // A slice of the received message would keep all of that message in memory.
        self.0.extend(copies.iter().map(|copy| (copy.key.clone(), Bytes::copy_from_slice(&copy.data))));
    }

    /// In key order, as in an assignment.
    pub(super) fn list(&self) -> Vec<StateCopy> {
        self.0.iter().map(|(key, data)| StateCopy { key: key.clone(), data: data.clone() }).collect()
    }

    /// The request for a host with this assignment. If it is too large, Maglev tables are left out, and then configs.
    pub(super) fn request(&self, assignment: Assignment) -> ResyncRequest {
        let mut request = ResyncRequest {
            generation: assignment.generation,
            copies: self.list(),
            node_ids: assignment.nodes.iter().map(|node| node.id).collect(),
            service_ids: assignment.services.iter().map(|service| service.id).collect(),
            rings: assignment.rings,
            blobs: assignment.blobs,
        };
        if request.encoded_len() > REQUEST_MAX_BYTES {
            request.rings.clear();
        }
        request.blobs.sort_by_key(|blob| blob.content.len());
        while request.encoded_len() > REQUEST_MAX_BYTES && request.blobs.pop().is_some() {}
        request
    }
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::two_hosts;
    use remuda_api::assignment::Blob;

    use super::*;
    use crate::source::stored::Store;

    fn copy(key: &str, data: &'static str) -> StateCopy {
        StateCopy { key: key.into(), data: data.into() }
    }

    #[test]
    fn copies_follow_deltas_and_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = Assignment { copies: vec![copy("head", "1"), copy("host/1", "a")], ..two_hosts() };
        let second = Assignment { generation: 8, copies: vec![copy("head", "2"), copy("host/2", "b")], ..two_hosts() };
        let delta = first.delta_to(&second);
        let (mut store, _) = Store::open(dir.path());
        store.save(&first).unwrap();
        assert!(store.add(&delta).unwrap());
        let mut copies = Copies::take(&mut first);
        copies.apply(&delta);
        assert_eq!((first.copies, copies.list()), (Vec::new(), second.copies.clone()));
        assert_eq!(Store::open(dir.path()).1.unwrap().copies, second.copies);
    }

    #[test]
    fn a_request_that_is_too_large_loses_its_largest_configs() {
        let blob = |id: &str, bytes| Blob { id: id.into(), content: vec![0; bytes] };
        let blobs = vec![blob("config/a", REQUEST_MAX_BYTES), blob("secret/b", 8)];
        let request = Copies::default().request(Assignment { blobs, ..two_hosts() });
        assert_eq!(request.blobs, [blob("secret/b", 8)]);
    }
}

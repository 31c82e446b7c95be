//! Authenticates what a host returns after a restore. Nothing that the server did not send to hosts itself gets through.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment;
use remuda_api::blob::Content;
use remuda_api::link::ResyncRequest;
use remuda_decide::restore::{Offer, Record};
use remuda_decide::state::{Blob, Ring, Roster};

use crate::publisher::copies;
use crate::vault::Vault;

/// The offer of a host whose certificate has this node id and key, or `None` if its copies are missing or altered.
pub(super) fn authenticate(vault: &Vault, node_id: u32, key: &str, request: &ResyncRequest) -> Option<Offer> {
    let records: Vec<(u64, Record)> =
        request.copies.iter().map(|copy| copies::open(vault, copy)).collect::<Option<_>>()?;
    let (generation, head) = records.iter().find_map(|(generation, record)| match record {
        Record::Head(head) => Some((*generation, head.clone())),
        _ => None,
    })?;
    let hosts: BTreeSet<u32> = request.node_ids.iter().copied().collect();
    let services: BTreeSet<u32> = request.service_ids.iter().copied().collect();
    let is_consistent = generation == request.generation && records.iter().all(|(version, _)| *version <= generation);
    if !is_consistent || copies::roster_digest(hosts.iter(), services.iter()) != head.roster {
        return None;
    }
    let mut rings: BTreeMap<u32, Arc<Ring>> = request.rings.iter().map(ring).collect();
    // Without them the server builds new tables, which moves some open connections but stops nothing.
    if copies::rings_digest(rings.iter().map(|(id, ring)| copies::ring_digest(*id, ring))) != head.rings {
        rings.clear();
    }
    Some(Offer {
        node_id,
        key: key.to_owned(),
        roster: Roster { generation, hosts, services },
        cursors: head.cursors,
        rings,
        blobs: blobs(vault, &records, &request.blobs),
        records,
    })
}

fn ring(ring: &assignment::Ring) -> (u32, Arc<Ring>) {
    let stored = Ring {
        number: ring.number,
        before: ring.before,
        digest: ring.digest,
        members: ring.members.iter().map(|member| (member.id, member.weight)).collect(),
        checkpoint: ring.checkpoint.clone(),
        forgotten: 0,
    };
    (ring.frontend_id, Arc::new(stored))
}

/// The contents that match their ids. A version is a keyed hash of the name and contents, so no others can.
fn blobs(vault: &Vault, records: &[(u64, Record)], contents: &[assignment::Blob]) -> Vec<Blob> {
    let mut described: BTreeMap<String, &Blob> = BTreeMap::new();
    for (_, record) in records {
        if let Record::Service { blobs, .. } = record {
            described.extend(blobs.iter().map(|blob| (blob.id(), &**blob)));
        }
    }
    let encrypt = |offered: &assignment::Blob| {
        let blob = vault.seal(described.remove(&offered.id)?.clone(), &Content(offered.content.clone()));
        (blob.id() == offered.id).then_some(blob)
    };
    contents.iter().filter_map(encrypt).collect()
}

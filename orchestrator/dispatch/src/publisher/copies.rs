//! Encrypted copies of the state's records, which travel with assignments so that a restored server can get them back.
//!
//! A copy is the generation in which it was made, followed by the record's compressed JSON, encrypted with the vault's
//! key and bound to the record's key. Hosts can neither read nor forge one.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use prost::bytes::Bytes;
use remuda_api::assignment::buckets::{Bucketed, Digests};
use remuda_api::assignment::{Assignment, COPIES_FEATURE, Delta, StateCopy};
use remuda_api::blob::Content;
use remuda_api::link::{Update, UpdateKind};
use remuda_decide::publish::digest;
use remuda_decide::restore::{self, Head, Key, Record};
use remuda_decide::state::{Ring, State};
use sha2::{Digest, Sha256};

use remuda_storage::vault::Vault;

/// Of the digests in the head, which every host receives with every generation.
const DIGEST_BYTES: usize = 16;

/// The copies that one host stores, in key order.
pub type HostCopies = Arc<Vec<Arc<(Key, StateCopy)>>>;

/// Encrypts bytes under a name, as [`Vault::seal_bytes`] does.
pub type Encrypt<'a> = &'a dyn Fn(&str, &[u8]) -> Content;

/// The current copies. A record is encrypted once, for all its holders, and again only when it changes.
#[derive(Default)]
pub struct Copies {
    entries: BTreeMap<Key, Entry>,
    rings: BTreeMap<u32, (Arc<Ring>, [u8; 32])>,
    hosts: BTreeMap<u32, HostCopies>,
    inventory: restore::inventory::Cache,
    /// The fingerprint of the secrets key that `entries` are encrypted with.
    secrets_key: Option<String>,
    key_digest: u64,
}

struct Entry {
    record: Record,
    digest: [u8; 32],
    /// Equal for two copies if a host may keep the one in place of the other.
    identity: u64,
    copy: Arc<(Key, StateCopy)>,
}

impl Copies {
    pub fn follow(&mut self, state: &State, encrypt: Encrypt<'_>) {
        let able = state.nodes.keys().filter(|id| state.has_feature(**id, COPIES_FEATURE));
        let mut hosts: BTreeMap<u32, Vec<Arc<(Key, StateCopy)>>> = able.map(|id| (*id, Vec::new())).collect();
        if hosts.is_empty() {
            *self = Copies::default();
            return;
        }
        let head = (Record::Head(self.head(state)), hosts.keys().copied().collect());
        let mut earlier = std::mem::take(&mut self.entries);
        if self.secrets_key != state.fleet.accepted_secrets_key {
            self.secrets_key.clone_from(&state.fleet.accepted_secrets_key);
            self.key_digest = digest(self.secrets_key.as_deref().unwrap_or_default().as_bytes());
            earlier.clear();
        }
        // The head proves a host's generation, so it is renewed even if its contents are the same.
        earlier.remove(&Key::Head);
        let mut entries = Vec::with_capacity(earlier.len() + 1);
        for (record, holders) in std::iter::once(head).chain(restore::records_cached(state, &mut self.inventory)) {
            let key = record.key();
            let Some(entry) = Entry::of(record, earlier.remove(&key), state.revision, encrypt) else { continue };
            for holder in holders {
                let is_new = |copies: &&mut Vec<_>| copies.last().is_none_or(|last| !Arc::ptr_eq(last, &entry.copy));
                hosts.get_mut(&holder).filter(is_new).into_iter().for_each(|copies| copies.push(entry.copy.clone()));
            }
            entries.push((key, entry));
        }
        self.entries = entries.into_iter().collect();
        self.hosts = hosts.into_iter().map(|(id, copies)| (id, Arc::new(copies))).collect();
    }

    pub fn of_host(&self, node_id: u32) -> HostCopies {
        self.hosts.get(&node_id).cloned().unwrap_or_default()
    }

    /// Adds the digests of a host's copies to their buckets.
    pub(super) fn add_digests(&self, node_id: u32, digests: &mut Digests) {
        let copies = self.hosts.get(&node_id).into_iter().flat_map(|copies| copies.iter());
        for entry in copies.filter_map(|copy| self.entries.get(&copy.0)) {
            digests.add(entry.copy.1.bucket(), entry.identity ^ self.key_digest);
        }
    }

    fn head(&mut self, state: &State) -> Head {
        let hashed = |(id, ring): (&u32, &Arc<Ring>)| {
            let known = self.rings.get(id).filter(|(earlier, _)| Arc::ptr_eq(earlier, ring));
            (*id, (ring.clone(), known.map_or_else(|| ring_digest(*id, ring), |(_, digest)| *digest)))
        };
        self.rings = state.rings.iter().map(hashed).collect();
        Head {
            cursors: state.fleet.cursors.clone(),
            roster: roster_digest(state.nodes.keys(), state.services.keys()),
            rings: rings_digest(self.rings.values().map(|(_, digest)| *digest)),
        }
    }
}

impl Entry {
    fn of(record: Record, earlier: Option<Entry>, generation: u64, encrypt: Encrypt<'_>) -> Option<Entry> {
        if earlier.as_ref().is_some_and(|earlier| earlier.record.is_shared_with(&record)) {
            return earlier;
        }
        let key = record.key();
        let json = record.encode().inspect_err(|error| tracing::error!(%error, %key, "cannot copy a record")).ok()?;
        let compressed = lz4_flex::block::compress_prepend_size(&json);
        let digest: [u8; 32] = Sha256::digest(&compressed).into();
        if let Some(earlier) = earlier.filter(|earlier| earlier.digest == digest) {
            return Some(Entry { record, ..earlier });
        }
        let name = key.to_string();
        let data = encrypt(&label(&name), &[&generation.to_be_bytes()[..], &compressed].concat()).0.into();
        // The large kinds stay valid under a new leader. The others can return to earlier contents, for example when a
        // key is revoked, and only a copy with the newer generation then wins over a backup.
        let is_large = matches!(key, Key::Stack(_) | Key::Service(_) | Key::Host(_));
        let version = if is_large { 0 } else { generation };
        let identity = self::digest(&[&version.to_be_bytes()[..], &digest].concat());
        Some(Entry { record, digest, identity, copy: Arc::new((key, StateCopy { key: name, data })) })
    }
}

/// The generation and record in a copy, or `None` if it was not made with this vault's key or was altered.
pub fn open(vault: &Vault, copy: &StateCopy) -> Option<(u64, Record)> {
    let bytes = vault.open_current(&label(&copy.key), &Content(copy.data.to_vec()))?;
    let (generation, compressed) = bytes.split_first_chunk::<8>()?;
    let json = lz4_flex::block::decompress_size_prepended(compressed).ok()?;
    Some((u64::from_be_bytes(*generation), Record::decode(&json).ok()?))
}

fn label(key: &str) -> String {
    format!("state-copy/{key}")
}

/// The bytes to append to an encoded [`Update`] so that it also leads from the copies `before` to `after`. `None` stands
/// for a full assignment. Protobuf merges concatenated messages.
pub fn update(before: Option<&HostCopies>, after: &HostCopies) -> Bytes {
    let copies = unshared(after, before)
        .filter(|copy| before.and_then(|before| find(before, &copy.0)).is_none_or(|sent| !Arc::ptr_eq(sent, copy)));
    let copies = copies.map(|copy| copy.1.clone()).collect();
    let kind = match before {
        None => UpdateKind::Full(Assignment { copies, ..Assignment::default() }),
        Some(before) => {
            let removed = unshared(before, Some(after)).filter(|copy| find(after, &copy.0).is_none());
            let removed_copies = removed.map(|copy| copy.1.key.clone()).collect();
            UpdateKind::Delta(Delta { copies, removed_copies, ..Delta::default() })
        }
    };
    Update { kind: Some(kind) }.encode_to_vec().into()
}

/// The copies that `other` does not have at the same position. Few change from one generation to the next.
fn unshared<'a>(copies: &'a HostCopies, other: Option<&HostCopies>) -> impl Iterator<Item = &'a Arc<(Key, StateCopy)>> {
    let is_shared =
        move |at: usize, copy| other.and_then(|other| other.get(at)).is_some_and(|one| Arc::ptr_eq(one, copy));
    copies.iter().enumerate().filter(move |(at, copy)| !is_shared(*at, copy)).map(|(_, copy)| copy)
}

fn find<'a>(copies: &'a HostCopies, key: &Key) -> Option<&'a Arc<(Key, StateCopy)>> {
    copies.binary_search_by(|other| other.0.cmp(key)).ok().map(|at| &copies[at])
}

/// Both lists are in ascending order.
pub fn roster_digest<'a>(
    hosts: impl ExactSizeIterator<Item = &'a u32>,
    services: impl Iterator<Item = &'a u32>,
) -> String {
    let mut bytes = (hosts.len() as u64).to_be_bytes().to_vec();
    bytes.extend(hosts.chain(services).flat_map(|id| id.to_be_bytes()));
    hex::encode(&Sha256::digest(bytes)[..DIGEST_BYTES])
}

/// Covers every field that assignments carry.
pub fn ring_digest(frontend_id: u32, ring: &Ring) -> [u8; 32] {
    let mut hash = Sha256::new();
    let numbers = [frontend_id.into(), ring.number, ring.before, ring.digest, ring.members.len() as u64];
    let members = ring.members.iter().map(|(id, weight)| u64::from(*id) << 32 | u64::from(*weight));
    numbers.into_iter().chain(members).for_each(|number| hash.update(number.to_be_bytes()));
    hash.chain_update(&ring.checkpoint).finalize().into()
}

pub fn rings_digest(digests: impl Iterator<Item = [u8; 32]>) -> String {
    hex::encode(&digests.fold(Sha256::new(), Sha256::chain_update).finalize()[..DIGEST_BYTES])
}

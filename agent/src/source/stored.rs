//! The last assignment from the stream, on disk: a restarted agent goes by it while it has no orchestrator.
//!
//! The whole is one file, replaced whole or not at all; each delta since is a record at the end of another, so that
//! storing a change costs what changed. Records that were not flushed survive the agent's end, and only the machine's
//! not: then its maps are gone, too, and the assignment is a moment old.
//!
//! What secrets and configs hold is left out: units that run have it in memory, and go on with it. Registry credentials
//! are left out too; the server sends both again on every connection.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use prost::Message;
use remuda_api::assignment::{Assignment, Delta, Environment};
use remuda_sys::durable;

/// Inside the data directory: the whole, and the deltas since.
const FILE: &str = "assignment";
const DELTAS_FILE: &str = "assignment.deltas";
pub(crate) const FILES: [&str; 3] = [super::resume::FILE, DELTAS_FILE, FILE];
/// Before each record: its length and digest.
const HEAD_LEN: usize = 12;
/// Starts the file in an encrypted environment. No protobuf message starts so, and an agent that cannot encrypt
/// therefore waits for the server instead of sending clear text.
const ENCRYPTED_PREFIX: &[u8] = &[0];

/// What is stored; one agent writes it.
pub struct Store {
    data_dir: PathBuf,
    /// None: what is stored is not what is held, so the next to be stored is the whole.
    deltas: Option<File>,
    deltas_bytes: u64,
    is_flushed: bool,
    has_prefix: bool,
}

impl Store {
    /// Opens what is stored and returns it; none if nothing is, or if it cannot be read, which is said.
    pub fn open(data_dir: &Path) -> (Store, Option<Assignment>) {
        let mut store =
            Store { data_dir: data_dir.to_owned(), deltas: None, deltas_bytes: 0, is_flushed: true, has_prefix: false };
        let loaded = store.load().unwrap_or_else(|error| {
            tracing::warn!("cannot read the stored assignment; waiting for the server: {error}");
            None
        });
        (store, loaded)
    }

    fn load(&mut self) -> io::Result<Option<Assignment>> {
        let Some(bytes) = read(&self.data_dir.join(FILE))? else { return Ok(None) };
        let mut assignment =
            Assignment::decode(bytes.strip_prefix(ENCRYPTED_PREFIX).unwrap_or(&bytes)).map_err(io::Error::other)?;
        self.has_prefix = bytes.starts_with(ENCRYPTED_PREFIX);
        let deltas = read(&self.data_dir.join(DELTAS_FILE))?.unwrap_or_default();
        let good = replay(&mut assignment, &deltas);
        let file = self.open_deltas()?;
        // A record that was cut off by a crash, and whatever followed.
        file.set_len(good as u64)?;
        (self.deltas, self.deltas_bytes) = (Some(file), good as u64);
        Ok(Some(assignment))
    }

    /// Replaces what is stored by the whole.
    pub fn save(&mut self, assignment: &Assignment) -> io::Result<()> {
        self.deltas = None;
        let environment = without_credentials(assignment.environment.as_ref());
        let open = Assignment { blobs: Vec::new(), environment, ..assignment.clone() };
        self.has_prefix = open.fleet.as_ref().is_some_and(|fleet| fleet.encryption.is_some());
        let mut bytes = if self.has_prefix { ENCRYPTED_PREFIX.to_vec() } else { Vec::new() };
        open.encode(&mut bytes).map_err(io::Error::other)?;
        durable::write(&self.data_dir.join(FILE), &bytes, 0o600)?;
        // Should we die before: deltas that do not follow are passed over.
        let file = self.open_deltas()?;
        file.set_len(0)?;
        (self.deltas, self.deltas_bytes, self.is_flushed) = (Some(file), 0, true);
        Ok(())
    }

    /// Adds a delta to what is stored. False: the whole is to be stored instead.
    pub fn add(&mut self, delta: &Delta) -> io::Result<bool> {
        let Some(mut file) = self.deltas.take() else { return Ok(false) };
        if delta.fleet.as_ref().is_some_and(|fleet| fleet.encryption.is_some() != self.has_prefix) {
            return Ok(false);
        }
        let bytes = record(delta);
        file.write_all(&bytes)?;
        (self.deltas, self.deltas_bytes, self.is_flushed) = (Some(file), self.deltas_bytes + bytes.len() as u64, false);
        Ok(true)
    }

    /// So many bytes are read again by the next agent.
    pub fn deltas_bytes(&self) -> u64 {
        self.deltas_bytes
    }

    /// From here on, what was added survives the machine's end.
    pub fn flush(&mut self) -> io::Result<()> {
        match self.deltas.as_ref().filter(|_| !self.is_flushed) {
            Some(file) => file.sync_data(),
            None => Ok(()),
        }?;
        self.is_flushed = true;
        Ok(())
    }

    /// Flushes, and returns whether the newest generation is on disk.
    pub(super) fn make_durable(&mut self) -> bool {
        self.deltas.is_some() && self.flush().is_ok()
    }

    fn open_deltas(&self) -> io::Result<File> {
        OpenOptions::new().append(true).create(true).mode(0o600).open(self.data_dir.join(DELTAS_FILE))
    }
}

/// Removes what is stored.
pub fn forget(data_dir: &Path) -> io::Result<()> {
    for file in FILES {
        match std::fs::remove_file(data_dir.join(file)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn without_credentials(environment: Option<&Environment>) -> Option<Environment> {
    environment.map(|environment| Environment { registries: Vec::new(), ..environment.clone() })
}

/// Length and digest, little-endian, then the delta.
fn record(delta: &Delta) -> Vec<u8> {
    let bytes = match delta.blobs.is_empty() && delta.environment.is_none() {
        true => delta.encode_to_vec(),
        false => {
            let environment = without_credentials(delta.environment.as_ref());
            Delta { blobs: Vec::new(), environment, ..delta.clone() }.encode_to_vec()
        }
    };
    let head = [(bytes.len() as u32).to_le_bytes().as_slice(), &digest(&bytes).to_le_bytes()].concat();
    [head, bytes].concat()
}

/// Applies every whole record that follows; those of an older whole are passed over. Returns where the good ones end.
fn replay(assignment: &mut Assignment, bytes: &[u8]) -> usize {
    let mut good = 0;
    while let Some((head, rest)) = bytes[good..].split_at_checked(HEAD_LEN) {
        let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        let Some(body) = rest.get(..len).filter(|body| head[4..] == digest(body).to_le_bytes()) else { break };
        let Ok(delta) = Delta::decode(body) else { break };
        if delta.to > assignment.generation && assignment.apply(delta).is_err() {
            break;
        }
        good += HEAD_LEN + len;
    }
    good
}

/// FNV-1a, 64 bits: tells a record that was cut off, not one that was forged.
fn digest(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod encryption_tests {
    use remuda_api::assignment::Fleet;

    use super::*;

    #[test]
    fn the_assignment_of_an_encrypted_environment_is_not_a_plain_message() {
        let dir = tempfile::tempdir().expect("a directory");
        let is_plain = || Assignment::decode(std::fs::read(dir.path().join(FILE)).expect("stored").as_slice()).is_ok();
        let (mut store, _) = Store::open(dir.path());
        store.save(&Assignment::default()).expect("stored");
        assert!(is_plain());
        let fleet = Some(Fleet { encryption: Some(Default::default()), ..Fleet::default() });
        assert!(!store.add(&Delta { fleet: fleet.clone(), ..Delta::default() }).expect("no error"));
        let encrypted = Assignment { fleet, ..Assignment::default() };
        store.save(&encrypted).expect("stored");
        assert!(!is_plain());
        assert_eq!(Store::open(dir.path()).1, Some(encrypted));
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Blob, BlockSet, Registry};

    use super::*;
    use remuda_agent_model::desired::fixtures::two_hosts;

    fn stored(data_dir: &Path) -> Option<Assignment> {
        Store::open(data_dir).1
    }

    /// The assignment, and the one after each of two deltas.
    fn three() -> [Assignment; 3] {
        let first = two_hosts();
        let mut second = Assignment { generation: 8, ..first.clone() };
        second.services[0].vip = "10.43.0.77".into();
        let mut third = Assignment { generation: 12, ..second.clone() };
        third.endpoints.pop();
        third.block_sets.push(BlockSet::new("a", ["203.0.113.0/24".parse().expect("a network")], 9));
        [first, second, third]
    }

    #[test]
    fn what_was_saved_and_added_is_loaded_again() {
        let folder = tempfile::tempdir().expect("a folder");
        let (mut store, nothing) = Store::open(folder.path());
        assert_eq!(nothing, None);
        let [first, second, third] = three();
        assert!(!store.add(&first.delta_to(&second)).expect("told"), "there is nothing it could follow");
        store.save(&first).expect("saved");
        assert_eq!(stored(folder.path()), Some(first.clone()));
        assert!(store.add(&first.delta_to(&second)).expect("added"));
        assert_eq!(stored(folder.path()), Some(second.clone()));
        drop(store);
        let (mut next, _) = Store::open(folder.path());
        assert!(next.add(&second.delta_to(&third)).expect("added by the next agent"));
        next.flush().expect("flushed");
        assert_eq!(stored(folder.path()), Some(third));
        forget(folder.path()).expect("forgotten");
        assert_eq!(stored(folder.path()), None);
    }

    #[test]
    fn what_a_secret_holds_is_in_no_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let secret = |id: &str| Blob { id: id.into(), content: b"hunter2".to_vec() };
        let first = Assignment { blobs: vec![secret("secret/a@1")], ..two_hosts() };
        let second = Assignment { generation: 8, blobs: vec![secret("secret/b@1")], ..first.clone() };
        let (mut store, _) = Store::open(folder.path());
        store.save(&first).expect("saved");
        assert!(store.add(&first.delta_to(&second)).expect("added"));
        for file in [FILE, DELTAS_FILE] {
            let bytes = std::fs::read(folder.path().join(file)).expect("written");
            assert!(!bytes.is_empty() && !bytes.windows(7).any(|bytes| bytes == b"hunter2"), "{file}");
        }
        assert_eq!(stored(folder.path()), Some(Assignment { blobs: Vec::new(), ..second }));
    }

    #[test]
    fn registry_passwords_are_not_stored() {
        let folder = tempfile::tempdir().expect("a folder");
        let logged_in = |generation: u64, username: &str| {
            let mut assignment = Assignment { generation, ..two_hosts() };
            let registry =
                Registry { address: "localhost".into(), username: username.into(), password: "hunter2".into() };
            assignment.environment.get_or_insert_default().registries = vec![registry];
            assignment
        };
        let (first, second) = (logged_in(7, "ann"), logged_in(8, "bob"));
        let (mut store, _) = Store::open(folder.path());
        store.save(&first).expect("saved");
        assert!(store.add(&first.delta_to(&second)).expect("added"));
        for file in [FILE, DELTAS_FILE] {
            let bytes = std::fs::read(folder.path().join(file)).expect("written");
            assert!(!bytes.is_empty() && !bytes.windows(7).any(|bytes| bytes == b"hunter2"), "{file}");
        }
        assert_eq!(stored(folder.path()), Some(Assignment { generation: 8, ..two_hosts() }));
    }

    #[test]
    fn a_record_that_was_cut_off_anywhere_costs_itself_alone() {
        let [first, second, third] = three();
        let (one, two) = (record(&first.delta_to(&second)), record(&second.delta_to(&third)));
        let all = [one.clone(), two].concat();
        for len in 0..=all.len() {
            let mut assignment = first.clone();
            let good = replay(&mut assignment, &all[..len]);
            let expected = if len == all.len() {
                (&third, len)
            } else if len >= one.len() {
                (&second, one.len())
            } else {
                (&first, 0)
            };
            assert_eq!((&assignment, good), expected, "{len} bytes of {}", all.len());
        }
        let folder = tempfile::tempdir().expect("a folder");
        let (mut store, _) = Store::open(folder.path());
        store.save(&first).expect("saved");
        std::fs::write(folder.path().join(DELTAS_FILE), &all[..all.len() - 1]).expect("written");
        let (mut store, loaded) = Store::open(folder.path());
        assert_eq!(loaded, Some(second.clone()));
        assert!(store.add(&second.delta_to(&third)).expect("added behind the last good one"));
        assert_eq!(stored(folder.path()), Some(third));
    }

    #[test]
    fn deltas_older_than_the_whole_are_passed_over() {
        let [first, second, third] = three();
        let folder = tempfile::tempdir().expect("a folder");
        let (mut store, _) = Store::open(folder.path());
        store.save(&first).expect("saved");
        store.add(&first.delta_to(&second)).expect("added");
        // As if it had died between the two files.
        durable::write(&folder.path().join(FILE), &third.encode_to_vec(), 0o600).expect("written");
        assert_eq!(stored(folder.path()), Some(third));
    }
}

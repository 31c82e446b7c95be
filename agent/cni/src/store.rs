//! The attachments of a host and their addresses.
//!
//! An attachment is stored before its interface is created and deleted after that is removed, so an address is never
//! given out twice, whenever the agent is killed. No network namespace survives a reboot. The file is therefore named
//! after the boot, and needs an atomic rename but no `fsync`.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use ipnetwork::Ipv4Network;
use serde::{Deserialize, Serialize};

use crate::message::{Container, Key};

/// In the agent's data directory.
pub const DIRECTORY: &str = "attachments";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    pub container: Container,
    pub ip: Ipv4Addr,
    /// Identifies the network namespace, because its path can come to name another one.
    pub netns_cookie: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Contents {
    attachments: Vec<Attachment>,
    /// The address that was allocated last.
    last_ip: Option<Ipv4Addr>,
}

#[derive(Debug)]
pub struct Store {
    path: PathBuf,
    contents: Contents,
}

impl Store {
    /// Reads the attachments of this boot, and deletes those of earlier ones.
    pub fn open(data_dir: &Path, boot_id: &str) -> io::Result<Store> {
        let directory = data_dir.join(DIRECTORY);
        let store = Store::read(data_dir, boot_id)?;
        fs::create_dir_all(&directory)?;
        for entry in fs::read_dir(&directory)? {
            let other = entry?.path();
            if other != store.path {
                fs::remove_file(other)?;
            }
        }
        Ok(store)
    }

    /// Reads the attachments of this boot, and changes nothing.
    pub fn read(data_dir: &Path, boot_id: &str) -> io::Result<Store> {
        let path = data_dir.join(DIRECTORY).join(format!("{boot_id}.json"));
        let contents = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                let path = path.display();
                io::Error::other(format!(
                    "{path} is damaged ({error}): delete it, then restart the attached containers"
                ))
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Contents::default(),
            Err(error) => return Err(error),
        };
        Ok(Store { path, contents })
    }

    pub fn attachments(&self) -> &[Attachment] {
        &self.contents.attachments
    }

    pub fn find(&self, network: &str, key: &Key) -> Option<&Attachment> {
        self.attachments().iter().find(|one| one.container.network == network && one.container.key == *key)
    }

    /// The next free address of `block`, other than its first two and its last. `is_used` reports those in use elsewhere.
    ///
    /// Addresses are allocated in a cycle, so that other hosts have long dropped an address before it is used again.
    pub fn next_address(&self, block: Ipv4Network, is_used: impl Fn(Ipv4Addr) -> bool) -> Option<Ipv4Addr> {
        let (first, end) = (block.network().to_bits().saturating_add(2), block.broadcast().to_bits());
        let last = self.contents.last_ip.map(Ipv4Addr::to_bits).filter(|ip| (first..end).contains(ip));
        let start = last.map_or(first, |ip| ip + 1);
        let mut cycle = (start..end).chain(first..start).map(Ipv4Addr::from_bits);
        cycle.find(|ip| !is_used(*ip) && self.attachments().iter().all(|one| one.ip != *ip))
    }

    /// Nothing changes if the file cannot be written.
    pub fn insert(&mut self, attachment: Attachment) -> io::Result<()> {
        let mut contents = self.contents.clone();
        contents.last_ip = Some(attachment.ip);
        contents.attachments.push(attachment);
        self.replace(contents)
    }

    /// Releases an address. Nothing changes if the file cannot be written.
    pub fn remove(&mut self, ip: Ipv4Addr) -> io::Result<()> {
        let mut contents = self.contents.clone();
        contents.attachments.retain(|one| one.ip != ip);
        self.replace(contents)
    }

    fn replace(&mut self, contents: Contents) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, serde_json::to_vec(&contents)?)?;
        fs::rename(&temporary, &self.path)?;
        self.contents = contents;
        Ok(())
    }
}

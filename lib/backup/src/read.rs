//! Reads and verifies an archive as a stream.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Write};

use ring::digest::{Context, SHA256};

use crate::encryption;
use crate::entry::{Entry, MANIFEST_PATH};
use crate::error::Error;
use crate::manifest::{FORMAT, Manifest};
use crate::write::Hashed;

/// All files except image files are held in memory. The state of 30,000 containers has less than 100 MB.
const MEMORY_MAX_BYTES: u64 = 2 << 30;
const MANIFEST_MAX_BYTES: u64 = 4 << 20;
const BUFFER_BYTES: usize = 64 << 10;
const TAR_BLOCK_BYTES: usize = 512;

/// A verified archive.
#[derive(Default)]
pub struct Contents {
    pub manifest: Manifest,
    /// All files except image files.
    pub files: BTreeMap<Entry, Vec<u8>>,
    /// The environment and hex digest of each image file.
    pub image_files: BTreeSet<(u32, String)>,
}

/// Reads a whole archive and verifies it. The passphrase is used only if the archive is encrypted.
pub fn verify(input: impl Read, passphrase: Option<&str>) -> Result<Contents, Error> {
    extract(input, passphrase, |_, _| Ok(io::sink()))
}

/// Like [`verify`], and copies each image file to the output that `create` returns for its environment and hex digest.
/// If the result is an error, the outputs must be discarded.
pub fn extract<W: Write>(
    mut input: impl Read,
    passphrase: Option<&str>,
    create: impl FnMut(u32, &str) -> io::Result<W>,
) -> Result<Contents, Error> {
    let start = read_up_to(&mut input, MANIFEST_PATH.len().max(encryption::MAGIC.len()) as u64)?;
    let mut input = BufReader::with_capacity(BUFFER_BYTES, start.as_slice().chain(input));
    if start.starts_with(encryption::MAGIC) {
        read_plain(&mut encryption::decrypt(input, passphrase.ok_or(Error::NeedsPassphrase)?)?, create)
    } else if start.starts_with(MANIFEST_PATH.as_bytes()) {
        read_plain(&mut input, create)
    } else {
        Err(Error::NotABackup)
    }
}

fn read_plain<W: Write>(
    input: &mut dyn Read,
    mut create: impl FnMut(u32, &str) -> io::Result<W>,
) -> Result<Contents, Error> {
    let mut archive = tar::Archive::new(Hashed::new(input));
    // In raw mode, extension headers are ordinary entries, and are rejected like any other unknown file.
    let mut files = archive.entries().map_err(Error::of_input)?.raw(true);
    let first = files.next().ok_or(Error::NotABackup)?.map_err(Error::of_input)?;
    let mut contents = Contents { manifest: manifest(first)?, ..Contents::default() };
    let (mut memory_bytes, mut damaged_image) = (0_u64, None);
    for file in files {
        let mut file = file.map_err(Error::of_input)?;
        let path = String::from_utf8_lossy(&file.path_bytes()).into_owned();
        let entry = Entry::parse(&path).filter(|entry| contents.accepts(entry));
        let entry = entry.filter(|_| file.header().entry_type().is_file());
        match entry.ok_or_else(|| Error::Damaged(format!("it contains the unexpected file {path:?}")))? {
            Entry::ImageFile(id, digest) => {
                if copy(&mut file, create(id, &digest).map_err(Error::Write)?)? != digest {
                    damaged_image = Some(digest.clone());
                }
                contents.image_files.insert((id, digest));
            }
            entry => {
                memory_bytes = memory_bytes.saturating_add(file.size());
                if memory_bytes > MEMORY_MAX_BYTES {
                    return Err(Error::Damaged(format!("{path} is too large")));
                }
                contents.files.insert(entry, read_up_to(file, MEMORY_MAX_BYTES)?);
            }
        }
    }
    check_trailer(archive.into_inner())?;
    contents.check_complete()?;
    // With a correct checksum, the file was damaged before it entered the archive.
    damaged_image.map_or(Ok(contents), |digest| Err(Error::DamagedImage(digest)))
}

fn manifest(file: tar::Entry<'_, impl Read>) -> Result<Manifest, Error> {
    #[derive(serde::Deserialize)]
    struct Versioned {
        format: u64,
    }
    if *file.path_bytes() != *MANIFEST_PATH.as_bytes() {
        return Err(Error::NotABackup);
    }
    let json = read_up_to(file, MANIFEST_MAX_BYTES)?;
    let invalid = |error| Error::Damaged(format!("its manifest is invalid: {error}"));
    // A newer manifest can have other fields, so the version is read first.
    if serde_json::from_slice::<Versioned>(&json).map_err(invalid)?.format > FORMAT {
        return Err(Error::Newer);
    }
    serde_json::from_slice(&json).map_err(invalid)
}

fn check_trailer(mut input: Hashed<&mut dyn Read>) -> Result<(), Error> {
    // The tar parser stops after the first of the two empty blocks that end a tar file.
    read_up_to(&mut input, TAR_BLOCK_BYTES as u64)?;
    let (input, expected) = input.finish();
    // The extra byte detects appended data.
    let found = read_up_to(input, expected.len() as u64 + 1)?;
    match found.len() {
        _ if found == expected.as_bytes() => Ok(()),
        len if len < expected.len() => Err(Error::Damaged("its end is missing".into())),
        _ => Err(Error::Damaged("its checksum does not match".into())),
    }
}

/// Returns the hex SHA-256 of the copied bytes.
fn copy(input: &mut impl Read, mut output: impl Write) -> Result<String, Error> {
    let (mut hash, mut buffer) = (Context::new(&SHA256), vec![0; BUFFER_BYTES]);
    loop {
        let len = input.read(&mut buffer).map_err(Error::of_input)?;
        if len == 0 {
            output.flush().map_err(Error::Write)?;
            return Ok(hex::encode(hash.finish()));
        }
        hash.update(&buffer[..len]);
        output.write_all(&buffer[..len]).map_err(Error::Write)?;
    }
}

fn read_up_to(input: impl Read, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    input.take(max_bytes).read_to_end(&mut bytes).map_err(Error::of_input)?;
    Ok(bytes)
}

impl Contents {
    /// Whether the entry is new, and belongs to the server or to an environment of the manifest.
    fn accepts(&self, entry: &Entry) -> bool {
        let is_repeated = match entry {
            Entry::ImageFile(id, digest) => self.image_files.contains(&(*id, digest.clone())),
            other => self.files.contains_key(other),
        };
        let is_listed = |id| self.manifest.environments.iter().any(|environment| environment.id == id);
        !is_repeated && entry.environment().is_none_or(is_listed)
    }

    fn check_complete(&self) -> Result<(), Error> {
        let ids = self.manifest.environments.iter().map(|environment| environment.id);
        let required = ids.flat_map(|id| [Entry::Records(id), Entry::SecretsKey(id)]);
        match required.chain([Entry::CaCertificate, Entry::CaKey]).find(|entry| !self.files.contains_key(entry)) {
            Some(entry) => Err(Error::Damaged(format!("{} is missing", entry.path()))),
            None if self.manifest.environments.is_empty() => Err(Error::Damaged("it has no environment".into())),
            None => Ok(()),
        }
    }
}

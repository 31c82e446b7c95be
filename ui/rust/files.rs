//! Where the UI's files come from: the binary, or a directory.

use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::read::GzDecoder;

/// In the server's environment: the directory to serve instead of the embedded UI.
pub const DIRECTORY_ENV: &str = "REMUDA_UI_DIR";
/// A file is served from memory, to clients without a login.
const FILE_MAX_BYTES: u64 = 8 << 20;

const BUILT_IN: &[Embedded] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

pub struct Embedded {
    pub(crate) path: &'static str,
    pub(crate) digest: &'static str,
    pub(crate) gzip: &'static [u8],
}

pub enum Files {
    /// Empty if the binary was built without the UI.
    Embedded(&'static [Embedded]),
    Directory(PathBuf),
}

pub(crate) enum File {
    Embedded(&'static Embedded),
    Read(Bytes),
}

impl Files {
    pub fn built_in() -> Files {
        Files::Embedded(BUILT_IN)
    }

    /// The directory that [`DIRECTORY_ENV`] names, and otherwise the embedded files.
    pub fn from_environment() -> Files {
        let directory = std::env::var_os(DIRECTORY_ENV).filter(|directory| !directory.is_empty());
        directory.map_or_else(Files::built_in, |directory| Files::Directory(directory.into()))
    }

    pub(crate) fn find(&self, path: &str) -> Option<File> {
        match self {
            Files::Embedded(all) => all.iter().find(|file| file.path == path).map(File::Embedded),
            Files::Directory(directory) => read(directory, path).map(|content| File::Read(content.into())),
        }
    }
}

/// Never reads a hidden file, or one outside the directory.
fn read(directory: &Path, path: &str) -> Option<Vec<u8>> {
    let relative = path.strip_prefix('/').filter(|_| !path.contains("/."))?;
    let file = directory.join(relative).canonicalize().ok()?;
    let is_small_file = file.metadata().is_ok_and(|about| about.is_file() && about.len() <= FILE_MAX_BYTES);
    (is_small_file && file.starts_with(directory.canonicalize().ok()?)).then(|| std::fs::read(file).ok())?
}

impl File {
    pub(crate) fn digest(&self) -> Option<&'static str> {
        if let File::Embedded(file) = self { Some(file.digest) } else { None }
    }

    pub(crate) fn gzip(&self) -> Option<Bytes> {
        if let File::Embedded(file) = self { Some(Bytes::from_static(file.gzip)) } else { None }
    }

    pub(crate) fn plain(&self) -> Bytes {
        match self {
            File::Read(content) => content.clone(),
            File::Embedded(file) => {
                let mut content = Vec::new();
                GzDecoder::new(file.gzip).read_to_end(&mut content).expect("the build script wrote valid gzip");
                content.into()
            }
        }
    }
}

//! Two builds of the product to go back and forth between, as an operator does: another file takes the place of the
//! program, and its processes are started again.
//!
//! The other build is the same program with another kernel object in it, whose maps have other sizes: an agent of either
//! must take over every map from the other. `REMUDA_OTHER_BUILD` names a real one instead, of a release say.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The binary that `REMUDA_TEST_BINARY` names, or else the test build.
pub fn under_test() -> PathBuf {
    std::env::var_os("REMUDA_TEST_BINARY").map_or_else(|| remuda_lab::built("remuda"), PathBuf::from)
}

/// A program file of a lab's own; removed when dropped.
pub struct Program {
    path: PathBuf,
    own: Vec<u8>,
    other: Vec<u8>,
}

impl Program {
    /// This build, under a name of its own.
    pub fn installed(name: &str) -> Result<Program> {
        Program::with_other(name, std::env::var_os("REMUDA_OTHER_BUILD").map(PathBuf::from))
    }

    /// The same, with the program at `other` as the other build.
    pub fn with_other(name: &str, other: Option<PathBuf>) -> Result<Program> {
        let own = read(&under_test())?;
        let other = match other {
            Some(path) => read(&path)?,
            None => with_other_maps(&own)?,
        };
        let path = std::env::temp_dir().join(format!("remuda-{name}-{}", std::process::id()));
        let program = Program { path, own, other };
        program.install(&program.own)?;
        Ok(program)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What is started from now on is the other build.
    pub fn upgrade(&self) -> Result<()> {
        self.install(&self.other)
    }

    /// What is started from now on is this build again.
    pub fn go_back(&self) -> Result<()> {
        self.install(&self.own)
    }

    /// Running processes keep the file they were started from.
    fn install(&self, program: &[u8]) -> Result<()> {
        use std::os::unix::fs::PermissionsExt;
        let beside = self.path.with_extension("new");
        fs::write(&beside, program).with_context(|| format!("writing {}", beside.display()))?;
        fs::set_permissions(&beside, fs::Permissions::from_mode(0o755))?;
        fs::rename(&beside, &self.path).with_context(|| format!("installing {}", self.path.display()))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("reading {}", path.display()))
}

fn with_other_maps(program: &[u8]) -> Result<Vec<u8>> {
    let object = remuda_ebpf_object::COMPRESSED;
    let at = program.windows(object.len()).position(|part| part == object);
    let at = at.context("the program was built with another kernel object: build it again")?;
    let mut resized = remuda_ebpf_object::decompress();
    let changed = resize_maps(&mut resized);
    ensure!(changed > 4, "{changed} sizes were found in the kernel object");
    let compressed = miniz_oxide::deflate::compress_to_vec_zlib(&resized, 6);
    ensure!(compressed.len() <= object.len(), "the changed kernel object does not fit into the program");
    let mut other = program.to_vec();
    other[at..at + compressed.len()].copy_from_slice(&compressed);
    Ok(other)
}

/// Doubles what the object says of its maps' sizes; how often. It says them in BTF, as lengths of arrays
/// (`*const [i32; N]`); no other array there has such a length.
fn resize_maps(object: &mut [u8]) -> usize {
    /// `struct btf_type` of an array: no name, BTF_KIND_ARRAY, no size; then element type, index type, length.
    const ARRAY: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0];
    /// Of hash maps.
    const SIZES: [u32; 5] = [4096, 8192, 16384, 32768, 65536];
    let is_size = |at: &usize| {
        let has_index_type = word(object, at + 16) != 0;
        object[*at..].starts_with(&ARRAY) && has_index_type && SIZES.contains(&word(object, at + 20))
    };
    let sizes: Vec<usize> = (0..object.len().saturating_sub(24)).step_by(4).filter(is_size).collect();
    for at in &sizes {
        let doubled = word(object, at + 20) * 2;
        object[at + 20..at + 24].copy_from_slice(&doubled.to_le_bytes());
    }
    sizes.len()
}

fn word(bytes: &[u8], at: usize) -> u32 {
    bytes[at..at + 4].try_into().map_or(0, u32::from_le_bytes)
}

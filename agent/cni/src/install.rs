//! Installs and removes the plugin and its network configuration. Runtimes watch both directories, so every file
//! appears complete or not at all.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::plugin::LOOPBACK;

/// The plugin's file name, its `type` and the name of its network.
pub const NAME: &str = "remuda";
pub const DEFAULT_BIN_DIR: &str = "/opt/cni/bin";
pub const DEFAULT_CONF_DIR: &str = "/etc/cni/net.d";
/// A CRI runtime uses the configuration whose file name sorts first.
const PRIMARY_FILE: &str = "05-remuda.conflist";
const SECONDARY_FILE: &str = "95-remuda.conflist";

/// Where the container runtime looks for plugins and for configurations.
#[derive(Clone, Copy, Debug)]
pub struct Directories<'a> {
    pub bin: &'a Path,
    pub conf: &'a Path,
}

impl Directories<'_> {
    /// Installs `program` as the plugin of the agent at `data_dir`. With `is_primary`, it is the network of all pods.
    pub fn install(&self, program: &Path, data_dir: &Path, is_primary: bool) -> io::Result<()> {
        fs::create_dir_all(self.bin)?;
        let plugin = self.bin.join(NAME);
        if !have_same_contents(program, &plugin).unwrap_or(false) {
            let temporary = plugin.with_extension("new");
            fs::copy(program, &temporary)?;
            fs::set_permissions(&temporary, Permissions::from_mode(0o755))?;
            File::open(&temporary)?.sync_all()?;
            fs::rename(&temporary, &plugin)?;
        }
        if is_primary && self.bin.join(LOOPBACK).symlink_metadata().is_err() {
            symlink(NAME, self.bin.join(LOOPBACK))?;
        }
        // Older runtimes read only `cniVersion`. Newer ones take the highest of `cniVersions` that they know.
        let configuration = json!({
            "cniVersion": "1.0.0",
            "cniVersions": ["1.0.0", "1.1.0"],
            "name": NAME,
            "plugins": [{ "type": NAME, "dataDir": std::path::absolute(data_dir)?, "capabilities": { "portMappings": true } }],
        });
        let (text, path) =
            (format!("{configuration:#}\n"), self.conf.join(if is_primary { PRIMARY_FILE } else { SECONDARY_FILE }));
        fs::create_dir_all(self.conf)?;
        if fs::read_to_string(&path).is_ok_and(|current| current == text) {
            return Ok(());
        }
        remuda_sys::durable::write(&path, text.as_bytes(), 0o644)
    }

    /// The configuration that a CRI runtime prefers to the primary one, if there is any.
    pub fn overriding_configuration(&self) -> Option<PathBuf> {
        let is_configuration = |path: &PathBuf| {
            path.extension().is_some_and(|ending| ["conf", "conflist", "json"].iter().any(|e| ending == *e))
        };
        let paths = fs::read_dir(self.conf).ok()?.flatten().map(|entry| entry.path());
        paths.filter(is_configuration).min().filter(|first| *first < self.conf.join(PRIMARY_FILE))
    }

    /// Removes what [`Directories::install`] has added, and returns the paths. Other plugins stay.
    pub fn uninstall(&self) -> io::Result<Vec<PathBuf>> {
        let loopback =
            Some(self.bin.join(LOOPBACK)).filter(|link| link.read_link().is_ok_and(|to| to == Path::new(NAME)));
        let configurations = [PRIMARY_FILE, SECONDARY_FILE].map(|file| self.conf.join(file));
        let programs = [self.bin.join(NAME), self.bin.join(NAME).with_extension("new")];
        let mut removed = Vec::new();
        for path in configurations.into_iter().chain(loopback).chain(programs) {
            match fs::remove_file(&path) {
                Ok(()) => removed.push(path),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
            }
        }
        Ok(removed)
    }
}

fn have_same_contents(one: &Path, other: &Path) -> io::Result<bool> {
    let (mut one, mut other) = (BufReader::new(File::open(one)?), BufReader::new(File::open(other)?));
    loop {
        let (left, right) = (one.fill_buf()?, other.fill_buf()?);
        let len = left.len().min(right.len());
        if len == 0 || left[..len] != right[..len] {
            return Ok(left.is_empty() && right.is_empty());
        }
        one.consume(len);
        other.consume(len);
    }
}

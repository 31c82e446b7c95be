//! Installs and removes the plugin and its network configuration. Runtimes watch both directories, so every file
//! appears complete or not at all.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::plugin::LOOPBACK;

/// The plugin's file name, its `type` and the name of its network.
pub const NAME: &str = "remuda";
/// The statically linked plugin, which the image has in the directory of `remuda`.
pub const STATIC_PROGRAM: &str = "remuda-cni";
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
        let path = self.conf.join(if is_primary { PRIMARY_FILE } else { SECONDARY_FILE });
        let current = read_json(&path);
        let mut own = json!({ "type": NAME, "dataDir": std::path::absolute(data_dir)?, "capabilities": { "portMappings": true } });
        if is_primary {
            own["skipUnsupportedPorts"] = true.into();
        }
        // Service meshes and operators chain their plugins by appending them to this file.
        let chained = current["plugins"].as_array().into_iter().flatten().filter(|entry| entry["type"] != NAME);
        let plugins: Vec<Value> = std::iter::once(own).chain(chained.cloned()).collect();
        // Older runtimes read only `cniVersion`. Newer ones take the highest of `cniVersions` that they know.
        let configuration = json!({
            "cniVersion": "1.0.0",
            "cniVersions": ["1.0.0", "1.1.0"],
            "name": NAME,
            "plugins": plugins,
        });
        fs::create_dir_all(self.conf)?;
        if current == configuration {
            return Ok(());
        }
        remuda_sys::durable::write(&path, format!("{configuration:#}\n").as_bytes(), 0o644)
    }

    /// The configuration that a CRI runtime prefers to the primary one, unless it also leads to this plugin.
    pub fn overriding_configuration(&self) -> Option<PathBuf> {
        let is_configuration = |path: &PathBuf| {
            path.extension().is_some_and(|ending| ["conf", "conflist", "json"].iter().any(|e| ending == *e))
        };
        let paths = fs::read_dir(self.conf).ok()?.flatten().map(|entry| entry.path());
        let first = paths.filter(is_configuration).min()?;
        (first < self.conf.join(PRIMARY_FILE) && !names_plugin(&read_json(&first))).then_some(first)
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

/// `Null` if the file is missing or is not JSON.
fn read_json(path: &Path) -> Value {
    fs::read(path).ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok()).unwrap_or_default()
}

/// Whether a configuration contains this plugin or refers to its file, as one that Multus generates does.
fn names_plugin(value: &Value) -> bool {
    match value {
        Value::Object(fields) => value["type"] == NAME || fields.values().any(names_plugin),
        Value::Array(elements) => elements.iter().any(names_plugin),
        Value::String(text) => Path::new(text).ends_with(PRIMARY_FILE),
        _ => false,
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

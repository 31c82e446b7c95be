//! The files of release e108c77f, byte for byte as `record_files.py` recorded them.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

fn recorded(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("e108c77f").join(name)
}

/// The content of `interface.txt`, `metrics.txt` or `responses.json`.
pub fn text(name: &str) -> String {
    std::fs::read_to_string(recorded(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// A copy of everything that the release stored, which is deleted when dropped.
///
/// | Path | Content |
/// |---|---|
/// | `server` | A server's data directory, with the state in redb |
/// | `fleet.backup` | A backup of that server |
/// | `etcd.json`, `member` | The keys and values in base64 after its migration to etcd, and its data directory then |
/// | `agent` | An agent's data directory, with a CNI lease |
/// | `config` | A user's `XDG_CONFIG_HOME`, with a context |
pub struct Files(TempDir);

impl Files {
    pub fn unpack() -> Files {
        let dir = tempfile::tempdir().expect("a directory");
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(recorded("files.tar.gz")).current_dir(dir.path());
        assert!(tar.status().expect("tar runs").success());
        Files(dir)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn bytes(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    pub fn json(&self, name: &str) -> Value {
        serde_json::from_slice(&self.bytes(name)).expect("JSON")
    }

    /// Asserts that the JSON file `name` is read as a `T` and written again without loss.
    pub fn assert_whole<T: serde::de::DeserializeOwned + serde::Serialize>(&self, name: &str) {
        let current: T = serde_json::from_value(self.json(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        crate::agent::assert_whole(name, &self.json(name), &current);
    }
}

//! The files of each release since e108c77f, byte for byte as `record_files.py` recorded them.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

/// A recorded release, named by its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release(&'static str);

impl Release {
    pub const E108C77F: Release = Release("e108c77f");
    pub const AB5E4D23: Release = Release("ab5e4d23");
    pub const ALL: [Release; 2] = [Release::E108C77F, Release::AB5E4D23];

    fn recorded(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(self.0).join(name)
    }

    /// The content of `interface.txt`, `metrics.txt` or `responses.json`.
    pub fn text(self, name: &str) -> String {
        std::fs::read_to_string(self.recorded(name)).unwrap_or_else(|error| panic!("{}/{name}: {error}", self.0))
    }

    /// Also prints the commit, so that the output of a failed test names the release.
    pub fn unpack(self) -> Files {
        println!("release {}", self.0);
        let dir = tempfile::tempdir().expect("a directory");
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(self.recorded("files.tar.gz")).current_dir(dir.path());
        assert!(tar.status().expect("tar runs").success());
        Files(dir)
    }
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
/// | `copies` | Since ab5e4d23: the copies of volumes on the agent's host |
pub struct Files(TempDir);

impl Files {
    /// The files of each release in turn.
    pub fn of_each_release() -> impl Iterator<Item = Files> {
        Release::ALL.into_iter().map(Release::unpack)
    }

    /// The files of release e108c77f.
    pub fn unpack() -> Files {
        Release::E108C77F.unpack()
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

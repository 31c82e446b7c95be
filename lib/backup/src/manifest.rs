//! The first file of an archive, which describes the backup.

use serde::{Deserialize, Serialize};

/// The version of the archive layout. It increases with every change that an older reader must not ignore.
pub const FORMAT: u64 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u64,
    /// The server's product version.
    pub version: String,
    /// The format version of the records.
    pub store_format: u64,
    /// Unix time of the backup.
    pub created_ms: u64,
    /// The `ADDRESS:PORT` that the server advertised.
    pub address: String,
    /// The server's command-line flags.
    pub options: Vec<String>,
    /// Whether the layers of pushed images were requested. Their names are always included.
    pub has_images: bool,
    /// The number of requested image files that the server did not have.
    pub missing_image_files: u64,
    /// The default environment is the first.
    pub environments: Vec<Environment>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Environment {
    pub id: u32,
    pub name: String,
    pub revision: u64,
    pub hosts: u64,
    pub stacks: u64,
}

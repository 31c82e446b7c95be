//! The image of all containers: BusyBox, and this machine's `getent` with its glibc.

use std::process::Command;

use anyhow::Result;
use remuda_lab::image::{ARCHITECTURE, single_layer};
use serde_json::json;

pub const NAME: &str = "localhost/getent:1";
const GETENT: &str = "/usr/bin/getent";
/// A tar archive ends with two empty blocks.
const TAR_END_BYTES: usize = 1024;

/// An archive for `docker load`.
pub fn archive() -> Result<Vec<u8>> {
    let mut layer = remuda_tests::image::busybox()?;
    layer.truncate(layer.len() - TAR_END_BYTES);
    let mut layer = tar::Builder::new(layer);
    let libraries = String::from_utf8(Command::new("ldd").arg(GETENT).output()?.stdout)?;
    for path in libraries.split_whitespace().filter(|word| word.starts_with('/')).chain([GETENT]) {
        layer.append_path_with_name(path, &path[1..])?;
    }
    let config = json!({"Env": ["PATH=/bin:/usr/bin"], "Cmd": ["sleep", "86400"]});
    single_layer(&[NAME], ARCHITECTURE, &config, &layer.into_inner()?)
}

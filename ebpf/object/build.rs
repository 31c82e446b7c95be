//! Compiles the eBPF object, unless `REMUDA_EBPF_OBJECT` names one that is already built.

use anyhow::{Context, Result};
use remuda_ebpf_build::{PRODUCT, SOURCES, Toolchain, without_dwarf};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

const OBJECT_ENV: &str = "REMUDA_EBPF_OBJECT";
/// Room for the upgrade tests, which replace the object in a copy of the binary with a changed one.
const PADDING_BYTES: usize = 4096;

fn main() -> ExitCode {
    println!("cargo::rerun-if-env-changed={OBJECT_ENV}");
    match object().and_then(|object| compress(&object).map(|()| object)) {
        Ok(object) => {
            println!("cargo::rustc-env={OBJECT_ENV}={}", object.display());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn object() -> Result<PathBuf> {
    if let Some(named) = env::var_os(OBJECT_ENV).map(PathBuf::from) {
        println!("cargo::rerun-if-changed={}", named.display());
        return named.canonicalize().with_context(|| format!("cannot read {OBJECT_ENV}={}", named.display()));
    }
    let manifest_dir = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").context("CARGO_MANIFEST_DIR is not set")?);
    let ebpf_dir = manifest_dir.parent().context("this crate is not below ebpf/")?;
    for source in SOURCES {
        println!("cargo::rerun-if-changed={}", ebpf_dir.join(source).display());
    }
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").context("OUT_DIR is not set")?);
    let built = remuda_ebpf_build::compile(&Toolchain::find()?, ebpf_dir, &shared_dir(&out_dir), PRODUCT)?;
    // Another profile's build may replace the shared file while this one is being embedded.
    let copy = out_dir.join(PRODUCT);
    let object = fs::read(&built).with_context(|| format!("cannot read {}", built.display()))?;
    fs::write(&copy, without_dwarf(&object)?).with_context(|| format!("cannot write {}", copy.display()))?;
    Ok(copy)
}

fn compress(object: &Path) -> Result<()> {
    let bytes = fs::read(object).with_context(|| format!("cannot read {}", object.display()))?;
    let mut compressed = miniz_oxide::deflate::compress_to_vec_zlib(&bytes, 6);
    compressed.resize(compressed.len() + PADDING_BYTES, 0);
    let path = PathBuf::from(env::var_os("OUT_DIR").context("OUT_DIR is not set")?).join("object.zlib");
    fs::write(&path, compressed).with_context(|| format!("cannot write {}", path.display()))
}

/// `target/ebpf`. The object is the same for every profile and architecture, so it is compiled only once.
fn shared_dir(out_dir: &Path) -> PathBuf {
    let target_dir = out_dir.ancestors().find(|dir| dir.join(".rustc_info.json").exists());
    target_dir.unwrap_or(out_dir).join("ebpf")
}

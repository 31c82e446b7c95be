//! Finds a Rust compiler that has the sources of `core`, and a bpf-linker built against the same LLVM.
//!
//! This module installs nothing. Its errors contain the commands that do.

use anyhow::{Context, Result};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Debian's `rustc-web`, which Debian keeps newer than the rest of the distribution.
pub const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const LINKER_VERSION: &str = "0.13.0";
/// The `rust-version` of the crates that are compiled for BPF.
const OLDEST_RUST: (u32, u32) = (1, 96);
/// The LLVM major versions that this bpf-linker supports.
const LINKER_LLVM: RangeInclusive<u32> = 21..=23;

/// A compiler and the linker that can read its bitcode.
pub struct Toolchain {
    pub rustc: PathBuf,
    pub linker: PathBuf,
}

impl Toolchain {
    /// Finds an installed toolchain. The error contains the commands that install what is missing.
    pub fn find() -> Result<Toolchain> {
        let compiler = Compiler::find().with_context(compiler_instructions)?;
        let linker = find_linker(compiler.llvm_major).with_context(|| linker_instructions(compiler.llvm_major))?;
        Ok(Toolchain { rustc: compiler.rustc, linker })
    }
}

/// A `rustc` that can compile for BPF.
pub struct Compiler {
    pub rustc: PathBuf,
    pub llvm_major: u32,
}

impl Compiler {
    /// Prefers rustup's nightly if a linker for it exists or can be built, and otherwise takes Debian's compiler.
    pub fn find() -> Option<Compiler> {
        let nightly = stdout(Command::new("rustup").args(["which", "--toolchain", "nightly", "rustc"]))
            .and_then(|path| Compiler::at(Path::new(path.trim())))
            .filter(|found| find_linker(found.llvm_major).is_some() || llvm_prefix(found.llvm_major).exists());
        nightly.or_else(|| Compiler::at(Path::new(DEBIAN_RUSTC)))
    }

    fn at(rustc: &Path) -> Option<Compiler> {
        let sysroot = stdout(Command::new(rustc).args(["--print", "sysroot"]))?;
        let has_sources = Path::new(sysroot.trim()).join("lib/rustlib/src/rust/library/core/src/lib.rs").exists();
        let llvm_major = supported_llvm(&stdout(Command::new(rustc).arg("-vV"))?)?;
        has_sources.then(|| Compiler { rustc: rustc.to_owned(), llvm_major })
    }
}

/// Whether a compiled `core` for `target` is installed, as by Debian's `libstd-rust-web-dev-bpf`.
pub(crate) fn has_core(rustc: &Path, target: &str) -> bool {
    let dir = stdout(Command::new(rustc).args(["--print", "target-libdir", "--target", target]));
    dir.and_then(|dir| fs::read_dir(dir.trim()).ok()).is_some_and(|mut files| files.next().is_some())
}

/// The LLVM major version in the output of `rustc -vV`, if both Rust and LLVM are supported.
fn supported_llvm(version: &str) -> Option<u32> {
    let numbers = |key: &str| {
        let value = version.lines().find_map(|line| line.strip_prefix(key))?;
        let mut parts = value.split('.').map(|part| part.parse::<u32>().ok());
        Some((parts.next()??, parts.next()??))
    };
    let (llvm_major, _) = numbers("LLVM version: ")?;
    (numbers("release: ")? >= OLDEST_RUST && LINKER_LLVM.contains(&llvm_major)).then_some(llvm_major)
}

/// Where Debian installs this LLVM.
pub fn llvm_prefix(llvm_major: u32) -> PathBuf {
    PathBuf::from(format!("/usr/lib/llvm-{llvm_major}"))
}

/// Where root installs the linker for all users.
pub fn system_linker_root(llvm_major: u32) -> PathBuf {
    PathBuf::from(format!("/usr/local/lib/remuda/llvm-{llvm_major}"))
}

/// Where another user installs it.
pub fn user_linker_root(llvm_major: u32) -> PathBuf {
    env::home_dir().unwrap_or_default().join(format!(".local/lib/remuda/llvm-{llvm_major}"))
}

/// A bpf-linker for this LLVM in one of the two roots or on `PATH`.
pub fn find_linker(llvm_major: u32) -> Option<PathBuf> {
    let roots = [user_linker_root(llvm_major), system_linker_root(llvm_major)].map(|root| root.join("bin"));
    let path = env::var_os("PATH").unwrap_or_default();
    let candidates = roots.into_iter().chain(env::split_paths(&path));
    candidates.map(|dir| dir.join("bpf-linker")).find(|linker| links_llvm(linker, llvm_major))
}

/// Whether the linker starts and loads this LLVM. An older LLVM cannot read newer bitcode.
fn links_llvm(linker: &Path, llvm_major: u32) -> bool {
    let Ok(bytes) = fs::read(linker) else { return false };
    let library = format!("libLLVM.so.{llvm_major}.");
    let has_llvm = bytes.windows(library.len()).any(|window| window == library.as_bytes());
    has_llvm && stdout(Command::new(linker).arg("--version")).is_some()
}

/// The Debian packages that bpf-linker is built with, each with a file that it installs.
pub fn linker_packages(llvm_major: u32) -> [(String, PathBuf); 6] {
    let llvm = llvm_prefix(llvm_major);
    [
        (format!("llvm-{llvm_major}-dev"), llvm.join("include/llvm/IR/Module.h")),
        (format!("libpolly-{llvm_major}-dev"), llvm.join("include/polly")),
        ("libzstd-dev".into(), "/usr/include/zstd.h".into()),
        ("zlib1g-dev".into(), "/usr/include/zlib.h".into()),
        ("libxml2-dev".into(), "/usr/include/libxml2".into()),
        ("g++".into(), "/usr/bin/g++".into()),
    ]
}

/// The arguments of the `cargo` command that installs the linker, without `--root`. It needs `LLVM_PREFIX`.
///
/// The linker spends its time in the shared LLVM library, so an unoptimised build of it is as fast.
pub fn linker_install_args(llvm_major: u32) -> String {
    format!(
        "install bpf-linker --version {LINKER_VERSION} --locked --debug --force --no-default-features \
         --features llvm-{llvm_major}"
    )
}

/// The LLVM of Debian 12's `rustc-web`. If Debian moves on, the next build prints the commands for the new version.
const DEBIAN_LLVM: u32 = 22;

fn compiler_instructions() -> String {
    let (major, minor) = OLDEST_RUST;
    format!(
        "the eBPF programs need Rust {major}.{minor} or newer with the sources of `core` and LLVM {} to {}, \
         and bpf-linker.\nOn Debian 12 with the bookworm-security repository, run:\n\n  \
         sudo apt-get update\n  sudo apt-get install -y rustc-web rust-web-src libstd-rust-web-dev-bpf\n{}\n\n\
         On other systems, run `rustup toolchain install nightly --component rust-src` instead of the first two \
         commands, and use the LLVM version that `rustc +nightly -vV` prints.\n{CLIENT_ONLY}",
        LINKER_LLVM.start(),
        LINKER_LLVM.end(),
        linker_commands(DEBIAN_LLVM)
    )
}

fn linker_instructions(llvm_major: u32) -> String {
    format!(
        "the eBPF programs need a bpf-linker built against LLVM {llvm_major}. To install it, run:\n\n{}\n\n{CLIENT_ONLY}",
        linker_commands(llvm_major)
    )
}

const CLIENT_ONLY: &str = "To build only the client, which needs none of this, add --no-default-features.";

fn linker_commands(llvm_major: u32) -> String {
    format!(
        "  sudo apt-get install -y {} protobuf-compiler libprotobuf-dev\n  LLVM_PREFIX={} cargo {} --root {}",
        linker_packages(llvm_major).map(|(name, _)| name).join(" "),
        llvm_prefix(llvm_major).display(),
        linker_install_args(llvm_major),
        user_linker_root(llvm_major).display()
    )
}

fn stdout(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_compiler_with_a_supported_llvm_is_accepted() {
        let version = |rust: &str, llvm: &str| format!("rustc {rust}\nrelease: {rust}\nLLVM version: {llvm}\n");
        assert_eq!(supported_llvm(&version("1.96.0", "22.1.8")), Some(22));
        assert_eq!(supported_llvm(&version("1.100.0-nightly", "23.1.0")), Some(23));
        assert_eq!(supported_llvm(&version("1.63.0", "22.1.8")), None);
        assert_eq!(supported_llvm(&version("1.96.0", "19.1.7")), None);
        assert_eq!(supported_llvm("rustc 1.96.0\n"), None);
    }

    #[test]
    fn the_instructions_install_the_linker_where_the_build_looks_for_it() {
        let text = linker_instructions(21);
        assert!(text.contains("llvm-21-dev") && text.contains("--features llvm-21"), "{text}");
        assert!(text.contains(&format!("--root {}", user_linker_root(21).display())), "{text}");
    }
}

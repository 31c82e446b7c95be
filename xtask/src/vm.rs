//! `cargo xtask vm`: the loaded programs and some network tests on another kernel, in QEMU.
//!
//! The guest boots Debian's own kernel ([`kernel`]) into a small initramfs ([`initramfs`]) that mounts this machine's
//! files read-only with a layer of memory above, and runs the very test programs that were built here ([`guest`]).

mod arm64;
mod guest;
mod initramfs;
mod kernel;

use crate::{build_ebpf, cargo, setup};
use anyhow::{Context, Result, bail};
pub use arm64::test as test_arm64;
pub use guest::{Programs, Tests, programs};
use kernel::Kernel;
pub use kernel::unpacked;
use std::fs;
use std::path::PathBuf;

/// The kernels every program must load and pass on, beside the one that runs here.
pub const KERNELS: [&str; 3] = ["6.1", "6.12", "6.18"];
/// Every test run loads the programs on these: the oldest, and the one whose verifier follows the most paths.
pub const VERIFIER_KERNELS: [&str; 2] = ["6.1", "6.18"];

/// Load every program, run the packet tests and some network tests on another kernel in QEMU.
///
/// The last line of each kernel's run is `kernel VERSION: N passed, N failed`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask vm --kernel 6.1\n  cargo xtask vm                   all three\n  cargo xtask vm --kernel 6.12 -- verifier   only packet tests whose name contains verifier\n  cargo xtask vm --kernel 6.1 --net uplinks::   only these network tests"
)]
pub struct Args {
    /// 6.1, 6.12 or 6.18 (none named: all)
    #[arg(long)]
    kernel: Vec<String>,
    /// Instead, boot an arm64 guest and run a fleet of the arm64 release build in it
    #[arg(long, conflicts_with_all = ["kernel", "bless", "filter", "net", "prebuilt"])]
    arm64: bool,
    /// Record what each program costs these kernels' verifiers (tests/tests/packets/verified.txt)
    #[arg(long)]
    bless: bool,
    /// Run only the tests of the net group whose name contains this text; repeatable; needs root
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["bless", "filter"])]
    net: Vec<String>,
    /// Build nothing, and run the test programs `packets` and `net` of this directory, which must be outside /tmp and /run
    #[arg(long, value_name = "DIR")]
    prebuilt: Option<PathBuf>,
    /// Run only the packet tests whose name contains this text
    #[arg(last = true)]
    filter: Vec<String>,
}

pub fn run(args: &Args) -> Result<()> {
    if let Some(unknown) = args.kernel.iter().find(|name| !KERNELS.contains(&name.as_str())) {
        bail!("no kernel `{unknown}` here; there are {}", KERNELS.join(", "));
    }
    setup::vm()?;
    if args.arm64 {
        return arm64::test(|line| println!("{line}"));
    }
    let programs = if let Some(dir) = &args.prebuilt {
        let dir = dir.canonicalize().with_context(|| format!("opening {}", dir.display()))?;
        Programs { packets: dir.join("packets"), net: dir.join("net") }
    } else {
        build_ebpf::build()?;
        cargo::build_remuda()?;
        programs()?
    };
    let filter = if args.bless { vec!["verifier".to_owned()] } else { args.filter.clone() };
    let tests = if args.net.is_empty() { Tests::matching(&filter) } else { Tests::Net(&args.net) };
    let mut failed = Vec::new();
    for name in KERNELS {
        if !args.kernel.is_empty() && args.kernel.iter().all(|wanted| wanted != name) {
            continue;
        }
        let mut verified = Vec::new();
        let outcome = test(&unpacked(name)?, &programs, tests, |line| {
            println!("{line}");
            verified.extend(line.split_once("VERIFIED ").map(|(_, words)| words.to_owned()));
        })?;
        if args.bless {
            bless(name, &verified)?;
            continue;
        }
        println!("kernel {}: {} passed, {} failed", outcome.version, outcome.counts.passed, outcome.counts.failed);
        if outcome.counts.failed > 0 || outcome.counts.passed == 0 {
            failed.push(outcome.version);
        }
    }
    if failed.is_empty() { Ok(()) } else { bail!("failed on kernel {}", failed.join(" and ")) }
}

/// Puts what a kernel's verifier said in the place of what it said before.
fn bless(series: &str, verified: &[String]) -> Result<()> {
    let path = cargo::at("tests/tests/packets/verified.txt");
    if verified.is_empty() {
        bail!("kernel {series}: its tests said nothing of the verifier; see above");
    }
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let others = text.lines().filter(|line| line.split(' ').next() != Some(series)).map(str::to_owned);
    let mut lines: Vec<String> = others.chain(verified.iter().cloned()).collect();
    lines.sort();
    fs::write(&path, lines.join("\n") + "\n").with_context(|| format!("writing {}", path.display()))
}

/// Boots the kernel and runs the tests there; each line the guest says goes to `say`.
pub fn test(
    kernel: &Kernel,
    programs: &guest::Programs,
    tests: Tests,
    say: impl FnMut(&str),
) -> Result<guest::Outcome> {
    let initramfs = initramfs::make(kernel)?;
    guest::run(kernel, &initramfs, programs, tests, say)
}

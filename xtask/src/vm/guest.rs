//! The guest's run: QEMU under software emulation, its console read line by line.

use super::initramfs;
use super::kernel::Kernel;
use crate::cargo;
use crate::libtest::{self, Counts};
use anyhow::{Context, Result, bail, ensure};
use remuda_lab::process;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Emulation is some twenty times slower than the machine; a guest that says nothing for so long hangs.
/// On a busy machine, one test spends more than 8 minutes in the verifier of Linux 6.18.
const SILENCE_LIMIT: Duration = Duration::from_secs(20 * 60);
/// Linux 6.18 has the slowest verifier, and takes 45 minutes on a busy machine.
const LIMIT: Duration = Duration::from_secs(90 * 60);
/// End to end: two hosts, a client outside, a published port on both, the client's own address kept; and by uplinks that
/// the kernel here may not have. Also outbound NAT, whose choice of ports differs between kernels.
const END_TO_END: &str = "a_published_port_answers_on_both_hosts uplinks:: snat::";
const QEMU: &str = "qemu-system-x86_64";
/// Bridges two tap devices, then runs its arguments. Only with a tap does QEMU offer the guest segmentation offloads.
const WIRE: &str = r#"ip link add wire up type bridge
for tap in tap0 tap1; do ip tuntap add $tap mode tap; ip link set $tap master wire up; done
exec "$@""#;
/// Without fast string moves: emulated, `rep movsb` goes byte by byte, and the verifier copies its state all the time.
const CPU: &str = "max,-erms,-fsrm";
/// Begins a line of the guest that is for us.
const MARK: &str = "REMUDA-VM ";
/// What to type on the console of a guest that hangs. Ctrl-A, `b` and a key is a SysRq: show all messages, then the stacks
/// of the CPUs, the memory and all tasks. Ctrl-A, `c` opens QEMU's monitor, which answers even if the kernel does not.
const DIAGNOSIS_KEYS: [&str; 5] = ["\x01b9", "\x01bl", "\x01bm", "\x01bt", "\x01cinfo registers -a\n"];
const DIAGNOSIS_STEP: Duration = Duration::from_secs(10);

/// The test programs, built here.
#[derive(Clone)]
pub struct Programs {
    pub packets: PathBuf,
    pub net: PathBuf,
}

/// The tests that a guest runs. A list holds parts of their names.
#[derive(Clone, Copy)]
pub enum Tests<'a> {
    /// Every packet test, and [`END_TO_END`].
    All,
    Packets(&'a [String]),
    Net(&'a [String]),
    /// Tests of the group `scenarios`, with its test program.
    Scenarios(&'a Path, &'a [String]),
}

impl<'a> Tests<'a> {
    /// The packet tests that match `filter`, or all tests if it is empty.
    pub fn matching(filter: &'a [String]) -> Self {
        if filter.is_empty() { Tests::All } else { Tests::Packets(filter) }
    }
}

/// What became of a run.
pub struct Outcome {
    /// The kernel's, as `uname -r` says it.
    pub version: String,
    pub counts: Counts,
}

/// Builds both test programs with the profile every test uses, and finds them.
pub fn programs() -> Result<Programs> {
    let args = ["test", "--workspace", "--test", "packets", "--test", "net", "--no-run"];
    let mut command = cargo::cargo(&args);
    let text = cargo::output(command.arg("--message-format=json-render-diagnostics"))?;
    let messages: Vec<Value> = cargo::messages(text.as_bytes());
    let find = |name: &str| {
        let found = messages.iter().find(|m| m["target"]["name"] == name && m["executable"].is_string());
        let path = found.and_then(|m| m["executable"].as_str()).map(PathBuf::from);
        path.with_context(|| format!("cargo built no test program `{name}`"))
    };
    Ok(Programs { packets: find("packets")?, net: find("net")? })
}

/// What the guest runs, in this repository's root.
fn script(programs: &Programs, tests: Tests) -> String {
    let packets = |filter: &str| format!("{} --test-threads=1 --nocapture {filter}", programs.packets.display());
    let net = |filter: &str| format!("{} --test-threads=1 --nocapture {filter}", programs.net.display());
    let commands = match tests {
        Tests::All => format!("{}; packets=$?; {} && exit $packets", packets(""), net(END_TO_END)),
        Tests::Packets(filter) => packets(&filter.join(" ")),
        Tests::Net(filter) => net(&filter.join(" ")),
        // Only the initramfs has the modules that Docker needs, and Docker cannot store images on the guest's root.
        // Swarm's load balancers need forwarding, which their namespaces inherit from the first one.
        Tests::Scenarios(program, filter) => format!(
            "chroot /proc/1/root modprobe -a ip_vs ip_vs_rr br_netfilter; mkdir -p target/lab; \
             mount -t tmpfs lab target/lab; echo 1 >/proc/sys/net/ipv4/ip_forward; \
             {} --test-threads=1 --nocapture --include-ignored {}",
            program.display(),
            filter.join(" ")
        ),
    };
    format!(
        "cd {}; export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root RUST_BACKTRACE=0 REMUDA_PACKETS=3000 \
         REMUDA_IN_GUEST=1; echo 1 >/sys/devices/system/cpu/cpu1/online || exit; \
         echo {MARK}kernel $(uname -r); {commands}",
        cargo::at("").display(),
    )
}

/// QEMU in a network namespace of its own, with two virtio-net devices that are connected only to each other.
fn qemu_with_nics() -> Result<Command> {
    ensure!(nix::unistd::geteuid().is_root(), "the network tests need root, to create the guest's tap devices");
    let mut qemu = Command::new("unshare");
    qemu.args(["--net", "sh", "-ec", WIRE, "sh", QEMU]);
    for tap in ["tap0", "tap1"] {
        qemu.args(["-netdev", &format!("tap,id={tap},ifname={tap},script=no,downscript=no")]);
        qemu.args(["-device", &format!("virtio-net-pci,netdev={tap},romfile=")]);
    }
    Ok(qemu)
}

/// Boots, reads until the guest is off, adds up what libtest said there.
pub fn run(
    kernel: &Kernel,
    archive: &Path,
    programs: &Programs,
    tests: Tests,
    say: impl FnMut(&str),
) -> Result<Outcome> {
    let archive = initramfs::with_script(kernel, archive, &script(programs, tests))?;
    let mut qemu = if matches!(tests, Tests::All | Tests::Net(_)) { qemu_with_nics()? } else { Command::new(QEMU) };
    qemu.args(["-machine", "q35,accel=tcg", "-cpu", CPU])
        .args(["-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"]);
    // With fixed addresses, QEMU translates the code of a program once, and not for each process.
    // The script starts the second CPU: a booting kernel patches much of its code, and QEMU can run a stale `int3` there.
    boot(qemu, kernel, "console=ttyS0 random.trust_cpu=on init_on_alloc=0 norandmaps maxcpus=1", &archive, say)
}

/// Starts `qemu`, which already names the machine, and reads its console until the guest is off.
pub fn boot(
    mut qemu: Command,
    kernel: &Kernel,
    parameters: &str,
    archive: &Path,
    mut say: impl FnMut(&str),
) -> Result<Outcome> {
    // `qemu` keeps the reading end open, so typing after the guest has powered off does not raise SIGPIPE.
    let (input, mut keyboard) = std::io::pipe()?;
    let mut child = qemu
        .args(["-smp", "2", "-m", "3G", "-nographic", "-no-reboot"])
        .args(["-serial", "mon:stdio", "-nic", "none"])
        .args(["-append", &format!("{parameters} quiet panic=-1 mitigations=off sysrq_always_enabled")])
        .arg("-kernel")
        .arg(kernel.image())
        .arg("-initrd")
        .arg(archive)
        .stdin(input)
        .stdout(Stdio::piped())
        .spawn()
        .context("starting QEMU")?;
    let console = child.stdout.take().context("QEMU has a console")?;
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut console = BufReader::new(console);
        let mut line = Vec::new();
        while console.read_until(b'\n', &mut line).is_ok_and(|len| len > 0) {
            let text = String::from_utf8_lossy(&line).trim_end().to_owned();
            if sender.send(text).is_err() {
                return;
            }
            line.clear();
        }
    });
    let mut outcome = Outcome { version: kernel.version.clone(), counts: Counts::default() };
    let mut exit = None;
    let started = Instant::now();
    loop {
        let left = LIMIT.saturating_sub(started.elapsed()).min(SILENCE_LIMIT);
        match lines.recv_timeout(left) {
            Ok(line) => {
                say(&line);
                if let Some(counts) = libtest::result_line(&line) {
                    outcome.counts += counts;
                }
                if let Some(code) = line.strip_prefix(MARK).and_then(|rest| rest.strip_prefix("exit ")) {
                    exit = Some(code.to_owned());
                }
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                diagnose(&mut keyboard, &lines, &mut say);
                process::kill_tree(child.id());
                let _ = child.wait();
                bail!(
                    "kernel {}: the guest hung and was ended; its last lines and its state are above",
                    kernel.version
                );
            }
        }
    }
    child.wait().context("waiting for QEMU")?;
    match exit.as_deref() {
        Some("0") => Ok(outcome),
        // Failed tests are counted; a program that could not even start is not.
        Some(_) if outcome.counts.failed > 0 => Ok(outcome),
        Some(code) => bail!("kernel {}: the tests ended with {code}; see above", kernel.version),
        None => bail!("kernel {}: the guest ended before its tests did; see above", kernel.version),
    }
}

/// Makes a guest that hangs print what it is doing.
fn diagnose(keyboard: &mut impl Write, lines: &mpsc::Receiver<String>, say: &mut impl FnMut(&str)) {
    for keys in DIAGNOSIS_KEYS {
        if keyboard.write_all(keys.as_bytes()).is_err() {
            return;
        }
        let deadline = Instant::now() + DIAGNOSIS_STEP;
        let next = || lines.recv_timeout(deadline.checked_duration_since(Instant::now())?).ok();
        std::iter::from_fn(next).for_each(|line| say(&line));
    }
}

//! A Debian 13 guest with a disk of its own, under software emulation. `guest-disk.sh` makes that disk.

use anyhow::{Context, Result, ensure};
use remuda_lab::netns;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};

/// Under load, the guest would otherwise distrust its clock and fall back to one that is very slow to emulate.
const KERNEL_PARAMETERS: &str =
    "quiet root=/dev/vda console=ttyS0 net.ifnames=0 mitigations=off init_on_alloc=0 norandmaps tsc=reliable";
const SSH_OPTIONS: [&str; 10] = [
    "BatchMode=yes",
    "IdentitiesOnly=yes",
    "StrictHostKeyChecking=no",
    "UserKnownHostsFile=/dev/null",
    "LogLevel=error",
    "ConnectTimeout=30",
    "ServerAliveInterval=60",
    "KexAlgorithms=curve25519-sha256",
    "ControlMaster=auto",
    "ControlPersist=600",
];

pub struct Qemu {
    tap: String,
    ip: String,
    switch: String,
    dir: PathBuf,
    process: Mutex<Option<Child>>,
}

impl Qemu {
    pub fn start(name: &str, ip: &str, switch: &str, dir: &Path) -> Result<Qemu> {
        let tree = std::env::var_os("REMUDA_TEST_GUEST").context("run this with `cargo xtask test --full package`")?;
        let mut make = Command::new("unshare");
        make.args(["--mount", "bash"]).arg(crate::repository("tests/tests/package/guest-disk.sh"));
        let made = make.args([name, ip]).arg(dir).arg(tree).output()?;
        ensure!(made.status.success(), "cannot make the guest's disk: {}", String::from_utf8_lossy(&made.stderr));
        let qemu =
            Qemu { tap: name.into(), ip: ip.into(), switch: switch.into(), dir: dir.into(), process: Mutex::default() };
        qemu.power_on()?;
        Ok(qemu)
    }

    pub fn power_on(&self) -> Result<()> {
        let mut qemu = netns::command(&self.switch, "qemu-system-x86_64")?;
        qemu.args("-machine q35,accel=tcg -cpu max,-erms,-fsrm,-la57 -m 2G -nodefaults -display none".split(' '));
        qemu.args(
            "-kernel kernel -initrd initrd -drive file=disk,if=virtio,format=raw -device virtio-rng-pci".split(' '),
        );
        qemu.args("-chardev file,id=console,path=console,append=on -serial chardev:console".split(' '));
        qemu.args(["-netdev", &format!("tap,id=uplink,ifname={},script=no,downscript=no", self.tap)]);
        qemu.args(["-device", "virtio-net-pci,netdev=uplink,romfile="]);
        qemu.args(["-append", &format!("{KERNEL_PARAMETERS} tsc_early_khz={}", clock_khz()?)]);
        *self.process() = Some(qemu.current_dir(&self.dir).stdin(Stdio::null()).spawn()?);
        Ok(())
    }

    /// The guest loses its page cache.
    pub fn power_off(&self) -> Result<()> {
        if let Some(mut qemu) = self.process().take() {
            qemu.kill()?;
            qemu.wait()?;
        }
        // Later commands would wait for the shared connection.
        self.ssh(&["-O", "exit"])?.output()?;
        Ok(())
    }

    pub fn is_off(&self) -> bool {
        self.process().as_mut().is_none_or(|qemu| qemu.try_wait().is_ok_and(|status| status.is_some()))
    }

    pub fn shell(&self, script: &str) -> Result<Command> {
        let mut ssh = self.ssh(&[])?;
        ssh.arg(format!("bash -ec '{}'", script.replace('\'', r"'\''")));
        Ok(ssh)
    }

    fn ssh(&self, arguments: &[&str]) -> Result<Command> {
        let mut ssh = netns::command(&self.switch, "ssh")?;
        ssh.args(["-F", "none", "-i", "key", "-S", "ssh"]).args(SSH_OPTIONS.map(|option| format!("-o{option}")));
        ssh.args(arguments).arg(format!("root@{}", self.ip)).current_dir(&self.dir);
        Ok(ssh)
    }

    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl Drop for Qemu {
    fn drop(&mut self) {
        let _ = self.power_off();
    }
}

/// The guest reads this machine's cycle counter, but cannot calibrate it reliably.
fn clock_khz() -> Result<u64> {
    let info = std::fs::read_to_string("/proc/cpuinfo")?;
    let mhz =
        info.lines().find_map(|line| line.strip_prefix("cpu MHz")?.split_once(": ")).context("no CPU frequency")?;
    Ok((mhz.1.parse::<f64>()? * 1000.0) as u64)
}

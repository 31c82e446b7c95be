//! A host that boots systemd and Docker, in namespaces or in QEMU.

use crate::namespaces::Namespaces;
use crate::qemu::Qemu;
use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

/// Only ends a hang; no test depends on how long something takes.
pub const LIMIT: Duration = Duration::from_secs(120);

/// The same under software emulation.
const GUEST_LIMIT: Duration = Duration::from_secs(600);

pub struct Machine {
    pub name: String,
    pub ip: String,
    system: System,
    /// Dropped after the system, whose files it has.
    dir: Directory,
}

enum System {
    Namespaces(Namespaces),
    Guest(Qemu),
}

struct Directory(PathBuf);

impl Directory {
    fn create(name: &str) -> Result<Directory> {
        let path = std::env::temp_dir().join(name);
        fs::create_dir(&path)?;
        Ok(Directory(path))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Machine {
    /// Starts the machine in the network namespace `netns`, without waiting for it.
    pub fn start(name: &str, ip: &str, netns: &str) -> Result<Machine> {
        let dir = Directory::create(netns)?;
        let system = System::Namespaces(Namespaces::start(name, netns, &dir.0)?);
        Ok(Machine { name: name.into(), ip: ip.into(), system, dir })
    }

    /// Starts a guest whose card is the tap device `name` in the network namespace `switch`, without waiting for it.
    pub fn start_guest(name: &str, ip: &str, switch: &str) -> Result<Machine> {
        let dir = Directory::create(&format!("{switch}-{name}"))?;
        let system = System::Guest(Qemu::start(name, ip, switch, &dir.0)?);
        Ok(Machine { name: name.into(), ip: ip.into(), system, dir })
    }

    fn limit(&self) -> Duration {
        if matches!(self.system, System::Guest(_)) { GUEST_LIMIT } else { LIMIT }
    }

    pub fn wait_booted(&self) -> Result<()> {
        let booted = wait_for("systemd and Docker run", self.limit(), || {
            self.sh("systemctl is-system-running --wait | grep -E 'running|degraded'; docker version").map(Some)
        });
        booted.map(drop).with_context(|| fs::read_to_string(self.dir.0.join("console")).unwrap_or_default())
    }

    /// Runs a script as root in `/root`, with `input` on its standard input. It stops at the first failing command.
    pub fn run(&self, script: &str, input: &[u8]) -> Result<Output> {
        let mut command = match &self.system {
            System::Namespaces(namespaces) => namespaces.shell(script).with_context(|| self.name.clone())?,
            System::Guest(qemu) => qemu.shell(script)?,
        };
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        // A script that fails early closes its input, and its own error says more than the broken pipe.
        let _ = child.stdin.take().context("piped")?.write_all(input);
        Ok(child.wait_with_output()?)
    }

    /// The standard output of a script that must succeed.
    pub fn sh(&self, script: &str) -> Result<String> {
        self.pipe(script, &[])
    }

    /// The same, with `input` on its standard input.
    pub fn pipe(&self, script: &str, input: &[u8]) -> Result<String> {
        let output = self.run(script, input)?;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(output.status.success(), "{}: `{script}`: {}\n{stdout}{stderr}", self.name, output.status);
        Ok(stdout.into_owned())
    }

    /// Repeats a script until it succeeds.
    pub fn retry(&self, script: &str) -> Result<String> {
        wait_for(script, self.limit(), || self.sh(script).map(Some))
    }

    pub fn write(&self, path: &str, content: &[u8]) -> Result<()> {
        let dir = Path::new(path).parent().filter(|dir| dir.is_absolute()).unwrap_or(Path::new("."));
        self.pipe(&format!("mkdir -p '{}'; cat >'{path}'", dir.display()), content).map(drop)
    }

    /// Runs `systemctl poweroff`, and cuts the link when systemd has ended.
    pub fn shut_down(&self) -> Result<()> {
        // The shutdown can end the command before it returns.
        self.run("systemctl poweroff", &[])?;
        let is_off = || match &self.system {
            System::Namespaces(namespaces) => namespaces.init().is_none(),
            System::Guest(qemu) => qemu.is_off(),
        };
        wait_for("systemd has ended", self.limit(), || Ok(is_off().then_some(())))?;
        self.power_off()
    }

    pub fn power_off(&self) -> Result<()> {
        match &self.system {
            System::Namespaces(namespaces) => namespaces.power_off(),
            System::Guest(qemu) => qemu.power_off(),
        }
    }

    /// Boots a guest again, and waits for it.
    pub fn power_on(&self) -> Result<()> {
        let System::Guest(qemu) = &self.system else { anyhow::bail!("only a guest has a disk") };
        qemu.power_on()?;
        self.wait_booted()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let journal = self.sh("journalctl -q -n 40 -u 'remuda-*' -u docker -u containerd");
            eprintln!("--- journal of {}\n{}", self.name, journal.unwrap_or_else(|error| error.to_string()));
        }
    }
}

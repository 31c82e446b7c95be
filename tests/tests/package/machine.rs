//! A host that boots systemd from a Debian tree, in namespaces of its own. `boot.sh` prepares its file systems.

use anyhow::{Context, Result, ensure};
use remuda_lab::{cgroup, debian, netns, process, wait_for};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

/// Only ends a hang; no test depends on how long something takes.
pub const LIMIT: Duration = Duration::from_secs(120);

/// Runs the rest of the command line in the cgroup `$0`.
const IN_CGROUP: &str = r#"echo 0 >"$0/cgroup.procs" && exec "$@""#;

pub struct Machine {
    pub name: String,
    pub ip: String,
    pub netns: String,
    dir: PathBuf,
    cgroup: PathBuf,
    unshare: Child,
}

impl Machine {
    /// Starts the machine in the network namespace `netns`, without waiting for it.
    pub fn start(name: &str, ip: &str, netns: &str) -> Result<Machine> {
        let v2 = cgroup::hierarchies().into_iter().find(|root| root.is_v2).context("cgroup v2 is not mounted")?;
        let (cgroup, dir) = (v2.path.join(netns), std::env::temp_dir().join(netns));
        fs::create_dir(&cgroup)?;
        fs::create_dir(&dir)?;
        let console = File::create(dir.join("console"))?;
        let mut command = netns::command(netns, "sh")?;
        command.args(["-c", IN_CGROUP]).arg(&cgroup);
        command.args(["unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--kill-child"]);
        command.arg(crate::repository("tests/tests/package/boot.sh")).arg(name).arg(&dir).arg(debian::HOST.cached()?);
        command.env_remove("TMPDIR").stdin(Stdio::null()).stdout(console.try_clone()?).stderr(console);
        Ok(Machine { name: name.into(), ip: ip.into(), netns: netns.into(), dir, cgroup, unshare: command.spawn()? })
    }

    pub fn wait_booted(&self) -> Result<()> {
        let booted = wait_for("systemd and Docker run", LIMIT, || {
            self.sh("systemctl is-system-running --wait | grep -E 'running|degraded'; docker version").map(Some)
        });
        booted.map(drop).with_context(|| fs::read_to_string(self.dir.join("console")).unwrap_or_default())
    }

    /// The process id of systemd, as this test sees it.
    fn init(&self) -> Result<u32> {
        let pid = process::all().into_iter().find(|pid| process::parent(*pid) == Some(self.unshare.id()));
        pid.with_context(|| format!("{} is off", self.name))
    }

    /// Runs a script as root in `/root`, with `input` on its standard input. It stops at the first failing command.
    pub fn run(&self, script: &str, input: &[u8]) -> Result<Output> {
        let mut command = Command::new("sh");
        command.args(["-c", IN_CGROUP]).arg(self.cgroup.join("init.scope"));
        command.args(["nsenter", "--all", "--root", "--wd", "--target", &self.init()?.to_string()]);
        command.args(["env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]);
        command.args(["bash", "-ec", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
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
        wait_for(script, LIMIT, || self.sh(script).map(Some))
    }

    pub fn write(&self, path: &str, content: &[u8]) -> Result<()> {
        let dir = Path::new(path).parent().filter(|dir| dir.is_absolute()).unwrap_or(Path::new("."));
        self.pipe(&format!("mkdir -p '{}'; cat >'{path}'", dir.display()), content).map(drop)
    }

    /// Runs `systemctl poweroff`, and cuts the link when systemd has ended.
    pub fn shut_down(&self) -> Result<()> {
        // The shutdown can end the command before it returns.
        self.run("systemctl poweroff", &[])?;
        wait_for("systemd has ended", LIMIT, || Ok(self.init().is_err().then_some(())))?;
        netns::ip(&["-n", &self.netns, "link", "set", "eth0", "down"])
    }

    /// Cuts the link first, because the kernel of a namespace would otherwise keep answering for the dead host.
    pub fn power_off(&self) -> Result<()> {
        netns::ip(&["-n", &self.netns, "link", "set", "eth0", "down"])?;
        process::kill_all(&[self.init()?]);
        Ok(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let journal = self.sh("journalctl -q -n 40 -u 'remuda-*' -u docker -u containerd");
            eprintln!("--- journal of {}\n{}", self.name, journal.unwrap_or_else(|error| error.to_string()));
        }
        process::kill_all(&Vec::from_iter(self.init()));
        let _ = self.unshare.wait();
        let _ = netns::delete(&self.netns);
        cgroup::remove_empty(&self.cgroup);
        let _ = fs::remove_dir_all(&self.dir);
    }
}

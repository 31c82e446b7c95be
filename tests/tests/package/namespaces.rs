//! A host that boots systemd from a Debian tree, in namespaces of its own. `boot.sh` prepares its file systems.

use anyhow::{Context, Result};
use remuda_lab::{cgroup, debian, netns, process};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Runs the rest of the command line in the cgroup `$0`.
const IN_CGROUP: &str = r#"echo 0 >"$0/cgroup.procs" && exec "$@""#;

pub struct Namespaces {
    netns: String,
    cgroup: PathBuf,
    unshare: Child,
}

impl Namespaces {
    /// Starts systemd in the network namespace `netns`, without waiting for it. Its files go into `dir`.
    pub fn start(name: &str, netns: &str, dir: &Path) -> Result<Namespaces> {
        let v2 = cgroup::hierarchies().into_iter().find(|root| root.is_v2).context("cgroup v2 is not mounted")?;
        let cgroup = v2.path.join(netns);
        fs::create_dir(&cgroup)?;
        let console = File::create(dir.join("console"))?;
        let mut command = netns::command(netns, "sh")?;
        command.args(["-c", IN_CGROUP]).arg(&cgroup);
        command.args(["unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--kill-child"]);
        command.arg(crate::repository("tests/tests/package/boot.sh")).arg(name).arg(dir).arg(debian::HOST.cached()?);
        command.env_remove("TMPDIR").stdin(Stdio::null()).stdout(console.try_clone()?).stderr(console);
        Ok(Namespaces { netns: netns.into(), cgroup, unshare: command.spawn()? })
    }

    /// The process id of systemd, as this test sees it.
    pub fn init(&self) -> Option<u32> {
        process::all().into_iter().find(|pid| process::parent(*pid) == Some(self.unshare.id()))
    }

    pub fn shell(&self, script: &str) -> Result<Command> {
        let mut command = Command::new("sh");
        command.args(["-c", IN_CGROUP]).arg(self.cgroup.join("init.scope"));
        command.args([
            "nsenter",
            "--all",
            "--root",
            "--wd",
            "--target",
            &self.init().context("it is off")?.to_string(),
        ]);
        command.args(["env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]);
        command.args(["bash", "-ec", script]);
        Ok(command)
    }

    /// Cuts the link first, because the kernel of a namespace would otherwise keep answering for the dead host.
    pub fn power_off(&self) -> Result<()> {
        netns::ip(&["-n", &self.netns, "link", "set", "eth0", "down"])?;
        process::kill_all(&Vec::from_iter(self.init()));
        Ok(())
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        process::kill_all(&Vec::from_iter(self.init()));
        let _ = self.unshare.wait();
        let _ = netns::delete(&self.netns);
        cgroup::remove_empty(&self.cgroup);
    }
}

//! Runs a test as if it had the machine to itself: in its own process, network, mount and cgroup namespaces.
//!
//! Agents attach programs to the root cgroup and pin them in bpffs, and tests search all processes for leftovers.
//! With all of that private, tests can run concurrently, and whatever a killed test leaves ends with its sandbox.

use crate::cargo;
use anyhow::{Context, Result};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, wait};
use remuda_lab::{cgroup, netns, process};
use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The cgroups of a sandbox are named `remuda-test-PID-NUMBER`, after the runner's process.
const PREFIX: &str = "remuda-test-";
/// `TMPDIR` in the sandbox. It is not `/tmp`, where the checkout may be, nor in `/run`, which each engine replaces.
const TMP_DIR: &str = "/dev/shm";

/// The cgroups of one sandbox, removed on drop.
pub struct Sandbox {
    name: String,
}

impl Sandbox {
    pub fn new() -> Result<Sandbox> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("{PREFIX}{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let sandbox = Sandbox { name };
        for root in cgroup::hierarchies() {
            let dir = root.path.join(&sandbox.name);
            fs::create_dir(&dir).with_context(|| format!("creating {}", dir.display()))?;
            // A new cpuset of cgroup v1 is empty and accepts no process.
            for file in ["cpuset.cpus", "cpuset.mems"] {
                if let Ok(all) = fs::read(root.path.join(file)) {
                    fs::write(dir.join(file), all).with_context(|| format!("setting {file}"))?;
                }
            }
        }
        Ok(sandbox)
    }

    /// The CPU time of all processes that have run in the sandbox.
    pub fn cpu_time(&self) -> Option<Duration> {
        let root = cgroup::hierarchies().into_iter().find(|root| root.is_v2)?;
        let stat = fs::read_to_string(root.path.join(&self.name).join("cpu.stat")).ok()?;
        stat.lines().find_map(|line| line.strip_prefix("usage_usec ")?.parse().ok()).map(Duration::from_micros)
    }

    /// Gives the cgroup only the CPU time that nothing else uses, and makes `command` start in it, without namespaces.
    ///
    /// A nice value would not do: it has no effect between sessions or cgroups.
    pub fn run_when_idle(&self, command: &mut Command) -> Result<()> {
        let mut dirs = cgroup::hierarchies().into_iter().map(|root| root.path.join(&self.name));
        let dir = dirs.find(|dir| dir.join("cpu.idle").exists()).context("no cgroup has the cpu controller")?;
        fs::write(dir.join("cpu.idle"), "1").context("setting cpu.idle")?;
        let mut members = fs::File::options().write(true).open(dir.join("cgroup.procs"))?;
        // SAFETY: write is a system call that is safe between fork and exec.
        unsafe { command.pre_exec(move || members.write_all(b"0")) };
        Ok(())
    }

    /// A command that runs `program` in the sandbox. Arguments added to it go to `program`.
    pub fn command(&self, program: &Path) -> Result<Command> {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc", "--net"]);
        command.arg(cargo::at("target/debug/xtask")).args(["sandbox-init", &self.name, "--"]).arg(program);
        // SAFETY: prctl is a system call that is safe between fork and exec.
        unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
        Ok(command)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        cgroup::hierarchies().iter().for_each(|root| cgroup::remove_empty(&root.path.join(&self.name)));
    }
}

/// Removes the cgroups that a killed runner left.
pub fn remove_stale() {
    let entries = cgroup::hierarchies().into_iter().filter_map(|root| fs::read_dir(root.path).ok());
    for entry in entries.flatten().flatten() {
        let name = entry.file_name();
        let runner = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split('-').next()?.parse().ok());
        if runner.is_some_and(|pid| !process::is_alive(pid)) {
            cgroup::remove_empty(&entry.path());
        }
    }
}

/// The arguments of the hidden command that is the sandbox's first process.
#[derive(clap::Args)]
pub struct InitArgs {
    name: String,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Finishes the setup, runs the command and reaps orphans. When it exits, the kernel kills all that is left.
pub fn init(args: &InitArgs) -> Result<()> {
    nix::unistd::setsid().context("starting a session")?;
    let labs = cargo::at("target/lab");
    fs::create_dir_all(&labs)?;
    let private = [
        ("tmpfs", Path::new("/run"), "mode=755"),
        ("tmpfs", Path::new(TMP_DIR), "mode=1777"),
        ("tmpfs", &labs, "mode=755"),
        ("bpf", Path::new("/sys/fs/bpf"), "mode=700"),
    ];
    for (kind, dir, options) in private {
        mount(Some(kind), dir, Some(kind), MsFlags::empty(), Some(options))
            .with_context(|| format!("mounting {}", dir.display()))?;
    }
    enter_cgroups(&args.name)?;
    netns::ip(&["link", "set", "lo", "up"])?;
    let test = Command::new(&args.command[0]).args(&args.command[1..]).env("TMPDIR", TMP_DIR).spawn()?.id();
    loop {
        match wait()? {
            WaitStatus::Exited(pid, code) if pid.as_raw() as u32 == test => std::process::exit(code),
            WaitStatus::Signaled(pid, signal, _) if pid.as_raw() as u32 == test => anyhow::bail!("killed by {signal}"),
            _ => {}
        }
    }
}

/// Makes the sandbox's cgroup the root of every hierarchy.
fn enter_cgroups(name: &str) -> Result<()> {
    let roots = cgroup::hierarchies();
    // Outside the root of the v1 cpu hierarchy, the scheduler no longer shares time fairly between sessions, and an
    // agent would compete with each of the hundreds of threads that generate traffic.
    for root in roots.iter().filter(|root| !root.path.join("cpu.shares").exists()) {
        cgroup::join(&root.path.join(name))?;
    }
    unshare(CloneFlags::CLONE_NEWCGROUP).context("creating a cgroup namespace")?;
    let parked = PathBuf::from("/run/cgroup");
    fs::create_dir(&parked)?;
    for root in &roots {
        mount(Some(&root.path.join(name)), &parked, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
        umount2(&root.path, MntFlags::MNT_DETACH)?;
        mount(Some(&parked), &root.path, None::<&str>, MsFlags::MS_MOVE, None::<&str>)?;
        // In cgroup v2, a cgroup that holds processes cannot give controllers to its children.
        if root.is_v2 {
            let leaf = root.path.join("test");
            fs::create_dir(&leaf)?;
            cgroup::join(&leaf)?;
        }
    }
    Ok(())
}

//! A container engine of a test's own: dockerd with files, socket and cgroup that nothing else has. Whatever becomes of the
//! test, its processes end, its mounts go and its files are removed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_lab::engine::release::{self, Release};
use remuda_lab::{cgroup, process};

use crate::image;

/// Everything of a test's engines has a name that begins with this, then the test's process id.
const PREFIX: &str = "rmd";

/// The `daemon.json` of an engine with the containerd image store.
pub const CONTAINERD_STORE: &str = r#"{"features": {"containerd-snapshotter": true}}"#;

/// How an engine is run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Containers go on while it is away.
    pub live_restore: bool,
    /// Its images, containers and volumes lie on a disk of this size, bytes; 0 = where everything else does.
    pub disk_bytes: u64,
    /// The release to run in place of the installed engine.
    pub release: Option<&'static Release>,
    /// It uses the containerd image store, which needs a newer release than Debian 12 has.
    pub has_containerd_store: bool,
    /// It runs with `userns-remap`, in a mount namespace of its own, and cannot be restarted.
    pub is_remapped: bool,
}

/// A dockerd.
pub struct Engine {
    /// Short: sockets lie below it.
    dir: PathBuf,
    daemon: remuda_lab::Engine,
}

impl Engine {
    /// Runs, with [`image::BUSYBOX`] imported.
    pub fn start(options: Options) -> Result<Engine> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        clean_up_after_the_dead();
        let name = format!("{PREFIX}-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = std::env::temp_dir().join(&name);
        let mut daemon = remuda_lab::Engine::standalone(&dir, &format!("/{name}"));
        if !options.live_restore {
            daemon = daemon.without_live_restore();
        }
        if let Some(release) = options.release {
            daemon = daemon.with_env("PATH", release.path()?);
        }
        let mut engine = Engine { dir, daemon };
        fs::create_dir_all(engine.data())?;
        if options.disk_bytes != 0 {
            let size = format!("size={}", options.disk_bytes);
            mount(Some("tmpfs"), &engine.data(), Some("tmpfs"), MsFlags::empty(), Some(size.as_str()))?;
        }
        if options.has_containerd_store {
            fs::write(engine.dir.join("daemon.json"), CONTAINERD_STORE)?;
        }
        if options.is_remapped {
            engine.run_remapped()?
        } else {
            engine.run()?
        }
        engine.import(image::BUSYBOX, &[])?;
        Ok(engine)
    }

    pub fn socket(&self) -> PathBuf {
        self.daemon.socket().to_owned()
    }

    /// The major version that the running daemon reports.
    pub fn major_version(&self) -> Result<u32> {
        let version = self.daemon.ask("/version")?;
        version["Version"].as_str().and_then(release::major).with_context(|| format!("no version in {version}"))
    }

    /// Where its volumes and containers lie.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Starts dockerd (again); returns when it answers.
    pub fn run(&mut self) -> Result<()> {
        self.daemon.start()
    }

    /// The namespace gives dockerd subordinate IDs without a change to the machine's files.
    fn run_remapped(&self) -> Result<()> {
        fs::write(self.dir.join("daemon.json"), r#"{"userns-remap": "daemon"}"#)?;
        let start = || {
            let none = None::<&str>;
            unshare(CloneFlags::CLONE_NEWNS)?;
            mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
            for (name, first_id) in [("subuid", 200_000), ("subgid", 300_000)] {
                fs::write(self.dir.join(name), format!("daemon:{first_id}:65536\n"))?;
                mount(Some(&self.dir.join(name)), &Path::new("/etc").join(name), none, MsFlags::MS_BIND, none)?;
            }
            self.daemon.start()
        };
        std::thread::scope(|scope| scope.spawn(start).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    pub fn pid(&self) -> u32 {
        self.daemon.pid().unwrap_or(0)
    }

    /// Without a word, as the kernel does when memory is short. Its containerd is left behind and ends.
    pub fn kill(&mut self) -> Result<()> {
        self.daemon.pid().context("dockerd is not running")?;
        self.daemon.kill();
        Ok(())
    }

    /// As an init system does.
    pub fn terminate(&mut self) -> Result<()> {
        self.daemon.stop()
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(self.daemon.pid().context("dockerd is not running")?.try_into()?);
        kill(pid, signal).with_context(|| format!("{signal} to dockerd"))?;
        if signal == Signal::SIGSTOP {
            // Its other threads keep answering until the one that received the signal has been scheduled.
            nix::sys::wait::waitpid(pid, Some(nix::sys::wait::WaitPidFlag::WUNTRACED))?;
        }
        Ok(())
    }

    /// Runs `docker ARGS` against it; standard output.
    pub fn docker(&self, args: &[&str]) -> Result<String> {
        self.docker_with(args, Stdio::null())
    }

    fn docker_with(&self, args: &[&str], stdin: Stdio) -> Result<String> {
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "60", "docker", "--host", &self.daemon.url()]).args(args).stdin(stdin);
        let out = command.output().context("cannot start docker (package docker.io)")?;
        if !out.status.success() {
            bail!("docker {}: {}", args.join(" "), String::from_utf8_lossy(&out.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&out.stdout).trim().to_owned())
    }

    /// What `docker inspect` says of an object, as this Go template shows it.
    pub fn inspect(&self, name: &str, template: &str) -> Result<String> {
        self.docker(&["inspect", "--format", template, name])
    }

    /// Makes an image of this name out of busybox, with these instructions of a Dockerfile (`HEALTHCHECK …`).
    pub fn import(&self, name: &str, instructions: &[&str]) -> Result<()> {
        let path = self.dir.join("busybox.tar");
        if !path.exists() {
            fs::write(&path, image::busybox()?)?;
        }
        let changes = instructions.iter().flat_map(|instruction| ["--change", instruction]);
        let args: Vec<&str> = ["import"].into_iter().chain(changes).chain(["-", name]).collect();
        self.docker_with(&args, File::open(path)?.into()).map(drop)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.daemon.log_tail());
        }
        clean_up(&self.dir);
    }
}

/// Ends what runs for an engine and removes what it made.
fn clean_up(dir: &Path) {
    let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    // What it starts may start more meanwhile.
    for _ in 0..10 {
        let pids: Vec<u32> = process::all().into_iter().filter(|pid| is_of(*pid, dir, &name)).collect();
        if pids.is_empty() {
            break;
        }
        process::kill_all(&pids);
    }
    unmount_below(dir);
    cgroup::hierarchies().iter().for_each(|root| cgroup::remove_empty(&root.path.join(&name)));
    let _ = fs::remove_dir_all(dir);
}

/// dockerd, containerd and their shims name its files; what runs in containers is in its cgroup.
fn is_of(pid: u32, dir: &Path, name: &str) -> bool {
    let files = format!("{}/", dir.display());
    let is_engines = || process::argv(pid).iter().any(|word| word.contains(&files));
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    pid != std::process::id() && process::is_alive(pid) && (cgroups.contains(&format!("/{name}/")) || is_engines())
}

/// Unmounts everything in a folder.
pub fn unmount_below(dir: &Path) {
    for mount in mounts_below(dir) {
        let _ = umount2(&mount, MntFlags::MNT_DETACH);
    }
}

/// The last one made first.
fn mounts_below(dir: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let points = table.lines().filter_map(|line| line.split(' ').nth(4)).map(PathBuf::from);
    let mut below: Vec<PathBuf> = points.filter(|point| point.starts_with(dir)).collect();
    below.reverse();
    below
}

/// Engines of test programs that were killed.
fn clean_up_after_the_dead() {
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let mut parts = name.split('-');
        let is_ours = parts.next() == Some(PREFIX);
        let owner = parts.next().and_then(|pid| pid.parse().ok());
        if is_ours && owner.is_some_and(|pid| !process::is_alive(pid)) {
            clean_up(&entry.path());
        }
    }
}

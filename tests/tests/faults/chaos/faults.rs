//! Starts and ends the faults of the schedule.

use std::any::Any;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::mount::{MsFlags, mount};
use remuda_api::encryption::PORTS as WIREGUARD_PORTS;
use remuda_lab::fault::{Direction, Frozen};
use remuda_lab::{Lab, netns, process};

use super::schedule::{Fault, HOSTS};
use super::site::{DISK_BYTES, server_on};

const BUSY_PROCESSES_PER_CORE: usize = 2;

/// Ends its fault when it is dropped. Killed processes are left to [`restart_services`].
pub type Guard = Box<dyn Any>;

struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// See [`super::history::EpisodeRecord::causes`].
pub fn causes(fault: Fault, host: &str) -> Vec<String> {
    use Fault::*;
    let more: &[&str] = match fault {
        KillServer | KillEtcd | PauseServer | KillHost | CutHost | DropInbound => &["no-leader"],
        KillContainers | RefuseConnections => &["shop/"],
        PartitionPair => &[next(host)],
        BusyCpus => &HOSTS,
        KillAgent | KillDocker | PauseAgent | PauseDocker | BlockWireguard | FullDisk => &[],
    };
    [host].iter().chain(more).map(|word| (*word).to_owned()).collect()
}

fn next(host: &str) -> &'static str {
    HOSTS.into_iter().cycle().skip_while(|one| *one != host).nth(1).unwrap_or_default()
}

/// A fault that `is_alone` must find the processes that it affects. Otherwise, the other fault may have killed them.
pub fn begin(lab: &Lab, fault: Fault, host: &str, is_alone: bool) -> Result<Guard> {
    let (server, engine) = (server_on(host), lab.engine(host)?);
    let alive = |mut pids: Vec<u32>| {
        pids.retain(|pid| process::is_alive(*pid));
        ensure!(!is_alone || !pids.is_empty(), "{fault:?} finds no process on {host}");
        Ok(pids)
    };
    let kill = |pids: Vec<u32>| -> Result<Guard> {
        process::kill_all(&alive(pids)?);
        Ok(Box::new(()))
    };
    let pause = |pids: Vec<u32>| -> Result<Guard> {
        Ok(Box::new(alive(pids)?.into_iter().map(Frozen::begin).collect::<Result<Vec<_>>>()?))
    };
    Ok(match fault {
        Fault::KillAgent => kill(vec![lab.pid(host)?])?,
        Fault::KillServer => kill(vec![lab.pid(&server)?])?,
        Fault::KillEtcd => kill(processes(lab, host, |program| program.ends_with("etcd"))?)?,
        Fault::KillDocker => kill(engine.pid().into_iter().collect())?,
        Fault::KillContainers => kill(containers(lab, host)?)?,
        Fault::KillHost => {
            let cut = lab.cut_off(&[host])?;
            // The sleeping process is the lab's, and holds the mounts of Docker.
            let (all, contained) = (processes(lab, host, |program| program != "sleep")?, containers(lab, host)?);
            let (all, contained) = (process::trees(&all), process::trees(&contained));
            kill(all.into_iter().filter(|pid| !contained.contains(pid)).collect())?;
            contained.iter().for_each(|pid| thaw(*pid));
            process::kill_all(&contained);
            Box::new(cut)
        }
        Fault::PauseAgent => pause(vec![lab.pid(host)?])?,
        Fault::PauseServer => pause(vec![lab.pid(&server)?])?,
        Fault::PauseDocker => pause(engine.pid().into_iter().collect())?,
        Fault::RefuseConnections => {
            let web = web_containers(lab, host)?;
            Box::new(alive(web)?.first().map(|pid| refuse_connections(*pid)).transpose()?)
        }
        Fault::CutHost => Box::new(lab.cut_off(&[host])?),
        Fault::PartitionPair => Box::new(lab.part(host, next(host))?),
        Fault::DropInbound => Box::new(lab.one_way(host, Direction::ToHost)?),
        Fault::BlockWireguard => {
            Box::new(WIREGUARD_PORTS.iter().map(|port| lab.block_udp_port(host, *port)).collect::<Result<Vec<_>>>()?)
        }
        Fault::FullDisk => fill(lab.dir().join(host))?,
        Fault::BusyCpus => {
            let count = std::thread::available_parallelism()?.get() * BUSY_PROCESSES_PER_CORE;
            Box::new((0..count).map(|_| spin()).collect::<Result<Vec<_>>>()?)
        }
    })
}

/// An agent may have paused a container for a copy, and a process that cgroup v1 has frozen cannot be killed.
fn thaw(pid: u32) {
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    if let Some((_, path)) = cgroups.lines().find_map(|line| line.split_once(":freezer:")) {
        let _ = fs::write(format!("/sys/fs/cgroup/freezer{path}/freezer.state"), "THAWED");
    }
}

/// Does the work of an init system: starts each engine, server and agent that does not run.
pub fn restart_services(lab: &mut Lab) -> Result<()> {
    for host in HOSTS {
        let engine = lab.engine(host)?;
        if engine.pid().is_none() {
            engine.start()?;
        }
        // The first server supervises the agent of its host.
        for who in [server_on(host), host.to_owned()].iter().filter(|who| *who != HOSTS[0]) {
            if !process::is_alive(lab.pid(who)?) {
                lab.spawn(who)?;
            }
        }
    }
    Ok(())
}

/// The processes in the host's network namespace whose program matches.
pub fn processes(lab: &Lab, host: &str, matches: impl Fn(&str) -> bool) -> Result<Vec<u32>> {
    let namespace = netns::inode(&netns::path(&lab.netns(host)?)).context("the host has no namespace")?;
    let is_inside = |pid: &u32| netns::inode(Path::new(&format!("/proc/{pid}/ns/net"))) == Some(namespace);
    let is_match = |pid: &u32| process::argv(*pid).first().is_some_and(|program| matches(program));
    Ok(process::all().into_iter().filter(is_inside).filter(is_match).collect())
}

/// The first process of each Docker container. Docker is not asked, because another fault may have stopped it.
pub fn containers(lab: &Lab, host: &str) -> Result<Vec<u32>> {
    let shims = processes(lab, host, |program| program.contains("containerd-shim"))?;
    let is_child = |pid: &u32| process::parent(*pid).is_some_and(|parent| shims.contains(&parent));
    Ok(process::all().into_iter().filter(is_child).collect())
}

/// Those of the host, or of the following hosts if it has none.
fn web_containers(lab: &Lab, host: &str) -> Result<Vec<u32>> {
    let all: Result<Vec<_>> = [host, next(host), next(next(host))].iter().map(|host| containers(lab, host)).collect();
    let is_web = |pid: &u32| fs::read_to_string(file(*pid, "etc/hostname")).is_ok_and(|name| name.contains("web"));
    Ok(all?.concat().into_iter().filter(is_web).collect())
}

/// A file of the container of this process.
fn file(pid: u32, path: &str) -> String {
    format!("/proc/{pid}/root/{path}")
}

fn refuse_connections(pid: u32) -> Result<Guard> {
    fs::write(file(pid, "tmp/refuse"), "")?;
    let is_server = |pid: &u32| process::argv(*pid).first().is_some_and(|program| program == "httpd");
    process::kill_all(&process::trees(&[pid]).into_iter().filter(is_server).collect::<Vec<_>>());
    // The container may have been replaced by then.
    Ok(Box::new(OnDrop(move || drop(fs::remove_file(file(pid, "tmp/refuse"))))))
}

/// Shrinks the host's disk to little more than its contents, and fills the rest.
fn fill(disk: PathBuf) -> Result<Guard> {
    const REST_BYTES: u64 = 16 << 20;
    let resize = |disk: &Path, bytes: u64| {
        mount(None::<&str>, disk, None::<&str>, MsFlags::MS_REMOUNT, Some(format!("size={bytes}").as_str()))
    };
    let space = nix::sys::statvfs::statvfs(&disk)?;
    resize(&disk, (space.blocks() - space.blocks_free()) * space.fragment_size() + REST_BYTES)?;
    let written = fs::write(disk.join("filler"), vec![0; 2 * REST_BYTES as usize]);
    ensure!(written.is_err_and(|error| error.kind() == ErrorKind::StorageFull), "{} is not full", disk.display());
    Ok(Box::new(OnDrop(move || {
        resize(&disk, DISK_BYTES).expect("the disk can grow");
        fs::remove_file(disk.join("filler")).expect("the filler exists");
    })))
}

/// A process that only computes. The scheduler shares time between sessions, so it gets one of its own.
fn spin() -> Result<Guard> {
    let mut command = Command::new("sh");
    // SAFETY: setsid is async-signal-safe.
    unsafe { command.pre_exec(|| Ok(nix::unistd::setsid().map(drop)?)) };
    let pid = command.args(["-c", "while :; do :; done"]).spawn()?.id();
    Ok(Box::new(OnDrop(move || process::kill_all(&[pid]))))
}

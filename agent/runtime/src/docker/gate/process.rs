//! Finds out from `/proc` whether a container's gate still waits, so the answer survives the agent and Docker.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The gate's process name: the file name of [`super::PATH`].
const GATE: &str = "remuda-gate";
/// The first process of a container with `init: true`. The gate is its first child.
const INIT: &str = "docker-init";
/// `PF_FORKNOEXEC` in linux/sched.h: the process has not executed a program yet.
const NOT_EXECUTED: u64 = 0x40;

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    /// The OCI runtime or the init process is about to execute the gate.
    Early,
    /// The gate waits in this process.
    Gate(u32),
    /// The application runs, or the process has ended.
    Passed,
}

/// Whether the application has yet to start in the gated container whose first process is `pid`.
pub(crate) fn is_waiting(pid: u32) -> bool {
    stage(pid, true) != Stage::Passed
}

/// Signals the gate, and returns whether it was still waiting. A signal is lost if the gate has only just started.
pub(super) fn release(pid: u32) -> bool {
    let stage = stage(pid, true);
    if let Stage::Gate(gate) = stage {
        let _ = kill(Pid::from_raw(gate.cast_signed()), Signal::SIGURG);
    }
    stage != Stage::Passed
}

fn stage(pid: u32, is_first: bool) -> Stage {
    let Some(stat) = Stat::read(pid).filter(|stat| !stat.has_ended) else { return Stage::Passed };
    match stat.name.as_str() {
        GATE => Stage::Gate(pid),
        // The kernel clears the flag just before it changes the name.
        name if stat.flags & NOT_EXECUTED != 0 || name.starts_with("runc:[") => Stage::Early,
        INIT if is_first => first_child(pid).map_or(Stage::Early, |child| stage(child, false)),
        // The same moment under any other name, such as that of crun or of the init process.
        _ if fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe.ends_with(GATE)) => Stage::Early,
        _ => Stage::Passed,
    }
}

fn first_child(parent: u32) -> Option<u32> {
    if let Ok(children) = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")) {
        return children.split_whitespace().next()?.parse().ok();
    }
    // The kernel was built without CONFIG_PROC_CHILDREN.
    let pids = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let children =
        pids.filter_map(|pid| Some((Stat::read(pid).filter(|stat| stat.parent == parent)?.start_ticks, pid)));
    children.min().map(|(_, pid)| pid)
}

/// Fields of `/proc/PID/stat`; see proc_pid_stat(5).
struct Stat {
    name: String,
    has_ended: bool,
    parent: u32,
    flags: u64,
    start_ticks: u64,
}

impl Stat {
    fn read(pid: u32) -> Option<Stat> {
        let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let (name, rest) = text.split_once('(')?.1.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        let has_ended = matches!(fields.next()?, "Z" | "X");
        let (parent, flags) = (fields.next()?.parse().ok()?, fields.nth(4)?.parse().ok()?);
        Some(Stat { name: name.to_owned(), has_ended, parent, flags, start_ticks: fields.nth(12)?.parse().ok()? })
    }
}

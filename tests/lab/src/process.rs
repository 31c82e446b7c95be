//! Processes as /proc shows them: found by what they hold, ended for sure.

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use std::fs;
use std::time::{Duration, Instant};

/// A process ended by SIGKILL is gone from /proc after this, or it hangs in the kernel; an agent with all its maps and
/// programs takes seconds on a busy machine.
const DEATH_LIMIT: Duration = Duration::from_secs(60);

/// The unit of times in /proc, on every Linux that Rust runs on (`getconf CLK_TCK`).
const TICKS_PER_SECOND: u64 = 100;

/// Every process id on this machine.
pub fn all() -> Vec<u32> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect()
}

/// Whether it runs; one that has ended and only waits for its parent does not.
pub fn is_alive(pid: u32) -> bool {
    let Some(stat) = stat(pid) else { return false };
    // Its first thread may be dead while others still close its files, and with them its locks.
    // A listing of its threads is unreliable while they exit, so this reads the kernel's count.
    let threads = || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("Threads:"))?.trim().parse::<u32>().ok()
    };
    !matches!(stat.state, 'Z' | 'X') || threads() > Some(1)
}

/// Its arguments, empty for a kernel thread or one that is gone.
pub fn argv(pid: u32) -> Vec<String> {
    let raw = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let parts = raw.split(|&byte| byte == 0).filter(|part| !part.is_empty());
    parts.map(|part| String::from_utf8_lossy(part).into_owned()).collect()
}

/// The descendant of these agents that is deleting a removed copy of a volume.
pub fn volume_deleter(agents: &[u32]) -> Option<u32> {
    trees(agents).into_iter().find(|pid| argv(*pid).iter().any(|word| word.starts_with("/store/.trash-")))
}

/// Resident memory in bytes; 0 when it is gone.
pub fn rss_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmRSS:")
}

/// The most it ever was.
pub fn peak_rss_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmHWM:")
}

fn memory_bytes(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// Processor time it has used in user and kernel mode; zero when it is gone. Exact to a tick of 10 ms.
pub fn cpu_time(pid: u32) -> Duration {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let after_name = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    // Fields 14 and 15 of proc(5); what follows the name begins with field 3.
    let ticks: u64 = after_name.split_whitespace().skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND)
}

/// These and all below them.
pub fn trees(roots: &[u32]) -> Vec<u32> {
    let parents: Vec<(u32, u32)> = all().into_iter().filter_map(|pid| Some((pid, stat(pid)?.parent))).collect();
    let mut found = roots.to_vec();
    let mut next = 0;
    while next < found.len() {
        let parent = found[next];
        found.extend(parents.iter().filter(|(_, of)| *of == parent).map(|(pid, _)| *pid));
        next += 1;
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Ends `pid` and all below it, and waits until they are gone.
pub fn kill_tree(pid: u32) {
    kill_all(&trees(&[pid]));
}

/// Ends these with SIGKILL and waits until they are gone; who is gone already is fine.
pub fn kill_all(pids: &[u32]) {
    for &pid in pids {
        let _ = kill(Pid::from_raw(pid as i32), Signal::SIGKILL);
    }
    let deadline = Instant::now() + DEATH_LIMIT;
    while pids.iter().any(|&pid| is_alive(pid)) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
    for &pid in pids {
        // Our own children stay zombies until someone asks.
        let _ = waitpid(Pid::from_raw(pid as i32), Some(WaitPidFlag::WNOHANG));
    }
}

/// Who started it; `None` when it is gone.
pub fn parent(pid: u32) -> Option<u32> {
    stat(pid).map(|stat| stat.parent)
}

struct Stat {
    state: char,
    parent: u32,
}

fn stat(pid: u32) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in brackets may contain anything; what follows the last bracket is ours to split.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace();
    Some(Stat { state: fields.next()?.chars().next()?, parent: fields.next()?.parse().ok()? })
}

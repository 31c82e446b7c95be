//! Keeps child processes from inheriting the priority that the systemd units give the agent and the server.
//!
//! That priority consists of an OOM score, a nice value and the CPU weight of the unit's cgroup.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// The cgroup of helper programs. It lies beside the units, so it competes for CPU time like any other service.
const HELPERS: &str = "remuda-helpers";
const UNITS: [&str; 2] = ["remuda-agent.service", "remuda-server.service"];

/// Open files with which a child process returns to normal priority, even if it has another root directory.
pub struct Normal {
    proc: Option<File>,
    cgroup_procs: Option<File>,
}

impl Normal {
    /// A file that cannot be opened is skipped, because a backup at high priority is better than none.
    pub fn prepare() -> Normal {
        let cgroup = fs::read_to_string("/proc/self/cgroup").ok().and_then(|own| helpers_cgroup(&own));
        let cgroup_procs = cgroup.and_then(|directory| {
            // It usually exists.
            let _ = fs::create_dir(&directory);
            File::options().write(true).open(directory.join("cgroup.procs")).ok()
        });
        Normal { proc: File::open("/proc").ok(), cgroup_procs }
    }

    /// Makes the command run at normal priority. Call it before adding a hook that changes the user or descriptors.
    pub fn apply_to(self, command: &mut Command) {
        let hook = move || {
            if let Some(mut procs) = self.cgroup_procs.as_ref() {
                let _ = procs.write(b"0");
            }
            reset(self.proc.as_ref());
            Ok(())
        };
        // SAFETY: The hook only makes system calls, and does not allocate.
        unsafe { command.pre_exec(hook) };
    }
}

/// Resets the OOM score and the nice value of this process, which must have one thread. It stays in its cgroup.
pub fn reset_own() {
    reset(File::open("/proc").ok().as_ref());
}

fn reset(proc: Option<&File>) {
    let flags = OFlag::O_WRONLY | OFlag::O_CLOEXEC;
    if let Some(Ok(score)) = proc.map(|proc| openat(proc, c"self/oom_score_adj", flags, Mode::empty())) {
        let _ = nix::unistd::write(score, b"0");
    }
    // SAFETY: The calls take only integers, and cannot fail for the calling thread.
    unsafe {
        if libc::getpriority(libc::PRIO_PROCESS, 0) < 0 {
            libc::setpriority(libc::PRIO_PROCESS, 0, 0);
        }
    }
}

/// `own` is the content of `/proc/self/cgroup`. Returns None outside the units.
fn helpers_cgroup(own: &str) -> Option<PathBuf> {
    let path = Path::new(own.lines().find_map(|line| line.strip_prefix("0::/"))?);
    UNITS.iter().any(|unit| path.ends_with(unit)).then(|| Path::new(CGROUP_ROOT).join(path).with_file_name(HELPERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helpers_change_their_cgroup_only_in_the_units() {
        let beside = helpers_cgroup("1:cpu:/\n0::/system.slice/remuda-server.service\n");
        assert_eq!(beside, Some("/sys/fs/cgroup/system.slice/remuda-helpers".into()));
        assert_eq!(helpers_cgroup("0::/system.slice/docker-1f.scope\n"), None);
        assert_eq!(helpers_cgroup("0::/\n"), None);
    }

    #[test]
    fn a_helper_does_not_inherit_the_oom_score() {
        let mut command = Command::new("cat");
        // Lowering the score needs a capability, so a raised one stands in for that of the units.
        // SAFETY: The path is short enough for the standard library not to allocate.
        unsafe { command.pre_exec(|| fs::write("/proc/self/oom_score_adj", "300")) };
        Normal::prepare().apply_to(&mut command);
        assert_eq!(command.arg("/proc/self/oom_score_adj").output().unwrap().stdout, b"0\n");
    }
}

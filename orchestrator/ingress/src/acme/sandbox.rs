//! Runs an external program with few privileges, and kills it when its caller or the server ends.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::prctl;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::Signal;
use nix::unistd::{Gid, Uid, getpid, getppid, setgid, setgroups, setuid};

/// A reserved ID without an account. The proxy runs as `nobody`, and must not be able to read the program's environment.
const USER_ID: u32 = 65_533;
/// Limits the output, and each file that the program writes.
const FILE_MAX_BYTES: u64 = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

// Access rights of Landlock's first ABI, from `linux/landlock.h`.
const EXECUTE: u64 = 1;
const WRITE_FILE: u64 = 1 << 1;
const READ_FILE: u64 = 1 << 2;
const READ_DIR: u64 = 1 << 3;
const ALL_RIGHTS: u64 = (1 << 13) - 1;
const RULE_PATH_BENEATH: libc::c_long = 1;

/// The dynamic loader and its libraries.
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];
/// What name resolution and TLS read.
const SYSTEM_FILES: [&str; 13] = [
    "/dev/urandom",
    "/etc/ca-certificates",
    "/etc/gai.conf",
    "/etc/host.conf",
    "/etc/hosts",
    "/etc/ld.so.cache",
    "/etc/nsswitch.conf",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/certs",
    "/etc/resolv.conf",
    "/etc/ssl/certs",
    "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates",
];

/// The files that the program can use besides the system's.
#[derive(Default)]
pub(super) struct Access {
    pub readable: Vec<PathBuf>,
    pub writable: Vec<PathBuf>,
}

/// The user and group that the program runs as. None if the server is not root and cannot change them.
pub(super) fn user_id() -> Option<u32> {
    Uid::effective().is_root().then_some(USER_ID)
}

/// Returns the exit status and the output. `input` becomes a file in memory, which `/proc/self/fd/0` opens.
pub(super) async fn run(mut command: Command, input: &[u8], access: &Access) -> io::Result<(ExitStatus, String)> {
    let in_memory = || memfd_create(c"remuda", MFdFlags::MFD_CLOEXEC).map(File::from);
    let (mut stdin, mut output) = (in_memory()?, in_memory()?);
    stdin.write_all(input)?;
    command.stdin(stdin).stdout(output.try_clone()?).stderr(output.try_clone()?).process_group(0);
    let (rules, user_id, server) = (landlock_rules(Path::new(command.get_program()), access)?, user_id(), getpid());
    let confine = move || {
        if let Some(id) = user_id {
            setgroups(&[])?;
            setgid(Gid::from_raw(id))?;
            setuid(Uid::from_raw(id))?;
        }
        setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
        setrlimit(Resource::RLIMIT_FSIZE, FILE_MAX_BYTES, FILE_MAX_BYTES)?;
        prctl::set_no_new_privs()?;
        if let Some(rules) = &rules {
            // SAFETY: the call takes only integers.
            checked(unsafe { libc::syscall(libc::SYS_landlock_restrict_self, rules.as_raw_fd(), 0) })?;
        }
        // A change of the user clears this setting, so it comes last.
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() == server { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    };
    // SAFETY: the closure only makes system calls, and does not allocate.
    unsafe { command.pre_exec(confine) };
    let ((_caller, cancelled), (done, result)) = (mpsc::channel(), tokio::sync::oneshot::channel());
    // The death signal follows the thread that starts the process, so the process gets a thread of its own.
    std::thread::Builder::new().name("sandbox".into()).spawn(move || done.send(supervise(command, &cancelled)))?;
    let status = result.await.map_err(io::Error::other)??;
    let mut text = Vec::new();
    output.rewind()?;
    output.read_to_end(&mut text)?;
    Ok((status, String::from_utf8_lossy(&text).into_owned()))
}

fn supervise(mut command: Command, cancelled: &Receiver<()>) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    while child.try_wait()?.is_none() {
        if cancelled.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
            child.kill()?;
            break;
        }
    }
    child.wait()
}

fn checked(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// The rule set that hides all other files and programs. None if the kernel has no Landlock.
fn landlock_rules(program: &Path, access: &Access) -> io::Result<Option<OwnedFd>> {
    #[repr(C, packed)]
    struct PathBeneath {
        allowed_access: u64,
        parent_fd: RawFd,
    }
    let handled = ALL_RIGHTS;
    // SAFETY: the pointer is to a `landlock_ruleset_attr` of the first ABI, which has one u64.
    let created = unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, &raw const handled, size_of::<u64>(), 0) };
    let rules = match checked(created) {
        // SAFETY: the kernel has just returned this descriptor, and nothing else owns it.
        Ok(descriptor) => unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) },
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EOPNOTSUPP | libc::EPERM)) => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let executable = LIBRARIES.iter().map(Path::new).chain([program]).map(|path| (path, READ_FILE | EXECUTE));
    let readable = SYSTEM_FILES.iter().map(Path::new).chain(access.readable.iter().map(PathBuf::as_path));
    let writable = access.writable.iter().map(|path| (path.as_path(), WRITE_FILE));
    for (path, rights) in executable.chain(readable.map(|path| (path, READ_FILE))).chain(writable) {
        let Ok(file) = File::options().read(true).custom_flags(libc::O_PATH).open(path) else { continue };
        let allowed_access = if file.metadata()?.is_dir() { rights | READ_DIR } else { rights };
        let rule = PathBeneath { allowed_access, parent_fd: file.as_raw_fd() };
        // SAFETY: the pointer is to a `landlock_path_beneath_attr` that outlives the call.
        checked(unsafe {
            libc::syscall(libc::SYS_landlock_add_rule, rules.as_raw_fd(), RULE_PATH_BENEATH, &raw const rule, 0)
        })?;
    }
    Ok(Some(rules))
}

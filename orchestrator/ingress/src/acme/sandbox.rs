//! Runs an external program with few privileges, and kills it when its caller or the server ends.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr, RulesetCreated, RulesetCreatedAttr, RulesetError,
    path_beneath_rules,
};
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
///
/// The program is killed if it prints `last_text`.
pub(super) async fn run(
    mut command: Command,
    input: &[u8],
    access: &Access,
    last_text: Option<&'static str>,
) -> io::Result<(ExitStatus, String)> {
    let in_memory = || memfd_create(c"remuda", MFdFlags::MFD_CLOEXEC).map(File::from);
    let (mut stdin, output) = (in_memory()?, in_memory()?);
    stdin.write_all(input)?;
    command.stdin(stdin).stdout(output.try_clone()?).stderr(output.try_clone()?).process_group(0);
    let rules = landlock_rules(Path::new(command.get_program()), access).map_err(io::Error::other)?;
    let (mut rules, user_id, server) = (Some(rules), user_id(), getpid());
    remuda_sys::priority::Normal::prepare().apply_to(&mut command);
    let confine = move || {
        if let Some(id) = user_id {
            setgroups(&[])?;
            setgid(Gid::from_raw(id))?;
            setuid(Uid::from_raw(id))?;
        }
        setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
        setrlimit(Resource::RLIMIT_FSIZE, FILE_MAX_BYTES, FILE_MAX_BYTES)?;
        prctl::set_no_new_privs()?;
        if let Some(rules) = rules.take() {
            rules.restrict_self().map_err(|_| io::Error::last_os_error())?;
        }
        // A change of the user clears this setting, so it comes last.
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() == server { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    };
    // SAFETY: the closure only makes system calls, and does not allocate.
    unsafe { command.pre_exec(confine) };
    let ((_caller, cancelled), (done, result)) = (mpsc::channel(), tokio::sync::oneshot::channel());
    let watched = output.try_clone()?;
    let is_over = move || last_text.is_some_and(|last| text_of(&watched).is_ok_and(|text| text.contains(last)));
    // The death signal follows the thread that starts the process, so the process gets a thread of its own.
    std::thread::Builder::new()
        .name("sandbox".into())
        .spawn(move || done.send(supervise(command, &cancelled, is_over)))?;
    let status = result.await.map_err(io::Error::other)??;
    Ok((status, text_of(&output)?))
}

/// Leaves the file's offset alone, because the program shares it.
fn text_of(output: &File) -> io::Result<String> {
    let mut text = vec![0; output.metadata()?.len().min(FILE_MAX_BYTES) as usize];
    output.read_exact_at(&mut text, 0)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn supervise(mut command: Command, cancelled: &Receiver<()>, is_over: impl Fn() -> bool) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    while child.try_wait()?.is_none() {
        if cancelled.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Disconnected) || is_over() {
            child.kill()?;
            break;
        }
    }
    child.wait()
}

/// The rule set that hides all other files and programs. It has no effect if the kernel has no Landlock.
fn landlock_rules(program: &Path, access: &Access) -> Result<RulesetCreated, RulesetError> {
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    let executable = LIBRARIES.iter().map(Path::new).chain([program]);
    let readable = SYSTEM_FILES.iter().map(Path::new).chain(access.readable.iter().map(PathBuf::as_path));
    Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V1))?
        .create()?
        .add_rules(path_beneath_rules(executable, read | AccessFs::Execute))?
        .add_rules(path_beneath_rules(readable, read))?
        .add_rules(path_beneath_rules(&access.writable, AccessFs::WriteFile))
}

#[cfg(test)]
mod tests {
    use landlock::{CompatLevel, Compatible};

    use super::*;

    #[tokio::test]
    async fn with_landlock_the_program_reads_only_the_listed_files() {
        let strict = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
        let has_landlock = strict.handle_access(AccessFs::ReadFile).and_then(Ruleset::create).is_ok();
        for (readable, is_read) in [(vec!["/etc/passwd".into()], true), (Vec::new(), !has_landlock)] {
            let mut command = Command::new("/bin/cat");
            command.arg("/etc/passwd").current_dir("/");
            let (status, output) = run(command, &[], &Access { readable, ..Access::default() }, None).await.unwrap();
            assert_eq!((status.success(), output.contains("root:")), (is_read, is_read), "{output}");
        }
    }

    #[tokio::test]
    async fn the_program_is_killed_when_it_prints_the_last_text() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "echo waiting; while :; do :; done"]).current_dir("/");
        let (status, output) = run(command, &[], &Access::default(), Some("waiting")).await.unwrap();
        assert_eq!((status.code(), output.as_str()), (None, "waiting\n"));
    }
}

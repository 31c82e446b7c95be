//! The command lines of rsync. Each host builds its own, so a peer chooses only among the [`Step`]s.

use std::fs::File;
use std::os::fd::OwnedFd;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::locks::Access;
use crate::sandbox::{Exit, Sandbox};
use crate::tree::Directory;

const SOURCE: &str = "/source/";
const COPY: &str = "/copy/";
const BASE: &str = "/base/";
/// Everything but access times is preserved. ACLs have their own option, and Docker sets SELinux labels itself.
const PRESERVE: [&str; 6] = [
    "-lHogDtpAX",
    "--numeric-ids",
    "--modify-window=-1",
    "--force",
    "--filter=-x system.*",
    "--filter=-x security.selinux",
];
/// The "remote shell" of the sender, which connects rsync to descriptor 3. It ends when the receiver has.
const RELAY: &str = "--rsh=sh -c 'exec 4<&0; cat <&4 >&3 & exec cat <&3'";
/// The protocol features of rsync 3.2, which a client would announce to its server.
const FEATURES: &str = "LsfxCIvu";
/// Exit codes for files that could not be transferred, and for files that vanished.
const INCOMPLETE: [i32; 2] = [23, 24];
/// Errors that a change of the source cannot cause.
const PERSISTENT: [&str; 7] = [
    "No space left",
    "quota",
    "Input/output error",
    "not supported",
    "not permitted",
    "Permission denied",
    "Read-only",
];

/// Errors that a change of the source causes.
const CHANGED: [&str; 3] = ["No such file", "Not a directory", "No data available"];

/// One run of rsync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Transfers the files of a list.
    Listed,
    /// The same for files with holes.
    ListedSparse,
    /// Makes the whole tree equal, and compares files by size and time.
    Tree,
    /// The same, but it compares checksums.
    Checksums,
}

fn command(programs: &[&'static str], step: Step) -> Sandbox {
    let mut rsync = Sandbox::new(programs);
    rsync.args(PRESERVE);
    rsync.args::<&&str>(match step {
        Step::Listed => &["--relative", "--ignore-times"][..],
        Step::ListedSparse => &["--relative", "--ignore-times", "--sparse"],
        Step::Tree => &["--recursive", "--delete"],
        Step::Checksums => &["--recursive", "--delete", "--checksum", "--sparse"],
    });
    rsync
}

fn read_from(rsync: &mut Sandbox, source: &Directory, list: Option<File>) {
    rsync.mount(SOURCE, source, Access::Read);
    if let Some(list) = list {
        rsync.args(["--from0", "--files-from=-"]);
        rsync.stdin = Some(list.into());
    }
}

fn network_options(step: Step, uses_deltas: bool) -> impl Iterator<Item = &'static str> {
    // Holes would be sent as zeros.
    let compress = (step == Step::ListedSparse).then_some("--compress");
    compress.into_iter().chain([if uses_deltas { "--no-whole-file" } else { "--whole-file" }])
}

/// Copies on this host.
pub(crate) fn local(step: Step, list: Option<File>, source: &Directory, copy: &Directory, options: &[&str]) -> Sandbox {
    let mut rsync = command(&["rsync"], step);
    read_from(&mut rsync, source, list);
    rsync.mount(COPY, copy, Access::Write);
    rsync.args(options.iter().chain(&["--whole-file", SOURCE, COPY]));
    rsync
}

/// Whether a link with this bandwidth limit is slower than rsync's search for changed blocks.
pub(crate) fn uses_deltas(limit_bytes_per_s: u64) -> bool {
    (1..=30 << 20).contains(&limit_bytes_per_s)
}

/// Sends through `channel`.
pub(crate) fn sender(
    step: Step,
    list: Option<File>,
    source: &Directory,
    limit_bytes_per_s: u64,
    channel: OwnedFd,
) -> Sandbox {
    let mut rsync = command(&["rsync", "sh", "cat"], step);
    read_from(&mut rsync, source, list);
    rsync.args(network_options(step, uses_deltas(limit_bytes_per_s)));
    rsync.args([format!("--bwlimit={}", limit_bytes_per_s.div_ceil(1024).min(1 << 30))]);
    rsync.args(["--blocking-io", RELAY, SOURCE, "peer:."]);
    rsync.channel = Some(channel);
    rsync
}

/// Receives through `channel`. Files that are equal to those in `base` are copied from there.
pub(crate) fn receiver(
    step: Step,
    copy: &Directory,
    base: Option<&Directory>,
    uses_deltas: bool,
    channel: OwnedFd,
) -> Result<Sandbox> {
    let mut rsync = command(&["rsync"], step);
    let incremental = if matches!(step, Step::Tree | Step::Checksums) { "i" } else { "" };
    rsync.args.splice(..0, ["--server".to_owned(), format!("-e.{incremental}{FEATURES}")]);
    rsync.args(network_options(step, uses_deltas));
    if let Some(base) = base {
        rsync.mount(BASE, base, Access::Read);
        rsync.args(["--copy-dest", BASE]);
    }
    rsync.mount(COPY, copy, Access::Write);
    rsync.args([".", COPY]);
    (rsync.stdin, rsync.stdout) = (Some(channel.try_clone()?), Some(channel));
    Ok(rsync)
}

/// Files may vanish, shrink or change their type only during a live pass. The next pass transfers them.
pub(crate) fn check(exit: &Exit, is_live: bool) -> Result<()> {
    let cause = exit.stderr.lines().find(|line| PERSISTENT.iter().any(|error| line.contains(error)));
    match (exit.code, cause) {
        (0, _) => Ok(()),
        (code, None) if is_live && INCOMPLETE.contains(&code) => Ok(()),
        (_, Some(cause)) => bail!("{cause}"),
        (2 | 12, None) => bail!("{} (rsync 3.2 or newer is required)", exit.summary()),
        (_, None) => bail!("{}", exit.summary()),
    }
}

/// Whether a run may have skipped a file that only a list or a checksum would choose again. One that has vanished or
/// shrunk has a new change time, unless it was only its directory that was renamed.
pub(crate) fn may_have_skipped(exit: &Exit, step: Step) -> bool {
    let is_explained = |line: &str| CHANGED.iter().any(|text| line.contains(text));
    exit.code != 0
        && step != Step::Tree
        && !exit.stderr.lines().filter(|line| line.starts_with("rsync: ")).all(is_explained)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_file_that_fails_without_having_changed_is_not_forgotten() {
        let skipped = |stderr: &str, step| may_have_skipped(&Exit { code: 23, stderr: stderr.into() }, step);
        let unread = "rsync: [sender] send_files failed to open \"/source/a\": Too many open files (24)";
        assert!(skipped(unread, Step::Listed) && !skipped(unread, Step::Tree));
        assert!(!skipped(
            "rsync: [sender] link_stat \"/source/a\" failed: No such file or directory (2)",
            Step::Listed
        ));
    }

    #[test]
    fn only_a_live_pass_may_lose_files_and_never_to_a_full_disk() {
        let accepted = |code, stderr: &str| {
            [true, false].map(|is_live| check(&Exit { code, stderr: stderr.into() }, is_live).is_ok())
        };
        assert_eq!(accepted(24, "file has vanished: \"/source/a\""), [true, false]);
        assert_eq!(accepted(23, "rsync: mkstemp failed: No space left on device (28)"), [false, false]);
        assert_eq!(accepted(137, ""), [false, false]);
    }
}

//! Finds the cause of a failure in restic's error output. Its exit codes do not distinguish them before version 0.17.

/// Each is displayed as a problem of the repository, with the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the password is wrong; add the target again with the repository's password")]
    WrongPassword,
    #[error("a disk is full; free some space and try again")]
    Full,
    #[error("another program has locked it; if none is running, run `restic unlock --remove-all`")]
    Locked,
    #[error("the server's identity cannot be verified; check the target's CA certificate or known_hosts lines")]
    Untrusted,
    #[error("access is denied; check the target's credentials and permissions")]
    Denied,
    #[error("it is unreachable; check its address and this host's network")]
    Unreachable,
    #[error("no repository exists there; check the location, and that its file system is mounted on this host")]
    NoRepository,
    #[error("its data is damaged; run `restic check`, or use another snapshot")]
    Damaged,
    #[error("the SFTP connection failed; check the target's address, key and known_hosts lines")]
    Sftp,
    #[error(
        "the server does not allow deletion; if it is append-only, add the target again with credentials for pruning"
    )]
    AppendOnly,
}

/// In lower case. An earlier cause wins, because restic asks whether there is a repository after any failure to open one.
const SIGNS: [(Cause, &[&str]); 9] = [
    (Cause::WrongPassword, &["wrong password"]),
    (Cause::Full, &["no space left", "quota exceeded", "minimum free", "insufficient storage"]),
    (Cause::Locked, &["already locked"]),
    (Cause::Untrusted, &["host key verification failed", "x509:"]),
    (
        Cause::Denied,
        &[
            "access denied",
            "permission denied",
            "access key",
            "signature we calculated",
            "read-only file",
            "401 unauthorized",
            "403 forbidden",
        ],
    ),
    (
        Cause::Unreachable,
        &[
            "dial tcp",
            "connect to host",
            "could not resolve",
            "timed out",
            "i/o timeout",
            "connection reset",
            "connection lost",
            "broken pipe",
            "response (50",
            "(500)",
            "(502)",
            "(503)",
            "(504)",
        ],
    ),
    (
        Cause::Damaged,
        &["ciphertext verification failed", "decrypting", "invalid data returned", "does not match", "not found in"],
    ),
    // restic may exit before it has printed the message of ssh.
    (Cause::Sftp, &["unable to start the sftp session"]),
    (Cause::NoRepository, &["is there a repository", "repository does not exist", "bucket does not exist"]),
];

/// A file has other contents than it was written with.
const CORRUPTION_SIGNS: [&str; 3] = ["pack id does not match", "unexpected pack id", "ciphertext verification failed"];

/// The cause, and the line that shows it.
pub fn cause(stderr: &str) -> Option<(Cause, &str)> {
    let is_refused_deletion =
        |line: &str| line.starts_with("remove(") && !line.contains("<lock/") && line.contains("403 forbidden");
    let refused = find(stderr, is_refused_deletion).map(|line| (Cause::AppendOnly, line));
    refused.or_else(|| SIGNS.iter().find_map(|(cause, signs)| Some((*cause, find(stderr, has_any(signs))?))))
}

/// The line in which `restic check` reports altered data. No other program's work can cause that.
pub fn corruption(stderr: &str) -> Option<&str> {
    find(stderr, has_any(&CORRUPTION_SIGNS))
}

/// The line in which `restic check` reports missing data. A concurrent prune can cause that too.
pub fn loss(stderr: &str) -> Option<&str> {
    let has_sign = has_any(&["unexpected file size", "not found in index", "not found in repository"]);
    find(stderr, |line| has_sign(line) || (line.starts_with("pack ") && line.ends_with(": does not exist")))
}

fn has_any(signs: &[&str]) -> impl Fn(&str) -> bool {
    move |line| signs.iter().any(|sign| line.contains(sign))
}

/// The first line that matches in lower case.
fn find(stderr: &str, matches: impl Fn(&str) -> bool) -> Option<&str> {
    stderr.lines().map(str::trim).find(|line| matches(&line.to_lowercase()))
}

#[test]
fn the_status_of_a_rest_server_decides_the_cause() {
    for (line, expected) in [
        ("unable to open config file: unexpected HTTP response (401): 401 Unauthorized", Cause::Denied),
        ("unable to open config file: unexpected HTTP response (503): 503 Service Unavailable", Cause::Unreachable),
        ("Remove(<snapshot/37fc>) failed: unexpected HTTP response (403): 403 Forbidden", Cause::AppendOnly),
        ("Remove(<lock/37fc>) failed: unexpected HTTP response (403): 403 Forbidden", Cause::Denied),
        ("unable to open config file: <config/> does not exist", Cause::NoRepository),
    ] {
        let stderr = format!("{line}\nIs there a repository at the following location?");
        assert_eq!((cause(&stderr).unwrap().0, loss(&stderr), corruption(&stderr)), (expected, None, None));
    }
}

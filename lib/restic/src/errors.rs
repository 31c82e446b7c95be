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
}

/// In lower case. An earlier cause wins, because restic asks whether there is a repository after any failure to open one.
const SIGNS: [(Cause, &[&str]); 9] = [
    (Cause::WrongPassword, &["wrong password"]),
    (Cause::Full, &["no space left", "quota exceeded", "minimum free", "insufficient storage"]),
    (Cause::Locked, &["already locked"]),
    (Cause::Untrusted, &["host key verification failed", "x509:"]),
    (Cause::Denied, &["access denied", "permission denied", "access key", "signature we calculated", "read-only file"]),
    (
        Cause::Unreachable,
        &["dial tcp", "connect to host", "could not resolve", "timed out", "i/o timeout", "connection reset"],
    ),
    (
        Cause::Damaged,
        &["ciphertext verification failed", "decrypting", "invalid data returned", "does not match", "not found in"],
    ),
    // restic may exit before it has printed the message of ssh.
    (Cause::Sftp, &["unable to start the sftp session"]),
    (Cause::NoRepository, &["is there a repository", "repository does not exist", "bucket does not exist"]),
];

/// The cause, and the line that shows it.
pub fn cause(stderr: &str) -> Option<(Cause, &str)> {
    SIGNS.iter().find_map(|(cause, signs)| {
        let line = stderr.lines().find(|line| signs.iter().any(|sign| line.to_lowercase().contains(sign)))?;
        Some((*cause, line.trim()))
    })
}

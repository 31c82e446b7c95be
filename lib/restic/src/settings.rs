//! The environment of restic, and the configuration of the ssh that it runs.

use remuda_api::volume::target::Repository;

/// The variables with which restic opens `repository`, which it finds at `location`.
pub fn environment(repository: &Repository, location: &str) -> Vec<(String, String)> {
    let own =
        [("RESTIC_REPOSITORY", location), ("RESTIC_PASSWORD", &repository.password), ("RESTIC_PROGRESS_FPS", "1")];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    own.into_iter().chain(repository.variables.clone()).collect()
}

/// An `ssh_config` that uses only the private key and the `known_hosts` file at these paths.
pub fn ssh_config(key: &str, known_hosts: &str) -> String {
    format!(
        "BatchMode yes\nIdentitiesOnly yes\nIdentityFile {key}\nStrictHostKeyChecking yes\n\
         UserKnownHostsFile {known_hosts}\nUpdateHostKeys no\nCheckHostIP no\nConnectTimeout 15\n\
         ServerAliveInterval 15\nServerAliveCountMax 4\n"
    )
}

/// The content of the file for a key or a certificate. ssh rejects a key without a final newline.
pub fn file_content(text: &str) -> String {
    format!("{}\n", text.trim())
}

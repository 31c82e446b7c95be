//! Reads one commit of a repository with the system's `git`.
//!
//! Nothing is checked out, so no hook, filter, submodule or symbolic link of the repository takes effect. Credentials reach git
//! through files in a private directory, never through its arguments or environment.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{IpAddr, ToSocketAddrs};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use base64::Engine;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use remuda_compose::FILE_MAX_BYTES;
use remuda_decide::state::CatalogSource;
use tempfile::TempDir;

use crate::snapshot::{self, Contents};
use crate::source::{self, Credentials, Remote};

/// For all commands of one fetch together.
const TIME_MAX: Duration = Duration::from_secs(120);
/// Rancher's community catalog needs about a tenth of each of these limits.
const DISK_MAX_BYTES: u64 = 256 << 20;
const TEXT_MAX_BYTES: usize = 32 << 20;
const FILES_MAX: usize = 50_000;
const POLL: Duration = Duration::from_millis(10);
const MESSAGE_MAX_CHARS: usize = 400;
const PROXY_VARIABLES: [&str; 5] = ["https_proxy", "HTTPS_PROXY", "http_proxy", "no_proxy", "NO_PROXY"];

const CONFIG: &str = "\
[core]\nhooksPath = /dev/null\nbigFileThreshold = 8m\n\
[fetch]\nunpackLimit = 1\n\
[gc]\nauto = 0\n\
[maintenance]\nauto = false\n\
[safe]\ndirectory = *\n\
[http]\nfollowRedirects = false\nlowSpeedLimit = 1\nlowSpeedTime = 30\n";

pub(crate) struct Git<'a> {
    source: &'a CatalogSource,
    protocol: String,
    /// Removed when this is dropped.
    home: TempDir,
    secrets: Vec<String>,
    deadline: Instant,
}

impl<'a> Git<'a> {
    /// Prepares a directory below `scratch`.
    pub(crate) fn new(scratch: &Path, source: &'a CatalogSource, credentials: &Credentials) -> Result<Self, String> {
        let remote = source::remote(&source.url)?;
        let addresses = resolve(&remote, source.may_be_local)?;
        let failed = |error: std::io::Error| format!("cannot write to {}: {error}", scratch.display());
        fs::create_dir_all(scratch).map_err(failed)?;
        let home = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir_in(scratch);
        let home = home.map_err(failed)?;
        let (mut config, mut secrets) = (CONFIG.to_owned(), Vec::new());
        if !credentials.password.is_empty() {
            let username = if credentials.username.is_empty() { "git" } else { &credentials.username };
            let encoded =
                base64::engine::general_purpose::STANDARD.encode(format!("{username}:{}", credentials.password));
            config += &format!("extraHeader = \"Authorization: Basic {encoded}\"\n");
            secrets = vec![encoded, credentials.password.clone()];
        }
        if !source.ca_certificate.is_empty() {
            config += "sslCAInfo = ~/ca.pem\n";
        }
        // git connects to the addresses that were checked, even if the name changes meanwhile.
        let mut ssh_host = String::new();
        if !addresses.is_empty() && remote.host.parse::<IpAddr>().is_err() {
            let list: Vec<_> =
                addresses.iter().map(|ip| if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }).collect();
            config += &format!("curloptResolve = {}:{}:{}\n", remote.host, remote.port, list.join(","));
            ssh_host = format!("HostName {}\n", addresses[0]);
        }
        let checking = if source.known_hosts.is_empty() { "accept-new" } else { "yes" };
        let ssh = format!(
            "{ssh_host}HostKeyAlias catalog\nStrictHostKeyChecking {checking}\nUserKnownHostsFile known_hosts\n\
             GlobalKnownHostsFile /dev/null\nIdentityFile ssh_key\nIdentitiesOnly yes\nIdentityAgent none\n\
             BatchMode yes\nConnectTimeout 15\nServerAliveInterval 10\nLogLevel ERROR\n"
        );
        let key = format!("{}\n", credentials.ssh_key.trim());
        let files = [
            (".gitconfig", &config),
            ("ssh_config", &ssh),
            ("ssh_key", &key),
            ("known_hosts", &source.known_hosts),
            ("ca.pem", &source.ca_certificate),
        ];
        for (name, text) in files {
            let path = home.path().join(name);
            fs::write(&path, text)
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o600)))
                .map_err(failed)?;
        }
        let git = Git { source, protocol: remote.protocol, home, secrets, deadline: Instant::now() + TIME_MAX };
        git.run(&["init", "--quiet", "--bare", "--template="], "").map(|_| git)
    }

    /// The SSH host keys that were seen or used.
    pub(crate) fn known_hosts(&self) -> String {
        fs::read_to_string(self.path("known_hosts")).unwrap_or_default()
    }

    /// Whether the branch is still at `commit`.
    pub(crate) fn is_at(&self, commit: &str) -> Result<bool, String> {
        let branch = &self.source.branch;
        let (head, tag) = (format!("refs/heads/{branch}"), format!("refs/tags/{branch}"));
        let names = if branch.is_empty() { vec!["HEAD".to_owned()] } else { vec![head, format!("{tag}^{{}}"), tag] };
        let mut arguments = vec!["ls-remote", "--", &self.source.url];
        arguments.extend(names.iter().map(String::as_str));
        let listed = self.run(&arguments, "")?;
        let is_wanted = |(id, name): (&str, &str)| id == commit && names.iter().any(|wanted| wanted == name);
        Ok(String::from_utf8_lossy(&listed).lines().filter_map(|line| line.split_once('\t')).any(is_wanted))
    }

    pub(crate) fn fetch(&self) -> Result<Contents, String> {
        let branch = if self.source.branch.is_empty() { "HEAD" } else { &self.source.branch };
        let fetch = |depth: &str| {
            self.run(
                &["fetch", "--quiet", "--no-tags", "--no-recurse-submodules", depth, "--", &self.source.url, branch],
                "",
            )
        };
        // A plain web server cannot serve a shallow fetch.
        fetch("--depth=1").or_else(|error| if error.contains("shallow") { fetch("--quiet") } else { Err(error) })?;
        let commit = self.run(&["rev-parse", "--verify", "FETCH_HEAD^{commit}"], "")?;
        let commit = String::from_utf8_lossy(&commit).trim().to_owned();
        let tree = self.run(&[&["ls-tree", "-r", "-l", "-z", &commit, "--"][..], &snapshot::ROOTS[..]].concat(), "")?;
        let tree = String::from_utf8_lossy(&tree);
        let (wanted, warnings) = select(&tree)?;
        let ids: Vec<&str> = wanted.iter().flat_map(|blob| [blob.id, "\n"]).collect();
        let batch = self.run(&["cat-file", "--batch=%(objecttype)"], &ids.concat())?;
        let (mut files, mut rest) = (BTreeMap::new(), &batch[..]);
        for blob in wanted {
            let parts = rest.strip_prefix(b"blob\n").and_then(|rest| rest.split_at_checked(blob.len_bytes));
            let (content, after) = parts.ok_or("git returned an incomplete file")?;
            rest = after.get(1..).unwrap_or_default();
            if !content.contains(&0) {
                files.insert(blob.path.to_owned(), String::from_utf8_lossy(content).into_owned());
            }
        }
        Ok(Contents { url: self.source.url.clone(), branch: self.source.branch.clone(), commit, files, warnings })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns the command's output. Files take the place of pipes, so the limit on disk space covers them too.
    fn run(&self, arguments: &[&str], input: &str) -> Result<Vec<u8>, String> {
        let mut child = self.spawn(arguments, input).map_err(|error| match error.kind() {
            ErrorKind::NotFound => "git is not installed on the server: install it on every server".to_owned(),
            _ => format!("cannot run git: {error}"),
        })?;
        let status = self.wait(&mut child).inspect_err(|_| {
            // The group includes git's transport helpers.
            let _ = i32::try_from(child.id()).map(|id| killpg(Pid::from_raw(id), Signal::SIGKILL));
            let _ = child.wait();
        })?;
        let output = self.path(if status.success() { "stdout" } else { "stderr" });
        if size_bytes(&output) > 2 * TEXT_MAX_BYTES as u64 {
            return Err("the repository is too large for a catalog".into());
        }
        let output = fs::read(output).map_err(|error| format!("cannot read git's output: {error}"))?;
        if status.success() { Ok(output) } else { Err(self.explain(&String::from_utf8_lossy(&output))) }
    }

    fn spawn(&self, arguments: &[&str], input: &str) -> std::io::Result<Child> {
        fs::write(self.path("stdin"), input)?;
        let home = std::path::absolute(self.home.path())?;
        let inherited = PROXY_VARIABLES.into_iter().chain(["PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "GIT_EXEC_PATH"]);
        let mut git = Command::new("git");
        remuda_sys::priority::Normal::prepare().apply_to(&mut git);
        git.args(arguments)
            .current_dir(&home)
            .env_clear()
            .envs(inherited.filter_map(|name| Some((name, std::env::var_os(name)?))))
            .env("HOME", &home)
            .env("GIT_DIR", home.join("repository"))
            .env("GIT_ALLOW_PROTOCOL", &self.protocol)
            .env("GIT_SSH_COMMAND", "ssh -F ssh_config")
            .envs([("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0"), ("LC_ALL", "C")])
            .stdin(File::open(self.path("stdin"))?)
            .stdout(File::create(self.path("stdout"))?)
            .stderr(File::create(self.path("stderr"))?)
            .process_group(0)
            .spawn()
    }

    fn wait(&self, child: &mut Child) -> Result<ExitStatus, String> {
        loop {
            if let Some(status) = child.try_wait().map_err(|error| format!("cannot wait for git: {error}"))? {
                return Ok(status);
            }
            if Instant::now() > self.deadline {
                return Err(format!("git did not finish within {} s", TIME_MAX.as_secs()));
            }
            if size_bytes(self.home.path()) > DISK_MAX_BYTES {
                return Err(format!("the repository is larger than {} MiB", DISK_MAX_BYTES >> 20));
            }
            std::thread::sleep(POLL);
        }
    }

    /// git's error as one line, without credentials.
    fn explain(&self, stderr: &str) -> String {
        if stderr.contains("could not read Username") || stderr.contains("Authentication failed") {
            return match self.secrets.is_empty() {
                true => {
                    "the repository does not exist or is private: check the URL, or pass a password or token".into()
                }
                false => "the repository rejected the credentials".into(),
            };
        }
        if stderr.contains("Host key verification failed") {
            return "the SSH host key has changed: if you expected that, add the catalog again".into();
        }
        let stderr = self.secrets.iter().fold(stderr.to_owned(), |text, secret| text.replace(secret, "***"));
        let lines = stderr.lines().take_while(|line| !line.is_empty()).map(|line| line.trim_start_matches("fatal: "));
        let message = lines.collect::<Vec<_>>().join("; ");
        let message: String = message.chars().filter(|c| !c.is_control()).take(MESSAGE_MAX_CHARS).collect();
        let advice = if message.contains("error: 30") {
            " (redirects are not followed: does the URL end with .git?)"
        } else {
            ""
        };
        format!("git: {message}{advice}")
    }
}

/// The checked addresses of the remote, IPv4 first. Empty if it has no host, or if only a proxy can resolve its name.
fn resolve(remote: &Remote, may_be_local: bool) -> Result<Vec<IpAddr>, String> {
    if remote.host.is_empty() {
        return Ok(Vec::new());
    }
    let has_proxy = std::env::var_os(format!("{}_proxy", remote.protocol)).is_some()
        || (remote.protocol == "https" && std::env::var_os("HTTPS_PROXY").is_some());
    let mut addresses: Vec<IpAddr> = match (remote.host.as_str(), remote.port).to_socket_addrs() {
        Ok(found) => found.map(|address| address.ip()).collect(),
        Err(_) if has_proxy => Vec::new(),
        Err(error) => return Err(format!("cannot resolve {}: {error}", remote.host)),
    };
    addresses.sort();
    addresses.iter().try_for_each(|ip| source::check_address(*ip, may_be_local))?;
    Ok(addresses)
}

fn size_bytes(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => {
            fs::read_dir(path).into_iter().flatten().flatten().map(|entry| size_bytes(&entry.path())).sum()
        }
        found => found.map_or(0, |found| found.len()),
    }
}

struct Blob<'a> {
    id: &'a str,
    path: &'a str,
    len_bytes: usize,
}

/// The files to read from the output of `git ls-tree -l -z`, and a warning for each that is skipped.
fn select(tree: &str) -> Result<(Vec<Blob<'_>>, Vec<String>), String> {
    let (mut wanted, mut warnings, mut total_bytes) = (Vec::new(), Vec::new(), 0);
    for (head, path) in tree.split('\0').filter_map(|line| line.split_once('\t')) {
        let [mode, _, id, size] = head.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        let extension = path.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        if ["png", "svg", "jpg", "jpeg", "gif", "ico"].contains(&extension.as_str()) {
            continue;
        }
        match size.parse::<usize>() {
            Ok(len_bytes) if mode.starts_with("100") && len_bytes <= FILE_MAX_BYTES => {
                total_bytes += len_bytes + path.len();
                wanted.push(Blob { id, path, len_bytes });
            }
            _ if warnings.len() >= snapshot::WARNINGS_MAX => {}
            _ if mode.starts_with("100") => {
                warnings.push(format!("skipped {path:?}: it is larger than {} KiB", FILE_MAX_BYTES >> 10))
            }
            _ => warnings.push(format!("skipped {path:?}: symbolic links and submodules are not followed")),
        }
        if total_bytes > TEXT_MAX_BYTES || wanted.len() > FILES_MAX {
            return Err(format!(
                "a catalog can have at most {FILES_MAX} files and {} MiB of text",
                TEXT_MAX_BYTES >> 20
            ));
        }
    }
    Ok((wanted, warnings))
}

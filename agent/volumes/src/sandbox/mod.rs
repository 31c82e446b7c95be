//! Runs a program that sees only the system's programs and the directories that it is given.
//!
//! Links in a volume, an archive or a snapshot therefore lead nowhere. Each program has a thread of its own, which
//! builds the [`root`] in a new mount namespace, starts the [`child`] there and waits for it.

mod child;
mod labels;
mod root;

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use anyhow::{Context, Result};
use nix::sys::socket::{setsockopt, sockopt};

use self::child::Command;
pub(crate) use self::child::{Child, Exit};
use self::root::{Mount, Root};
use crate::job::Job;
use crate::locks::Access;
use crate::tree::Directory;

/// Large buffers let a program and its relay work without waiting for each other.
const SOCKET_BUFFER_BYTES: usize = 1 << 20;

/// A program and its surroundings.
#[derive(Default)]
pub(crate) struct Sandbox {
    /// The program and the others that it starts.
    programs: Vec<&'static str>,
    directories: Vec<(String, Directory, Access)>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// Files that exist only in memory, by their paths.
    pub files: Vec<(&'static str, String)>,
    /// It can resolve names and verify certificates. It also keeps its process ID, by which restic detects stale
    /// locks, and is interrupted before it is killed, so that it can remove its own.
    pub is_network_client: bool,
    /// Its attempts to set or remove SELinux labels succeed without an effect.
    pub keeps_labels: bool,
    pub stdin: Option<OwnedFd>,
    pub stdout: Option<OwnedFd>,
    /// Its descriptor 3.
    pub channel: Option<OwnedFd>,
}

/// The path of an installed program.
pub(crate) fn find_program(name: &str) -> Result<PathBuf> {
    let package = match name {
        "ssh" => "openssh-client",
        "cat" | "rm" | "timeout" => "coreutils",
        other => other,
    };
    remuda_sys::programs::find(name)
        .with_context(|| format!("{name} is not installed on this host: install the package {package}"))
}

/// A connection to a program: the agent's end, and the program's.
pub(crate) fn socket_pair() -> Result<(tokio::net::UnixStream, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    for socket in [&ours, &theirs] {
        let _ = setsockopt(socket, sockopt::SndBufForce, &SOCKET_BUFFER_BYTES);
    }
    ours.set_nonblocking(true)?;
    Ok((tokio::net::UnixStream::from_std(ours)?, theirs.into()))
}

impl Sandbox {
    /// Runs the first of `programs`, which may start the others.
    pub fn new(programs: &[&'static str]) -> Sandbox {
        Sandbox { programs: programs.to_vec(), ..Sandbox::default() }
    }

    pub fn args<S: AsRef<str>>(&mut self, args: impl IntoIterator<Item = S>) {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
    }

    pub fn mount(&mut self, path: &str, directory: &Directory, access: Access) {
        self.directories.push((path.to_owned(), directory.clone(), access));
    }

    pub async fn spawn(self, job: &Job) -> Result<Child> {
        let Sandbox { programs, directories, args, environment, files, stdin, stdout, channel, .. } = self;
        let name = programs.first().copied().unwrap_or_default();
        let found = programs.into_iter().map(|name| Ok((name, find_program(name)?)));
        let programs = found.collect::<Result<_>>()?;
        let clone =
            |(path, directory, access): (String, Directory, Access)| Mount::of_directory(path, &directory, access);
        let mounts = job.in_docker(move || directories.into_iter().map(clone).collect()).await?;
        let root = Root { programs, mounts, files, has_network: self.is_network_client };
        let command = Command { name, args, environment, stdin, stdout, channel, keeps_labels: self.keeps_labels };
        child::spawn(root, command, job.activity()).await.with_context(|| format!("start {name}"))
    }

    pub async fn run(self, job: &Job) -> Result<Exit> {
        self.spawn(job).await?.wait().await
    }
}

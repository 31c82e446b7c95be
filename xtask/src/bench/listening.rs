//! Starts the servers of a benchmark, waits for them, and reads the output of their load generators.

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_lab::{netns, wait_for};
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

/// A measuring server that does not listen by then has failed.
const LISTEN_LIMIT: Duration = Duration::from_secs(10);

/// Waits until something listens on this TCP port in the namespace.
pub fn wait_listening(netns: &str, port: &str) -> Result<()> {
    wait_for_socket(netns, &format!("sport = :{port}"))
}

/// The same for one IPv4 address, where other servers in the namespace use the port too.
pub fn wait_listening_at(netns: &str, address: &str, port: &str) -> Result<()> {
    wait_for_socket(netns, &format!("src {address}:{port}"))
}

fn wait_for_socket(netns: &str, filter: &str) -> Result<()> {
    wait_for(&format!("a server listens with {filter}"), LISTEN_LIMIT, || {
        let found = netns::output(netns, &["ss", "-Hltn", filter])?;
        Ok((!found.trim().is_empty()).then_some(()))
    })
}

/// A server process, which ends when this is dropped.
pub struct Server(Child);

impl Server {
    /// Runs `argv` in a namespace, and waits until it listens on the TCP port.
    pub fn start(namespace: &str, argv: &[&str], port: &str) -> Result<Server> {
        let (program, arguments) = argv.split_first().context("the command is empty")?;
        let child = netns::command(namespace, program)?.args(arguments).stdout(Stdio::null()).spawn();
        let server = Server(child.with_context(|| format!("starting {argv:?}"))?);
        wait_listening(namespace, port).map(|()| server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Not SIGKILL, so that it also ends its children.
        let _ = kill(Pid::from_raw(self.0.id() as i32), Signal::SIGTERM);
        let _ = self.0.wait();
    }
}

/// A temporary directory that every user can read.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn new(name: &str) -> Result<Scratch> {
        let path = std::env::temp_dir().join(format!("remuda-bench-{name}-{}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(Scratch(path))
    }

    /// Writes the configuration of a single nginx process that serves this directory, and returns its path.
    pub fn nginx_config(&self, port: u16) -> Result<String> {
        let dir = self.0.display();
        let config = format!(
            "daemon off; master_process off; pid {dir}/nginx.pid; events {{}}\n\
             http {{ access_log off; sendfile on; tcp_nopush on; keepalive_requests 100000000; open_file_cache max=16;\n\
             server {{ listen {port}; listen [::]:{port}; root {dir}; }} }}\n"
        );
        let path = format!("{dir}/nginx.conf");
        fs::write(&path, config)?;
        Ok(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The number in front of the last occurrence of `suffix` in a tool's output.
pub fn number_before(text: &str, suffix: &str) -> Result<f64> {
    let word = text.rsplit_once(suffix).and_then(|(before, _)| before.split_whitespace().next_back());
    word.and_then(|word| word.parse().ok()).with_context(|| format!("no number before `{suffix}` in:\n{text}"))
}

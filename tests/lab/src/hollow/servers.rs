//! The servers of a hollow fleet, numbered from 1. Each has its own loopback address.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::{HollowFleet, OVERLAY_POOL, PORT, end};
use crate::{process, wait_for};

/// For a start, a join or an election on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
/// The servers of a fleet differ in the second byte of their address.
const SERVERS_MAX: u8 = 8;
/// Fleets of one process that can run at the same time.
const FLEETS_MAX: u8 = 20;

/// The second byte of the address of a new fleet's first server.
pub(super) fn next_network() -> u8 {
    static FLEETS: AtomicU8 = AtomicU8::new(0);
    77 + FLEETS.fetch_add(1, Ordering::Relaxed) % FLEETS_MAX * SERVERS_MAX
}

fn name(nth: usize) -> String {
    if nth == 1 { "server".to_owned() } else { format!("server{nth}") }
}

impl HollowFleet {
    fn server_ip(&self, nth: usize) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.ip.to_bits() + ((nth as u32 - 1) << 16))
    }

    /// `IP:PORT` of its API.
    pub fn server_address(&self, nth: usize) -> String {
        format!("{}:{PORT}", self.server_ip(nth))
    }

    pub fn server_dir(&self, nth: usize) -> PathBuf {
        self.dir.join(name(nth))
    }

    /// The command that runs this server, without the flags for joining.
    pub fn server_command(&self, nth: usize) -> Command {
        let mut command = self.command(&self.server_program, &name(nth));
        command.args(["server", "--no-agent", "--name", &format!("s{nth}"), "--overlay-pool", OVERLAY_POOL]);
        command.args(["--advertise", &self.server_ip(nth).to_string(), "--listen", &self.server_address(nth)]);
        command.arg("--data-dir").arg(self.server_dir(nth));
        command
    }

    /// Writes a new server token to a file, and returns the flags that join the first server with it.
    pub fn join_flags(&self) -> Result<Vec<String>> {
        let created: Value = serde_json::from_str(&self.remuda(&["token", "create", "--server", "-o", "json"])?)?;
        let path = self.dir.join("server-token");
        fs::write(&path, created["token"].as_str().context("a token")?)?;
        Ok(vec!["--join".into(), self.server_address(1), "--token-file".into(), path.display().to_string()])
    }

    /// Joins another server, waits until it is healthy, and returns its number.
    pub fn add_server(&mut self) -> Result<usize> {
        let (nth, flags) = (self.servers.len() + 1, self.join_flags()?);
        ensure!(nth <= usize::from(SERVERS_MAX), "a hollow fleet has at most {SERVERS_MAX} servers");
        self.start_nth_server_with(nth, &flags)?;
        self.wait_server_state(nth, "healthy")?;
        Ok(nth)
    }

    /// Starts the server on the files that it left, and returns when it serves.
    pub fn start_nth_server(&mut self, nth: usize) -> Result<()> {
        self.start_nth_server_with(nth, &[])
    }

    /// The same with more flags.
    pub fn start_nth_server_with(&mut self, nth: usize, flags: &[String]) -> Result<()> {
        let path = self.dir.join(format!("{}.out", name(nth)));
        let server = self.server_command(nth).args(flags).stdout(fs::File::create(&path)?).spawn()?;
        let pid = server.id();
        self.servers.resize_with(self.servers.len().max(nth), || None);
        self.servers[nth - 1].replace(server).iter_mut().for_each(end);
        let started = wait_for(&format!("server {nth} starts"), LIMIT, || {
            let is_serving = fs::read_to_string(&path)?.contains("is listening on");
            Ok((is_serving || !process::is_alive(pid)).then_some(is_serving))
        });
        ensure!(started.with_context(|| self.server_logs(30))?, "server {nth} has ended\n{}", self.server_logs(30));
        Ok(())
    }

    /// Ends the server as a crash would.
    pub fn kill_nth_server(&mut self, nth: usize) {
        self.servers[nth - 1].take().iter_mut().for_each(end);
    }

    /// 0 after it was killed.
    pub fn nth_server_pid(&self, nth: usize) -> u32 {
        self.servers[nth - 1].as_ref().map_or(0, Child::id)
    }

    /// The bytes that this server has sent on each of its open connections, by the client's address.
    pub fn connections(&self, nth: usize) -> Result<BTreeMap<String, u64>> {
        let filter = ["-HOtin", "state", "established", "src", &self.server_address(nth)];
        let listed = Command::new("ss").args(filter).output().context("run ss")?;
        let parse = |line: &str| {
            let sent = line.split_whitespace().find_map(|word| word.strip_prefix("bytes_sent:"))?.parse().ok()?;
            Some((line.split_whitespace().nth(3)?.to_owned(), sent))
        };
        Ok(String::from_utf8_lossy(&listed.stdout).lines().filter_map(parse).collect())
    }

    /// `remuda servers`, from the first server that responds.
    pub fn servers(&self) -> Result<Vec<Value>> {
        let running = (1..=self.servers.len()).filter(|nth| process::is_alive(self.nth_server_pid(*nth)));
        let mut listings = running.filter_map(|nth| self.remuda_at(nth, &["servers", "-o", "json"]).ok());
        Ok(serde_json::from_str(&listings.next().context("no server responds")?)?)
    }

    /// Waits until `remuda servers` lists the server in this state.
    pub fn wait_server_state(&self, nth: usize, state: &str) -> Result<()> {
        let waited = wait_for(&format!("server {nth} is {state}"), LIMIT, || {
            let servers = self.servers()?;
            if !servers.iter().any(|server| server["name"] == *format!("s{nth}") && server["state"] == state) {
                bail!("{}", Value::from(servers));
            }
            Ok(Some(()))
        });
        waited.with_context(|| self.server_logs(30))
    }

    /// Waits until a running server leads, and returns its number.
    pub fn leader(&self) -> Result<usize> {
        wait_for("a server leads", LIMIT, || {
            let is_leading = |server: &Value| server["is_leader"] == true && server["state"] != "unreachable";
            let leader = self.servers()?.into_iter().find(is_leading);
            Ok(leader.and_then(|server| server["name"].as_str()?.strip_prefix('s')?.parse().ok()))
        })
    }

    /// The last lines of every server's log.
    pub fn server_logs(&self, lines: usize) -> String {
        let tail = |nth| {
            let text = fs::read_to_string(self.log(&name(nth))).unwrap_or_default();
            let all: Vec<&str> = text.lines().collect();
            format!("--- server {nth}\n{}\n", all[all.len().saturating_sub(lines)..].join("\n"))
        };
        (1..=self.servers.len()).map(tail).collect()
    }
}

//! A fleet of hollow hosts: a real server, and processes that play hosts, on this machine's loopback addresses. No
//! namespaces and nothing in the kernel, so a thousand hosts fit.

mod servers;

use crate::lab::{built, labs_dir};
use crate::{Lab, process, wait_for};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const PORT: u16 = 8443;
/// Block after block of 64 addresses: enough for a thousand hosts that take over what others had.
const OVERLAY_POOL: &str = "10.64.0.0/14";
/// Where hosts say they are; nobody dials them.
const FIRST_HOST_IP: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
/// Between two looks at the fleet: each costs the server a listing, and what is waited for takes seconds.
const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// A large machine each: what is tried is how many there are, not what fits.
const HOST: [&str; 4] = ["--cpu", "64", "--memory", "256G"];

/// Ends with all its processes and files when dropped.
pub struct HollowFleet {
    remuda: PathBuf,
    server_program: PathBuf,
    dir: PathBuf,
    /// Of this fleet alone, so that several can run on one machine.
    ip: Ipv4Addr,
    /// None while a server is down.
    servers: Vec<Option<Child>>,
    players: Vec<Child>,
    is_owned: bool,
}

impl HollowFleet {
    /// Starts a server in the lab's directory `name`, and one process for each number in `players`, which plays so many hosts:
    /// `p1-1`, `p1-2`, …, `p2-1`, …
    pub fn up(name: &str, players: &[u16]) -> Result<HollowFleet> {
        HollowFleet::up_with_servers(name, players, 1)
    }

    /// The same with this many servers, named `s1`, `s2` and so on. More than one need etcd.
    pub fn up_with_servers(name: &str, players: &[u16], servers: usize) -> Result<HollowFleet> {
        HollowFleet::up_with_program(name, players, servers, built("remuda"))
    }

    /// The same with servers of another build.
    pub fn up_with_program(
        name: &str,
        players: &[u16],
        servers: usize,
        server_program: PathBuf,
    ) -> Result<HollowFleet> {
        HollowFleet::start(name, players, servers, server_program, built("remuda"))
    }

    /// The same as [`HollowFleet::up`], with `program` as the server, the hosts and the CLI.
    pub fn up_entirely_with(name: &str, players: &[u16], program: PathBuf) -> Result<HollowFleet> {
        HollowFleet::start(name, players, 1, program.clone(), program)
    }

    fn start(
        name: &str,
        players: &[u16],
        servers: usize,
        server_program: PathBuf,
        remuda: PathBuf,
    ) -> Result<HollowFleet> {
        let dir = labs_dir().join(name);
        // What an interrupted one left.
        Lab::down(name)?;
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let ip = Ipv4Addr::new(127, servers::next_network(), high, low);
        let mut fleet =
            HollowFleet { remuda, server_program, dir, ip, servers: vec![None], players: Vec::new(), is_owned: true };
        fleet.start_server()?;
        for _ in 1..servers {
            fleet.add_server()?;
        }
        let hosts = players.iter().copied().map(u32::from).sum::<u32>().max(1);
        let created = fleet.remuda(&["token", "create", "--uses", &hosts.to_string(), "--ttl", "1h", "-o", "json"])?;
        let created: Value = serde_json::from_str(&created)?;
        fs::write(fleet.dir.join("token"), created["token"].as_str().context("a token")?)?;
        let mut first_ip = FIRST_HOST_IP.to_bits();
        for (at, count) in players.iter().enumerate() {
            let player = fleet.play(&format!("p{}", at + 1), *count, Ipv4Addr::from_bits(first_ip))?;
            fleet.players.push(player);
            first_ip += u32::from(*count);
        }
        Ok(fleet)
    }

    /// Starts the server, on what it left if it ran before; returns when it answers.
    pub fn start_server(&mut self) -> Result<()> {
        self.start_nth_server(1)
    }

    /// Ends the server as a crash would.
    pub fn kill_server(&mut self) {
        self.kill_nth_server(1);
    }

    /// 0 while it does not run.
    pub fn server_pid(&self) -> u32 {
        self.nth_server_pid(1)
    }

    /// Ends the process that plays the hosts `p<nth>-…` as a power cut would.
    pub fn kill_player(&mut self, nth: usize) {
        end(&mut self.players[nth - 1]);
    }

    /// `remuda ARGS` as an admin of this fleet; its standard output.
    pub fn remuda(&self, args: &[&str]) -> Result<String> {
        self.remuda_at(1, args)
    }

    /// The same, sent to server `nth` first.
    pub fn remuda_at(&self, nth: usize, args: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.remuda);
        command.args(args).envs(self.env()).env("REMUDA_API", format!("https://{}", self.server_address(nth)));
        let out = command.stdin(Stdio::null()).output()?;
        if !out.status.success() {
            let printed = [out.stdout, out.stderr].concat();
            bail!("remuda {}: {}\n{}", args.join(" "), out.status, String::from_utf8_lossy(&printed));
        }
        Ok(String::from_utf8_lossy(&out.stdout).into_owned())
    }

    fn env(&self) -> [(&'static str, String); 3] {
        let file = |name: &str| self.server_dir(1).join(name).display().to_string();
        let api = format!("https://{}:{PORT}", self.ip);
        [("REMUDA_API", api), ("REMUDA_CA", file("ca.pem")), ("REMUDA_KEY_FILE", file("admin.key"))]
    }

    /// Lets it run on, until `cargo xtask lab down`, and writes the environment in which plain `remuda …` talks to it into
    /// this file.
    pub fn keep(mut self, environment: &Path) -> Result<()> {
        let lines: String = self.env().iter().map(|(name, value)| format!("export {name}='{value}'\n")).collect();
        fs::write(environment, lines).with_context(|| format!("writing {}", environment.display()))?;
        self.is_owned = false;
        Ok(())
    }

    /// A listing as JSON.
    pub fn list(&self, args: &[&str]) -> Result<Vec<Value>> {
        Ok(serde_json::from_str(&self.remuda(&[args, &["-o", "json"]].concat())?)?)
    }

    /// Declares a stack of so many services, `s1`, `s2`, …, with so many containers each; returns when it is accepted.
    pub fn declare(&self, stack: &str, services: usize, replicas: usize) -> Result<()> {
        let service = |nth| format!("  s{nth}:\n    image: example/app:1\n    deploy: {{replicas: {replicas}}}\n");
        self.deploy(stack, &format!("services:\n{}", (1..=services).map(service).collect::<String>()))
    }

    /// Returns when the server has accepted this Compose file.
    pub fn deploy(&self, stack: &str, file: &str) -> Result<()> {
        let path = self.dir.join(format!("{stack}.yml"));
        fs::write(&path, file)?;
        self.remuda(&["up", "-d", "-f", &path.display().to_string(), "-s", stack]).map(drop)
    }

    /// The name and host of each container.
    pub fn placements(&self) -> Result<BTreeSet<(String, String)>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(self.list(&["ps"])?.iter().map(|one| (text(&one["name"]), text(&one["host"]))).collect())
    }

    /// How many containers of all stacks run.
    pub fn running(&self) -> Result<u64> {
        Ok(self.list(&["stacks"])?.iter().filter_map(|stack| stack["running"].as_u64()).sum())
    }

    /// Waits until so many hosts are ready, every other one is dead, and those that are ready have done every step of one
    /// generation later than `after`: that one.
    pub fn wait_in_sync(&self, hosts: usize, after: u64, limit: Duration) -> Result<u64> {
        wait_for(&format!("{hosts} hosts in sync"), limit, || {
            std::thread::sleep(LOOK_PAUSE);
            let all = self.remuda(&["hosts", "-o", "wide"])?;
            let column = all.find("GENERATION").context("the table has no generations")?;
            let hosts_now: Vec<(&str, u64)> =
                all.lines().skip(1).filter_map(|line| state_and_generation(line, column)).collect();
            let generations =
                || hosts_now.iter().filter(|(state, _)| *state == "ready").map(|(_, generation)| *generation);
            let (ready, least, most) = (generations().count(), generations().min(), generations().max());
            let dead = hosts_now.iter().filter(|(state, _)| *state == "dead").count();
            if ready == hosts && ready + dead == hosts_now.len() && least == most && least > Some(after) {
                return Ok(least);
            }
            bail!("{ready} ready, at generations {least:?} to {most:?}, {dead} of {} dead", hosts_now.len())
        })
    }

    /// Waits until exactly so many containers run.
    pub fn wait_running(&self, containers: u64, limit: Duration) -> Result<()> {
        wait_for(&format!("{containers} containers run"), limit, || {
            std::thread::sleep(LOOK_PAUSE);
            let running = self.running()?;
            if running == containers { Ok(Some(())) } else { bail!("{running} run") }
        })
        .with_context(|| self.remuda(&["status"]).unwrap_or_else(|error| error.to_string()))
    }

    fn play(&self, name: &str, count: u16, first_ip: Ipv4Addr) -> Result<Child> {
        let (count, ip, server) = (count.to_string(), first_ip.to_string(), format!("{}:{PORT}", self.ip));
        let mut command = self.command(&self.remuda, name);
        command.args(["agent", "--hollow", &count, "--name", name, "--advertise", &ip, "--server", &server]).args(HOST);
        command.arg("--token-file").arg(self.dir.join("token")).arg("--data-dir").arg(self.dir.join(name));
        command.spawn().with_context(|| format!("start {count} hollow hosts"))
    }

    /// What it says on standard error goes to a log.
    fn command(&self, program: &Path, log: &str) -> Command {
        let mut command = Command::new(program);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log(log));
        command.stdin(Stdio::null()).stderr(log.map_or_else(|_| Stdio::null(), Stdio::from));
        // The kernel shares CPU time between sessions (autogroup). In the test's session, the server and all hosts
        // would get one share, and miss their heartbeats on a busy machine.
        // SAFETY: setsid is async-signal-safe.
        unsafe { command.pre_exec(|| nix::unistd::setsid().map(drop).map_err(std::io::Error::from)) };
        command
    }

    /// What a process of this fleet said: `server`, `p1`, `p2`, …
    pub fn log(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.log"))
    }
}

/// Of a line of `remuda hosts -o wide`: the state is the third word, and the generation begins in `column`.
fn state_and_generation(line: &str, column: usize) -> Option<(&str, u64)> {
    let generation = line[line.char_indices().nth(column)?.0..].split_whitespace().next()?.parse().ok()?;
    Some((line.split_whitespace().nth(2)?, generation))
}

fn end(child: &mut Child) {
    process::kill_all(&[child.id()]);
    let _ = child.wait();
}

impl Drop for HollowFleet {
    fn drop(&mut self) {
        if !self.is_owned {
            return;
        }
        if std::thread::panicking() {
            eprintln!("{}", self.server_logs(40));
        }
        self.players.iter_mut().chain(self.servers.iter_mut().flatten()).for_each(end);
        let _ = fs::remove_dir_all(&self.dir);
    }
}

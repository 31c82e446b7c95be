//! Unbound, dnsmasq and Knot with the same names as data of their own, over a cable into the container that asks.
//!
//! They live in the namespace of the lab's outside client, so this machine's port 53 and configuration stay as they are.

use anyhow::{Context, Result};
use remuda_lab::netns;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Stdio};

use super::{DNSMASQ, KNOT, LARGE, SERVICES, Server, UNBOUND, ZONE, client, cost, members, name};
use crate::bench::listening::wait_listening;

/// Both ends of the cable.
pub const CABLE: &str = "dns0";
pub const SERVERS_IP: &str = "10.99.3.1";
const CLIENT_IP: &str = "10.99.3.2";
const UNBOUND_PORT: u16 = 5301;
const DNSMASQ_PORT: u16 = 5302;
const KNOT_PORT: u16 = 5303;

/// End when dropped.
pub struct Peers {
    pub servers: Vec<Server>,
    children: Vec<Child>,
}

impl Peers {
    /// In namespace `outside`, for the client in `container`; with their files in `dir`.
    pub fn start(outside: &str, container: &str, dir: &Path) -> Result<Peers> {
        plug(outside, container)?;
        let mut peers = Peers { servers: Vec::new(), children: Vec::new() };
        for (name, port, argv) in [
            (UNBOUND, UNBOUND_PORT, unbound(dir)?),
            (DNSMASQ, DNSMASQ_PORT, dnsmasq(dir)?),
            (KNOT, KNOT_PORT, knot(dir)?),
        ] {
            let log = File::create(dir.join(format!("{name}.log"))).with_context(|| format!("log of {name}"))?;
            let mut command = netns::command(outside, &argv[0])?;
            command.args(&argv[1..]).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            let child = command.spawn().with_context(|| format!("starting {name}"))?;
            let pid = child.id();
            peers.children.push(child);
            // All three listen on TCP as well.
            wait_listening(outside, &port.to_string()).with_context(|| format!("starting {name}"))?;
            cost::give_core(pid)?;
            let address = format!("{SERVERS_IP}:{port}").parse().context("a peer's address")?;
            let server = Server { name, address, client: container.to_owned(), has_option: false, pid };
            // Unbound listens before it has read its records.
            let answers = || client::one_by_one(&server, 0..SERVICES, SERVICES as usize).map(Some);
            remuda_lab::wait_for(&format!("{name} answers"), crate::bench::fleet::START_LIMIT, answers)?;
            peers.servers.push(server);
        }
        Ok(peers)
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A veth pair as a container has one, without programs.
fn plug(outside: &str, container: &str) -> Result<()> {
    netns::ip(&["-n", outside, "link", "add", CABLE, "type", "veth", "peer", "name", CABLE, "netns", container])?;
    for (namespace, ip) in [(outside, SERVERS_IP), (container, CLIENT_IP)] {
        netns::output(namespace, &["ip", "address", "add", &format!("{ip}/24"), "dev", CABLE])?;
        netns::output(namespace, &["ip", "link", "set", CABLE, "up"])?;
    }
    Ok(())
}

/// One line per member of each service.
fn lines(line: impl Fn(&str, &str) -> String) -> String {
    let all = (0..LARGE.end).flat_map(|n| members(n).map(move |ip| (name(n), ip.to_string())));
    all.fold(String::new(), |mut text, (name, ip)| {
        let _ = writeln!(text, "{}", line(&name, &ip));
        text
    })
}

/// The file's path, for a command line or another file.
fn write(path: &Path, text: &str) -> Result<String> {
    fs::write(path, text).with_context(|| format!("writing {}", path.display()))?;
    Ok(path.display().to_string())
}

fn unbound(dir: &Path) -> Result<Vec<String>> {
    let data = lines(|name, ip| format!("  local-data: \"{name}. 1 A {ip}\""));
    let text = format!(
        "server:
  interface: {SERVERS_IP}
  port: {UNBOUND_PORT}
  access-control: {CLIENT_IP}/32 allow
  num-threads: 1
  chroot: \"\"
  username: \"\"
  directory: \"{dir}\"
  pidfile: \"\"
  use-syslog: no
  local-zone: \"{ZONE}.\" static
{data}remote-control:
  control-enable: no
",
        dir = dir.display()
    );
    Ok(vec!["unbound".into(), "-d".into(), "-c".into(), write(&dir.join("unbound.conf"), &text)?])
}

fn dnsmasq(dir: &Path) -> Result<Vec<String>> {
    let hosts = write(&dir.join("dnsmasq.hosts"), &lines(|name, ip| format!("{ip} {name}")))?;
    let text = format!(
        "port={DNSMASQ_PORT}
listen-address={SERVERS_IP}
bind-interfaces
user=root
pid-file
no-resolv
no-hosts
addn-hosts={hosts}
local=/{ZONE}/
local-ttl=1
"
    );
    let config = write(&dir.join("dnsmasq.conf"), &text)?;
    Ok(vec!["dnsmasq".into(), "--keep-in-foreground".into(), format!("--conf-file={config}")])
}

fn knot(dir: &Path) -> Result<Vec<String>> {
    let records = lines(|name, ip| format!("{name}. A {ip}"));
    let head = format!("$TTL 1\n{ZONE}. SOA ns.{ZONE}. root.{ZONE}. 1 60 60 60 1\n{ZONE}. NS ns.{ZONE}.\n");
    let zone = write(&dir.join("knot.zone"), &format!("{head}ns.{ZONE}. A {SERVERS_IP}\n{records}"))?;
    let text = format!(
        "server:
    rundir: \"{dir}\"
    listen: {SERVERS_IP}@{KNOT_PORT}
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
database:
    storage: \"{dir}\"
log:
  - target: stderr
    any: warning
zone:
  - domain: {ZONE}
    file: \"{zone}\"
    zonefile-sync: -1
    journal-content: none
",
        dir = dir.display()
    );
    Ok(vec!["knotd".into(), "--config".into(), write(&dir.join("knot.conf"), &text)?])
}

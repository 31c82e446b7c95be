//! Network namespaces in any topology, with a server on `h1` and agents on other hosts.

use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::{built, netns, process, wait_for};
use remuda_tests::talk::{Answer, Mirror, ask_tcp};
use serde_json::Value;

/// Only a fault takes this long, even on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(90);
const SMALL: &str = "--docker none --ring-arena 1M --conntrack-max 4096";

/// [`LIMIT`], or longer in the emulated guest of `cargo xtask vm`.
pub fn limit() -> Duration {
    remuda_lab::extended(LIMIT)
}

/// Everything is removed when it is dropped.
pub struct Site {
    prefix: String,
    dir: PathBuf,
    /// Each host with its agent's data directory and its process.
    hosts: Vec<(String, PathBuf, Child)>,
    mirrors: Vec<Mirror>,
}

impl Site {
    /// Creates the namespaces, separated by spaces in `names`.
    pub fn new(test: &str, names: &str) -> Result<Site> {
        let prefix = format!("site{}-{test}-", std::process::id());
        let site = Site { dir: std::env::temp_dir().join(&prefix), prefix, hosts: Vec::new(), mirrors: Vec::new() };
        std::fs::create_dir_all(&site.dir)?;
        names.split(' ').try_for_each(|name| netns::add(&site.ns(name)))?;
        Ok(site)
    }

    pub fn ns(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Writes an executable shell script into the site's directory.
    pub fn script(&self, name: &str, commands: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        std::fs::write(&path, format!("#!/bin/sh -e\n{commands}\n"))?;
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        Ok(path)
    }

    /// Runs a shell script in a namespace and returns its output.
    pub fn sh(&self, on: &str, script: &str) -> Result<String> {
        netns::output(&self.ns(on), &["sh", "-ec", script])
    }

    /// Connects two ends, each `NAMESPACE INTERFACE [ADDRESS]`.
    pub fn cable(&self, one: &str, other: &str) -> Result<()> {
        let ends = [one, other].map(|end| end.split(' ').collect::<Vec<_>>());
        let [a, b] = ends.each_ref().map(|end| format!("name {} netns {}", end[1], self.ns(end[0])));
        // Linux 6.1 rejects a name that exists in the caller's namespace, wherever the interface is created.
        self.sh(ends[0][0], &format!("ip link add {a} type veth peer {b}"))?;
        for end in &ends {
            let address: String = end[2..].iter().map(|ip| format!("ip addr add {ip} dev {}; ", end[1])).collect();
            self.sh(end[0], &format!("{address}ip link set dev {} up", end[1]))?;
        }
        Ok(())
    }

    /// Puts `host` at `NET.2/24` behind `router`, which is `NET.1`.
    pub fn behind(&self, router: &str, host: &str, net: &str) -> Result<()> {
        self.cable(&format!("{host} eth0 {net}.2/24"), &format!("{router} {host} {net}.1/24"))?;
        self.sh(router, "echo 1 > /proc/sys/net/ipv4/ip_forward")?;
        self.sh(host, &format!("ip route add default via {net}.1")).map(drop)
    }

    /// Serves TCP and UDP port 80 in a namespace, given by its full name or its path.
    pub fn serve(&mut self, namespace: &str, name: &str) -> Result<()> {
        self.mirrors.push(Mirror::start(namespace, name, ([0, 0, 0, 0], 80).into())?);
        Ok(())
    }

    /// Starts the server on `h1` and waits until that host is ready.
    pub fn server(&mut self, flags: &str) -> Result<()> {
        self.start("h1", self.dir.join("h1/agent"), &format!("server {flags}"))
    }

    /// Joins `host` through the server's address `server` and waits until it is ready.
    pub fn agent(&mut self, host: &str, server: &str, flags: &str) -> Result<()> {
        self.start(host, self.dir.join(host), &format!("{} {flags}", self.join_command(host, server)?))
    }

    /// Runs an agent whose join is expected to fail.
    pub fn try_join(&self, host: &str, server: &str) -> Result<Output> {
        let (join, dir) = (self.join_command(host, server)?, self.dir.join(host));
        let line = format!("{} {join} --name {host} --data-dir {} {SMALL}", built("remuda").display(), dir.display());
        let mut command = netns::command(&self.ns(host), "timeout")?;
        command.arg(limit().as_secs().to_string()).args(line.split_whitespace());
        Ok(command.env("REMUDA_BPF_ROOT", self.bpf_root()).stdin(Stdio::null()).output()?)
    }

    fn join_command(&self, host: &str, server: &str) -> Result<String> {
        let created = self.remuda("token create")?;
        let token = created.split_whitespace().find(|word| word.starts_with("remuda1.")).context("no token")?;
        let file = self.dir.join(format!("{host}.token"));
        std::fs::write(&file, token)?;
        Ok(format!("agent --server {server} --token-file {}", file.display()))
    }

    fn start(&mut self, host: &str, agent_dir: PathBuf, words: &str) -> Result<()> {
        let line = format!("{words} --name {host} --data-dir {} {SMALL}", self.dir.join(host).display());
        let argv: Vec<_> = [built("remuda").display().to_string()]
            .into_iter()
            .chain(line.split_whitespace().map(String::from))
            .collect();
        let log = self.dir.join(format!("{host}.log"));
        let child =
            netns::spawn_detached(&self.ns(host), &argv, &[("REMUDA_BPF_ROOT", self.bpf_root())], Stdio::null(), &log)?;
        self.hosts.push((host.to_owned(), agent_dir, child));
        let ready =
            wait_for(&format!("{host} is ready"), limit(), || Ok((self.host(host)?["state"] == "ready").then_some(())));
        ready.with_context(|| std::fs::read_to_string(&log).unwrap_or_default())
    }

    /// Kills the agent of a host other than `h1`, and nothing that it has started.
    pub fn kill_agent(&mut self, host: &str) -> Result<()> {
        let (.., child) = self.hosts.iter_mut().find(|(name, ..)| name == host).context("no such host")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Starts the agent of a host behind 192.168.1.2 again, from `program`, without waiting for it.
    pub fn restart_agent(&mut self, host: &str, program: &Path) -> Result<()> {
        let (program, dir) = (program.display(), self.dir.join(host));
        let line = format!("{program} agent --server 192.168.1.2 --name {host} --data-dir {} {SMALL}", dir.display());
        let argv: Vec<String> = line.split_whitespace().map(String::from).collect();
        let (log, environment) = (self.dir.join(format!("{host}.log")), [("REMUDA_BPF_ROOT", self.bpf_root())]);
        let started = netns::spawn_detached(&self.ns(host), &argv, &environment, Stdio::null(), &log)?;
        self.hosts.iter_mut().find(|(name, ..)| name == host).context("no such host")?.2 = started;
        Ok(())
    }

    fn bpf_root(&self) -> String {
        format!("/sys/fs/bpf/remuda-{}", self.prefix)
    }

    /// Runs the CLI in a namespace, whatever its exit code.
    pub fn run(&self, on: &str, words: &str) -> Result<Output> {
        let mut command = netns::command(&self.ns(on), &built("remuda").display().to_string())?;
        command.env("REMUDA_CA", self.dir.join("h1/ca.pem")).env("REMUDA_KEY_FILE", self.dir.join("h1/admin.key"));
        command.env("REMUDA_API", "https://127.0.0.1:8443").env("REMUDA_BPF_ROOT", self.bpf_root());
        Ok(command.args(words.split_whitespace()).stdin(Stdio::null()).output()?)
    }

    /// Runs the CLI on `h1` and returns its output.
    pub fn remuda(&self, words: &str) -> Result<String> {
        let out = self.run("h1", words)?;
        ensure!(out.status.success(), "remuda {words}: {}", String::from_utf8_lossy(&out.stderr));
        Ok(String::from_utf8_lossy(&out.stdout).into_owned())
    }

    fn find(&self, listing: &str, name: &str) -> Result<Value> {
        let all: Vec<Value> = serde_json::from_str(&self.remuda(&format!("{listing} -o json"))?)?;
        all.into_iter().find(|item| item["name"] == name).with_context(|| format!("`{listing}` has no {name}"))
    }

    pub fn host(&self, name: &str) -> Result<Value> {
        self.find("hosts", name)
    }

    /// The results of `remuda doctor` on `h1`.
    pub fn findings(&self) -> Result<Vec<Value>> {
        let words = format!("doctor --docker none -o json --data-dir {}", self.dir.join("h1/agent").display());
        Ok(serde_json::from_slice(&self.run("h1", &words)?.stdout)?)
    }

    /// The results of `remuda doctor` on `h1` for the checks whose name starts with `firewall`, except those that pass.
    pub fn firewall_findings(&self) -> Result<Vec<Value>> {
        let all = self.findings()?;
        let is_firewall = |found: &Value| found["check"].as_str().is_some_and(|check| check.starts_with("firewall"));
        Ok(all.into_iter().filter(|found| is_firewall(found) && found["verdict"] != "ok").collect())
    }

    /// Runs service `wN` on each host `hN`, published at port `808N`, and returns the containers in that order.
    pub fn deploy(&mut self) -> Result<Vec<Container>> {
        self.deploy_with(|_| String::new())
    }

    /// The same, with `more_ports(N)` at the end of each service's list of ports.
    pub fn deploy_with(&mut self, more_ports: impl Fn(usize) -> String) -> Result<Vec<Container>> {
        let numbers = 1..=self.hosts.len();
        let service = |n| {
            let placement = format!("deploy: {{placement: {{constraints: ['node.hostname == h{n}']}}}}");
            format!("  w{n}: {{command: [sleep, '86400'], ports: ['808{n}:80'{}], {placement}}}\n", more_ports(n))
        };
        self.up(&format!("services:\n{}", numbers.clone().map(service).collect::<String>()))?;
        numbers.map(|n| self.serve_in(&format!("w{n}"))).collect()
    }

    /// The output of a host's agent so far.
    pub fn log(&self, host: &str) -> String {
        std::fs::read_to_string(self.dir.join(format!("{host}.log"))).unwrap_or_default()
    }

    /// Deploys a Compose file as the stack `s`.
    pub fn up(&self, compose: &str) -> Result<()> {
        let file = self.dir.join("compose.yaml");
        std::fs::write(&file, compose)?;
        self.remuda(&format!("up -f {} -s s", file.display())).map(drop)
    }

    /// Serves port 80 in the first container of a service of that stack.
    pub fn serve_in(&mut self, service: &str) -> Result<Container> {
        let found = self.find("ps", &format!("s-{service}-1"))?;
        let ip = found["ip"].as_str().context("no address")?.to_owned();
        let container = Container { ns: format!("/proc/{}/ns/net", found["pid"]), ip };
        self.serve(&container.ns, service)?;
        Ok(container)
    }

    /// Stops the server and makes every host leave.
    pub fn leave(&mut self) -> Result<()> {
        self.mirrors.clear();
        let mut result = Ok(());
        for (host, agent_dir, mut child) in std::mem::take(&mut self.hosts) {
            if host == "h1" {
                child.kill()?;
            }
            let left = self.run(&host, &format!("leave --force --data-dir {}", agent_dir.display()))?;
            if !left.status.success() {
                result = Err(anyhow::anyhow!("{host}: {}", String::from_utf8_lossy(&left.stderr)));
            }
            child.kill()?;
            child.wait()?;
        }
        result
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for (host, ..) in &self.hosts {
            eprintln!("{}", self.log(host));
        }
        let _ = self.leave();
        for name in netns::names().into_iter().filter(|name| name.starts_with(&self.prefix)) {
            let inode = netns::inode(&netns::path(&name));
            let is_inside =
                |pid: &u32| inode.is_some() && netns::inode(format!("/proc/{pid}/ns/net").as_ref()) == inode;
            process::all().into_iter().filter(is_inside).for_each(process::kill_tree);
            let _ = netns::delete(&name);
        }
        let _ = std::fs::remove_dir_all(self.bpf_root());
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// A container that serves port 80.
pub struct Container {
    /// The path of its network namespace.
    pub ns: String,
    pub ip: String,
}

/// Waits until `server` answers a connection from the namespace `from` to the address and port `to`.
pub fn reach(from: &str, to: &str, server: &str) -> Result<Answer> {
    let answer = wait_for(&format!("{from} reaches {to}"), limit(), || ask_tcp(from, to).map(Some))?;
    ensure!(answer.server == server, "{to} was answered by {}, not by {server}", answer.server);
    Ok(answer)
}

/// Checks the tunnel between all containers, every published port at each of `addresses`, and outbound traffic. The
/// namespace `c` at 198.51.100.2 is both the client and the outside server.
pub fn check_all_paths(site: &mut Site, containers: &[Container], addresses: &[&str]) -> Result<()> {
    let client = site.ns("c");
    site.serve(&client, "outside")?;
    for (n, to) in (1..).zip(containers) {
        for from in containers {
            reach(&from.ns, &format!("{}:80", to.ip), &format!("w{n}"))?;
        }
        for address in addresses {
            let answer = reach(&client, &format!("{address}:808{n}"), &format!("w{n}"))?;
            assert_eq!(answer.client.ip().to_string(), "198.51.100.2");
        }
        reach(&to.ns, "198.51.100.2:80", "outside")?;
    }
    Ok(())
}

/// The MTU of a container's interface.
pub fn mtu(container: &Container) -> Result<u64> {
    let links: Value = serde_json::from_str(&netns::output(&container.ns, &["ip", "-j", "link", "show", "eth0"])?)?;
    links[0]["mtu"].as_u64().context("no MTU")
}

//! Labs with several servers. `server` runs on h1, `server2` on h2 and so on. The further servers run no agent of their
//! own, so their hosts behave like all others.

use std::fs;
use std::net::TcpStream;
use std::process::{Output, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::fleet::{self, API_PORT, READY_LIMIT};
use crate::state::{Host, Server, State};
use crate::underlay::with_port;
use crate::{Families, Lab, Options, Source, process, wait_for};

/// The position of `server`, `server2` and so on.
pub(crate) fn index(who: &str) -> Option<usize> {
    match who.strip_prefix("server")? {
        "" => Some(0),
        number => number.parse::<usize>().ok()?.checked_sub(1).filter(|index| *index > 0),
    }
}

fn name(index: usize) -> String {
    if index == 0 { "server".to_owned() } else { format!("server{}", index + 1) }
}

pub(crate) fn check(options: &Options) -> Result<()> {
    ensure!((1..=options.hosts.max(1)).contains(&options.servers), "a lab has 1 to {} servers", options.hosts);
    ensure!(options.servers == 1 || options.source == Source::Server, "hosts that read files have no servers");
    ensure!(options.families.len() <= options.hosts, "there are more address families than hosts");
    let of = |index: usize| options.families.get(index).copied().unwrap_or_default();
    let reaches_server = |index| of(0) == Families::Dual || [of(0), Families::Dual].contains(&of(index));
    ensure!((0..options.hosts).all(reaches_server), "every host needs an address family in common with h1");
    Ok(())
}

/// Waits until a restarted server has its port open. It may still lack a quorum.
pub(crate) fn wait_responding(state: &State, who: &str) -> Result<()> {
    let (server, host) = (state.server_named(who).context("no such server")?, state.host_of_server(who)?);
    let waited = wait_for(&format!("{who} listens"), READY_LIMIT, || {
        let is_listening = TcpStream::connect((host.underlay_ip.as_str(), API_PORT)).is_ok();
        Ok((is_listening || !process::is_alive(server.pid)).then_some(is_listening))
    });
    ensure!(waited?, "{who} has ended\n{}", fleet::last_log(&server.data_dir, 20));
    Ok(())
}

impl State {
    pub(crate) fn server_named(&self, who: &str) -> Option<&Server> {
        self.server.iter().chain(&self.more_servers).nth(index(who)?)
    }

    fn host_of_server(&self, who: &str) -> Result<&Host> {
        let server = self.server_named(who).with_context(|| format!("no server {who} in this lab"))?;
        self.hosts.iter().find(|host| host.netns == server.netns).context("the server has no host")
    }
}

/// The flag with which a server on a dual-stack host also accepts IPv6.
pub(crate) fn listen_args(host: &crate::Host) -> Vec<String> {
    let is_dual_stack = host.underlay_ip6.is_some() && !crate::underlay::is_ipv6(&host.underlay_ip);
    Vec::from_iter(is_dual_stack.then(|| format!("--listen=[::]:{API_PORT}")))
}

impl Lab {
    /// `server`, `server2` and so on.
    pub fn server_names(&self) -> Vec<String> {
        (0..self.state.server.iter().chain(&self.state.more_servers).count()).map(name).collect()
    }

    pub fn server_host(&self, who: &str) -> Result<&Host> {
        self.state.host_of_server(who)
    }

    /// `https://ADDR:8443`.
    pub fn server_api(&self, who: &str) -> Result<String> {
        Ok(format!("https://{}", with_port(&self.server_host(who)?.underlay_ip, API_PORT)))
    }

    /// `remuda ARGS`, sent to this server first.
    pub fn remuda_at(&self, who: &str, args: &[&str]) -> Result<Output> {
        let output = self.command(args)?.env("REMUDA_API", self.server_api(who)?).output();
        output.with_context(|| format!("cannot start remuda {}", args.join(" ")))
    }

    /// Waits until a server names a leader, and returns the leader's name in this lab.
    pub fn leader(&self) -> Result<String> {
        wait_for("a server leads", READY_LIMIT, || {
            let names = self.server_names();
            let running = names.iter().filter(|who| self.pid(who).is_ok_and(process::is_alive));
            let mut listed = running.filter_map(|who| self.servers_at(who).ok()).flatten();
            let leader = listed.find(|server| server["is_leader"] == true && server["state"] != "unreachable");
            let is_leader = |who: &&String| {
                self.server_host(who).is_ok_and(|host| leader.as_ref().is_some_and(|it| it["name"] == *host.name))
            };
            Ok(names.iter().find(is_leader).cloned())
        })
    }

    /// Waits until `remuda servers` lists every server of the lab as healthy.
    pub fn wait_servers_healthy(&self) -> Result<()> {
        let count = self.server_names().len();
        wait_for(&format!("{count} servers are healthy"), READY_LIMIT, || {
            let listed = self.servers_at("server")?;
            if listed.iter().filter(|server| server["state"] == "healthy").count() != count {
                bail!("{}", Value::from(listed));
            }
            Ok(Some(()))
        })
    }

    fn servers_at(&self, who: &str) -> Result<Vec<Value>> {
        let output = self.remuda_at(who, &["servers", "-o", "json"])?;
        ensure!(output.status.success(), "remuda servers: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Replaces `server2` and the following, which must have ended, with new servers that join `server`.
    pub fn replace_further_servers(&mut self, options: &Options) -> Result<()> {
        for server in std::mem::take(&mut self.state.more_servers) {
            // The log stays.
            let log = fs::read(server.data_dir.join(fleet::LOG))?;
            fs::remove_dir_all(&server.data_dir)?;
            fs::create_dir(&server.data_dir)?;
            fs::write(server.data_dir.join(fleet::LOG), log)?;
        }
        self.add_servers(options)
    }

    /// Joins the further servers, one after the other.
    pub(crate) fn add_servers(&mut self, options: &Options) -> Result<()> {
        for index in 1..options.servers {
            let server = self.spawn_server(options, index)?;
            let (pid, who) = (server.pid, name(index));
            self.state.more_servers.push(server);
            let joined = wait_for(&format!("{who} joins"), READY_LIMIT, || {
                if !process::is_alive(pid) {
                    return Ok(Some(false));
                }
                let listed = self.servers_at("server")?;
                Ok((listed.iter().filter(|server| server["state"] == "healthy").count() > index).then_some(true))
            });
            let logs = || format!("{}\n{}", self.log(&who, 20), self.log("server", 20));
            ensure!(joined.with_context(logs)?, "{who} has ended\n{}", logs());
        }
        Ok(())
    }

    fn spawn_server(&self, options: &Options, index: usize) -> Result<Server> {
        let (host, data_dir) = (&self.state.hosts[index], self.dir().join(name(index)));
        let created = self.remuda(&["token", "create", "--server", "-o", "json"])?;
        ensure!(created.status.success(), "remuda token create: {}", String::from_utf8_lossy(&created.stderr));
        let created: Value = serde_json::from_slice(&created.stdout)?;
        let token_file = data_dir.join("token");
        fs::create_dir_all(&data_dir)?;
        fs::write(&token_file, created["token"].as_str().context("a token")?)?;
        let mut argv = vec![options.remuda.display().to_string(), "server".into(), "--no-agent".into()];
        for (flag, value) in [
            ("--join", with_port(&self.state.hosts[0].underlay_ip, API_PORT)),
            ("--token-file", token_file.display().to_string()),
            ("--data-dir", data_dir.display().to_string()),
            ("--name", host.name.clone()),
            ("--advertise", host.underlay_ip.clone()),
        ] {
            argv.extend([flag.to_owned(), value]);
        }
        argv.extend(listen_args(host).into_iter().chain(options.server_args.iter().cloned()));
        let pid = fleet::spawn(host, &data_dir, &argv, Stdio::null(), &[])?;
        Ok(Server { pid, netns: host.netns.clone(), data_dir, argv })
    }
}

//! Network policy with real traffic, on hosts that read their assignments from files.

mod host_sources;
mod scale;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_abi::counter::DropReason;
use remuda_abi::names::program;
use remuda_api::assignment::{Identity, Policy, PolicyPorts, PolicyRule, Service};
use remuda_lab::{netns, wait_for};
use remuda_tests::counters::dropped;
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::lookup::{look_up, look_up_within};
use remuda_tests::pins::program_ids;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(30);
/// Far longer than a packet takes between namespaces, and shorter than the first retransmission of a SYN.
const SILENCE: Duration = Duration::from_millis(300);
const NXDOMAIN: u8 = 3;
const APP: u32 = 50;
const DB: u32 = 51;
const TOOL: u32 = 52;
const DB_VIP: &str = "10.43.0.11";

fn allow(name: &str, port: u32) -> PolicyRule {
    let ports = [6, 17].map(|protocol| PolicyPorts { protocol, first: port, last: port }).into();
    PolicyRule { name: name.into(), action: "allow".into(), ports, ..PolicyRule::default() }
}

/// `db` accepts `clients` on port 80, and `app` may reach only `db` and the addresses of `target.test`.
fn policies(clients: &[u32]) -> Vec<Policy> {
    let deny = |name: &str, subject| Policy {
        name: name.into(),
        subjects: vec![subject],
        otherwise: "deny".into(),
        ..Policy::default()
    };
    let by_name = PolicyRule { dns_names: vec!["target.test".into()], ..allow("app/outside", 80) };
    let to_db = PolicyRule { identities: vec![DB], ports: Vec::new(), ..allow("app/db", 0) };
    let from_clients = PolicyRule { identities: clients.into(), ..allow("db/clients", 80) };
    vec![
        Policy { is_egress: true, rules: vec![to_db, by_name], ..deny("app/egress", APP) },
        Policy { hides_names: true, rules: vec![from_clients], ..deny("db/ingress", DB) },
    ]
}

struct Scene {
    fleet: Fleet,
    /// The lab's machine outside the fleet.
    outside_ip: String,
}

impl Scene {
    /// `app` and `tool` run on h1, and `db` on h2.
    fn assign(&mut self, policies: &[Policy]) -> Result<()> {
        for host in ["h1", "h2"] {
            let mut assignment = self.fleet.lab.assignment(host)?;
            assignment.identities = [APP, DB, TOOL].map(|id| Identity { id, sets: Vec::new() }).into();
            assignment.policies = policies.to_vec();
            self.fleet.lab.assign(host, &assignment)?;
        }
        let external = |id, name| Service { kind: "external".into(), ..service(id, name, "") };
        let services = [
            service(APP, "app", "10.43.0.10"),
            service(DB, "db", DB_VIP),
            service(TOOL, "tool", "10.43.0.12"),
            // The DNS server follows this alias as it follows one to the outside, without needing an upstream.
            Service { hostname: "target.test".into(), ..external(53, "alias") },
            Service { addresses: vec![self.outside_ip.clone()], ..external(54, "target") },
        ];
        let wanted = [("app", 0, APP), ("db", 1, DB), ("tool", 0, TOOL)];
        self.fleet.assign(
            &services,
            &wanted.map(|(name, host, service_id)| Wanted { name, host, service_id, ..Wanted::default() }),
        )?;
        self.fleet.synced(LIMIT)
    }

    fn connect(&self, from: &str, to: &str) -> Result<Option<TcpStream>> {
        let to: SocketAddr = to.parse()?;
        netns::inside(&self.fleet.netns(from)?, || TcpStream::connect_timeout(&to, SILENCE).ok())
    }

    /// Asks a host's agent as `remuda trace`, `drops` and `flows` do.
    fn see(&self, host: &str, question: &Value) -> Result<Vec<Value>> {
        let mut socket = std::os::unix::net::UnixStream::connect(&self.fleet.lab.host(host)?.admin_socket)?;
        socket.set_read_timeout(Some(LIMIT))?;
        writeln!(socket, "{}", json!({ "do": "see", "question": question }))?;
        let mut rows = Vec::new();
        for line in serde_json::Deserializer::from_reader(socket).into_iter::<Value>() {
            let line = line?;
            ensure!(line.get("error").is_none(), "{line}");
            if line.get("host").is_none() {
                break;
            }
            rows.push(line);
        }
        Ok(rows)
    }

    fn check_rules(&self) -> Result<()> {
        let (app, db_ip) = (self.fleet.netns("app")?, self.fleet.ip("db")?);
        for ip in [db_ip.as_str(), DB_VIP] {
            ask_tcp(&app, &format!("{ip}:80"))?;
            ask_udp(&app, &format!("{ip}:80"))?;
        }
        ensure!(self.connect("app", &format!("{DB_VIP}:81"))?.is_none(), "another port is open");
        ensure!(self.connect("tool", &format!("{db_ip}:80"))?.is_none(), "another client gets in");
        Ok(())
    }

    /// Starts the stopped agents, which must reuse every program and enforce the same rules.
    fn start_agents(&mut self) -> Result<()> {
        for host in ["h1", "h2"] {
            let bpf_dir = self.fleet.lab.host(host)?.bpf_dir.clone();
            let before = program_ids(&bpf_dir)?;
            ensure!(before.contains_key(program::POLICY_CHECK), "{before:?}");
            self.fleet.lab.start(host)?;
            assert_eq!(program_ids(&bpf_dir)?, before, "{host} loaded programs again");
        }
        self.check_rules().context("with reused programs")
    }

    fn check_names(&self) -> Result<()> {
        let ask =
            |from: &str, name: &str| -> Result<_> { Ok(netns::inside(&self.fleet.netns(from)?, || look_up(name))??) };
        ensure!(ask("app", "db.test")?.addresses.len() == 1 && ask("tool", "db.test")?.rcode == NXDOMAIN);
        let outside = format!("{}:80", self.outside_ip);
        ensure!(self.connect("app", &outside)?.is_none(), "an address is open before its name was resolved");
        ensure!(ask("app", "alias.test")?.addresses.len() == 1);
        ask_tcp(&self.fleet.netns("app")?, &outside).map(drop)
    }

    fn check_tools(&self) -> Result<()> {
        let packet = json!({ "to": self.fleet.ip("tool")?, "port": 80, "protocol": "tcp" });
        let hops =
            self.see("h1", &json!({ "ask": "trace", "begin": "container", "container": "app", "packet": packet }))?;
        let last = hops.last().context("the trace is empty")?;
        ensure!(
            last["reason"] == "policy_egress" && last["rule"] == "app/egress" && last["differs"].is_null(),
            "{hops:#?}"
        );
        let drops = self.see("h2", &json!({ "ask": "drops", "follow": false }))?;
        let denials = drops.iter().find(|drop| drop["reason"] == "policy_ingress");
        ensure!(denials.is_some_and(|drop| drop["samples"][0]["rule"] == "db/ingress"), "{drops:#?}");
        Ok(())
    }
}

/// Whether a byte from `from` arrives at `to`.
fn carries(from: &mut TcpStream, to: &mut TcpStream) -> Result<bool> {
    from.write_all(b"x")?;
    to.set_read_timeout(Some(SILENCE))?;
    Ok(to.read(&mut [0]).is_ok_and(|len| len == 1))
}

#[test]
fn policy_is_enforced_on_open_and_new_connections_with_and_without_agents() -> Result<()> {
    let fleet = Fleet::up("enforce", 2)?;
    let (outside, outside_ip) = (fleet.lab.netns("client")?, fleet.lab.state.client.ip.clone());
    let mut scene = Scene { fleet, outside_ip };
    scene.assign(&[])?;
    let db = scene.fleet.netns("db")?;
    let listener = netns::inside(&db, || TcpListener::bind("0.0.0.0:80"))??;
    let open = |from: &str| -> Result<_> {
        let client = scene.connect(from, &format!("{DB_VIP}:80"))?.context("no connection without policy")?;
        Ok((client, listener.accept()?.0))
    };
    let ((mut app, mut app_at_db), (mut tool, mut tool_at_db)) = (open("app")?, open("tool")?);
    let flows = scene.see("h1", &json!({ "ask": "flows", "from": "app" }))?;
    let is_listed = |flow: &Value| {
        flow["kind"] == "direct" && flow["container"] == "db" && flow["dialled"] == format!("{DB_VIP}:80")
    };
    ensure!(flows.iter().any(is_listed), "{flows:#?}");
    drop(listener);

    scene.assign(&policies(&[APP]))?;
    ensure!(carries(&mut app_at_db, &mut app)? && carries(&mut app, &mut app_at_db)?, "an allowed connection broke");
    ensure!(!carries(&mut tool, &mut tool_at_db)?, "a denied connection stays open");
    let any = |port: u16| SocketAddr::from(([0, 0, 0, 0], port));
    let _servers = [
        Mirror::start(&db, "db", any(80))?,
        Mirror::start(&db, "db", any(81))?,
        Mirror::start(&outside, "outside", any(80))?,
    ];
    scene.check_rules()?;
    scene.check_names()?;
    scene.check_tools()?;

    let (from_app, to_outside) = (scene.fleet.netns("app")?, format!("{}:80", scene.outside_ip));
    ["h1", "h2"].iter().try_for_each(|host| scene.fleet.lab.kill(host))?;
    let before = dropped(&scene.fleet.lab, "h2", DropReason::PolicyIngress)?;
    scene.check_rules().context("without agents")?;
    ensure!(dropped(&scene.fleet.lab, "h2", DropReason::PolicyIngress)? >= before + 2);
    let in_kernel = |from: &str| -> Result<bool> {
        netns::inside(&scene.fleet.netns(from)?, || {
            look_up_within("db", SILENCE).is_ok_and(|reply| !reply.addresses.is_empty())
        })
    };
    ensure!(in_kernel("app")? && !in_kernel("tool")?, "the kernel's names do not follow the policy");
    scene.start_agents()?;

    scene.assign(&policies(&[APP, TOOL]))?;
    ensure!(carries(&mut app_at_db, &mut app)?, "a restart broke a connection");
    ask_tcp(&from_app, &to_outside).context("the address of a name after a restart")?;
    ask_tcp(&scene.fleet.netns("tool")?, &format!("{DB_VIP}:80"))?;
    scene.assign(&[])?;
    ask_tcp(&from_app, &format!("{DB_VIP}:81")).context("after the last policy was removed").map(drop)
}

#[test]
fn with_rules_by_name_the_keeper_waits_for_an_agent_before_it_answers() -> Result<()> {
    let fleet = Fleet::up("namerules", 2)?;
    let outside_ip = fleet.lab.state.client.ip.clone();
    let mut scene = Scene { fleet, outside_ip };
    scene.assign(&policies(&[APP]))?;
    let (app, snapshot) = (scene.fleet.netns("app")?, scene.fleet.lab.host("h1")?.data_dir.join("names.json"));
    let is_complete = |text: String| text.contains(r#""has_name_rules":true"#) && text.contains("target.test");
    wait_for("the snapshot", LIMIT, || Ok(is_complete(std::fs::read_to_string(&snapshot)?).then_some(())))?;
    scene.fleet.lab.kill("h1")?;
    let resolve = || -> Result<_> { Ok(netns::inside(&app, || look_up("alias"))??) };
    ensure!(resolve().is_err(), "the keeper has answered at once");
    assert_eq!(wait_for("the keeper answers", LIMIT, || resolve().map(Some))?.addresses.len(), 1);
    Ok(())
}

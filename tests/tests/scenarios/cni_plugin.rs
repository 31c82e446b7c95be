//! The CNI plugin attaches network namespaces to an ordinary fleet.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use remuda_lab::{netns, wait_until};
use remuda_tests::figure::figure;
use remuda_tests::lookup::look_up;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(20);
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {placement: {constraints: ['node.hostname == h1']}}
";
const ISOLATED: &str = "services:
  db:
    command: [sleep, '86400']
    networks: [back]
    deploy: {placement: {constraints: ['node.hostname == h1']}}
networks:
  back:
";

/// A network namespace that lasts as long as this value.
struct Sandbox {
    id: String,
    process: Child,
}

impl Sandbox {
    fn new(id: &str) -> Sandbox {
        let process = Command::new("unshare").args(["--net", "sleep", "600"]).spawn().unwrap();
        let sandbox = Sandbox { id: id.into(), process };
        let own = netns::inode("/proc/self/ns/net".as_ref());
        wait_until("the namespace exists", LIMIT, || netns::inode(sandbox.netns().as_ref()) != own).unwrap();
        sandbox
    }

    fn netns(&self) -> String {
        format!("/proc/{}/ns/net", self.process.id())
    }

    fn has_interface(&self) -> bool {
        netns::has_link(&self.netns(), "eth0")
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A fleet whose host h2 serves the plugin.
fn fleet(name: &str) -> Fleet {
    let mut fleet = Fleet::up(name, 2).unwrap();
    let directory = fleet.lab.dir().display().to_string();
    let flags = ["--cni".into(), format!("--cni-bin-dir={directory}/bin"), format!("--cni-conf-dir={directory}/net.d")];
    fleet.lab.state.hosts[1].argv.extend(flags);
    fleet.lab.stop("h2").unwrap();
    fleet.lab.start("h2").unwrap();
    fleet.deploy("shop", STACK).unwrap();
    let is_installed = || fleet.lab.dir().join("net.d/95-remuda.conflist").exists();
    wait_until("the plugin is ready", LIMIT, || is_installed() && cni(&fleet, "STATUS", None, &json!({})).is_ok())
        .unwrap();
    fleet
}

/// Runs the installed plugin with the installed configuration and `fields`.
fn cni(fleet: &Fleet, verb: &str, sandbox: Option<&Sandbox>, fields: &Value) -> Result<Value, Value> {
    let list: Value =
        serde_json::from_slice(&std::fs::read(fleet.lab.dir().join("net.d/95-remuda.conflist")).unwrap()).unwrap();
    let mut config = list["plugins"][0].clone();
    (config["name"], config["cniVersion"]) = (list["name"].clone(), "1.1.0".into());
    for (name, value) in fields.as_object().unwrap() {
        config[name] = value.clone();
    }
    let mut plugin = Command::new(fleet.lab.dir().join("bin/remuda"));
    plugin.env("CNI_COMMAND", verb).env("CNI_IFNAME", "eth0").stdin(Stdio::piped()).stdout(Stdio::piped());
    if let Some(sandbox) = sandbox {
        plugin.env("CNI_CONTAINERID", &sandbox.id).env("CNI_NETNS", sandbox.netns());
    }
    let mut child = plugin.spawn().unwrap();
    child.stdin.take().unwrap().write_all(config.to_string().as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = serde_json::from_slice(&output.stdout).unwrap_or_default();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Returns the address.
fn add(fleet: &Fleet, sandbox: &Sandbox, fields: &Value) -> String {
    let result =
        cni(fleet, "ADD", Some(sandbox), fields).unwrap_or_else(|error| panic!("{error}\n{}", fleet.lab.log("h2", 30)));
    text(&result["ips"][0], "address").trim_end_matches("/32").to_owned()
}

/// Starts a server in a container, and returns it with the address of its service's port.
fn serve(fleet: &Fleet, stack: &str, service: &str) -> (Mirror, String) {
    let netns = fleet.netns(&format!("{stack}-{service}-1")).unwrap();
    let services = fleet.list(&["services"]).unwrap();
    let vip = text(services.iter().find(|one| one["name"] == service).unwrap(), "vip");
    (Mirror::start(&netns, service, "0.0.0.0:7000".parse().unwrap()).unwrap(), format!("{vip}:7000"))
}

#[test]
fn an_attached_container_uses_the_fleet_and_keeps_its_network_when_the_agent_is_killed() {
    let (mut fleet, none) = (fleet("cni"), json!({}));
    let (_web, web) = serve(&fleet, "shop", "web");
    let (sandbox, other) = (Sandbox::new("first"), Sandbox::new("second"));
    let ports = json!({ "runtimeConfig": { "portMappings": [{ "hostPort": 9000, "containerPort": 7000 }] } });
    let ip = add(&fleet, &sandbox, &ports);
    assert_eq!(add(&fleet, &sandbox, &ports), ip, "a repeated ADD changes nothing");
    assert_eq!(cni(&fleet, "ADD", Some(&other), &ports).unwrap_err()["code"], 101, "the host port is taken");
    assert!(!other.has_interface());
    let _mirror = Mirror::start(&sandbox.netns(), "attached", "0.0.0.0:7000".parse().unwrap()).unwrap();
    let host_port = format!("{}:9000", fleet.lab.host("h2").unwrap().underlay_ip);
    let outside = fleet.lab.netns("client").unwrap();
    let assert_connected = |fleet: &Fleet| {
        assert_eq!(ask_tcp(&sandbox.netns(), &web).unwrap().client.ip().to_string(), ip);
        assert_eq!(ask_tcp(&fleet.netns("shop-web-1").unwrap(), &format!("{ip}:7000")).unwrap().server, "attached");
        assert_eq!(ask_tcp(&outside, &host_port).unwrap().server, "attached");
    };
    let resolves =
        || netns::inside(&sandbox.netns(), || look_up("web.shop")).unwrap().is_ok_and(|r| r.addresses.len() == 1);
    assert_connected(&fleet);
    assert!(resolves());

    fleet.lab.kill("h2").unwrap();
    assert_connected(&fleet);
    assert_eq!(cni(&fleet, "STATUS", None, &none).unwrap_err()["code"], 50);
    fleet.lab.start("h2").unwrap();
    let began = Instant::now();
    assert_ne!(add(&fleet, &other, &none), ip);
    figure("CNI ADD after a restart", began.elapsed().as_secs_f64() * 1000.0, "ms");
    assert_eq!(cni(&fleet, "CHECK", Some(&sandbox), &none), Ok(Value::Null));
    assert_connected(&fleet);
    assert!(resolves());

    let valid = json!({ "cni.dev/valid-attachments": [{ "containerID": "first", "ifname": "eth0" }] });
    cni(&fleet, "GC", None, &valid).unwrap();
    assert_eq!((sandbox.has_interface(), other.has_interface()), (true, false));
    for _ in 0..2 {
        cni(&fleet, "DEL", Some(&sandbox), &none).unwrap();
    }
    assert!(!sandbox.has_interface());
    assert_eq!(cni(&fleet, "CHECK", Some(&sandbox), &none).unwrap_err()["code"], 3);
}

#[test]
#[ignore = "needs --full"]
fn an_attached_container_has_the_policy_of_the_service_that_it_names() {
    let fleet = fleet("cni-policy");
    fleet.deploy("vault", ISOLATED).unwrap();
    let ((_web, web), (_db, db)) = (serve(&fleet, "shop", "web"), serve(&fleet, "vault", "db"));
    let (stranger, member) = (Sandbox::new("stranger"), Sandbox::new("member"));
    assert_eq!(cni(&fleet, "ADD", Some(&member), &json!({ "service": "vault/none" })).unwrap_err()["code"], 7);
    add(&fleet, &stranger, &json!({}));
    let ip = add(&fleet, &member, &json!({ "service": "vault/db" }));
    let _mirror = Mirror::start(&member.netns(), "member", "0.0.0.0:7000".parse().unwrap()).unwrap();
    let reaches = |from: &Sandbox, to: &str| ask_tcp(&from.netns(), to).is_ok();
    assert!(!reaches(&stranger, &format!("{ip}:7000")), "the service's ingress rules apply at once");
    assert!(!reaches(&member, &web), "and so do its egress rules");
    assert_eq!(ask_tcp(&fleet.netns("vault-db-1").unwrap(), &format!("{ip}:7000")).unwrap().server, "member");
    assert_eq!((reaches(&stranger, &web), reaches(&stranger, &db)), (true, false));
}

#[test]
#[ignore = "needs --full"]
fn no_address_leaks_when_namespaces_end_without_a_del() {
    let (fleet, none) = (fleet("cni-leak"), json!({}));
    let mut times_ms = Vec::new();
    let mut fill = |round: &str| {
        let sandboxes: Vec<Sandbox> = (0..61).map(|n| Sandbox::new(&format!("{round}{n}"))).collect();
        for sandbox in &sandboxes {
            wait_until("an address is free", LIMIT, || {
                let began = Instant::now();
                let is_added = cni(&fleet, "ADD", Some(sandbox), &none).is_ok();
                times_ms.extend(is_added.then(|| began.elapsed().as_secs_f64() * 1000.0));
                is_added
            })
            .unwrap();
        }
        assert_eq!(cni(&fleet, "ADD", Some(&Sandbox::new("surplus")), &none).unwrap_err()["code"], 100);
    };
    fill("a");
    fill("b");
    times_ms.sort_by(f64::total_cmp);
    figure("CNI ADD, median", times_ms[times_ms.len() / 2], "ms");
}

//! Resolvers that others wrote, in one container: each hears the same addresses.

mod balance;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use remuda_lab::{netns, wait_for};
use remuda_tests::shared::Shared;
use remuda_tests::stack::text;

const BACKEND: &str = env!("CARGO_BIN_EXE_backend");
/// Behind the outside client, all of which lead to one program there: as A records more than 512 bytes, less than 1,232.
const MANY: std::ops::Range<u8> = 100..160;
/// A program that is being started, on a machine that does other things.
const START_LIMIT: Duration = Duration::from_secs(30);
const FILES: [(&str, &str); 5] = [
    ("musl.c", include_str!("clients/musl.c")),
    ("cares.py", include_str!("clients/cares.py")),
    ("dnspython.py", include_str!("clients/dnspython.py")),
    ("nginx.conf", include_str!("clients/nginx.conf")),
    ("haproxy.cfg", include_str!("clients/haproxy.cfg")),
];

/// A client, what it needs, and the package that has it. `cargo xtask test` installs them.
const NEEDS: [(&str, &str, &str); 8] = [
    ("c-ares", "/usr/lib/python3/dist-packages/pycares", "python3-pycares"),
    ("dnspython", "/usr/lib/python3/dist-packages/dns", "python3-dnspython"),
    ("dig", "/usr/bin/dig", "dnsutils"),
    ("drill", "/usr/bin/drill", "ldnsutils"),
    ("musl", "/usr/bin/musl-gcc", "musl-tools"),
    ("Go", "/usr/bin/hey", "hey"),
    ("nginx", "/usr/sbin/nginx", "nginx-light"),
    ("HAProxy", "/usr/sbin/haproxy", "haproxy"),
];

/// The clients of this machine; the others are reported as skipped.
struct Installed(Vec<&'static str>);

impl Installed {
    fn find() -> Installed {
        let (there, missing): (Vec<_>, Vec<_>) = NEEDS.iter().partition(|(_, file, _)| Path::new(file).exists());
        if !missing.is_empty() {
            let why = missing.iter().map(|(client, file, package)| format!("{client} (no {file}: package {package})"));
            remuda_lab::skip(&format!("of all clients, these: {}", why.collect::<Vec<_>>().join(", ")));
        }
        Installed(there.into_iter().map(|(client, ..)| client).collect())
    }

    /// `client` may say in further words how it asks.
    fn has(&self, client: &str) -> bool {
        client == "glibc" || self.0.iter().any(|name| client.starts_with(name))
    }
}

/// `web` the kernel answers, `many` the name server.
fn stack(files: &Path, installed: &Installed) -> String {
    let many: Vec<String> = MANY.map(|last| format!("198.51.100.{last}")).collect();
    let (files, many) = (files.display(), many.join(", "));
    let proxies = [
        ("nginx", format!("  nginx:\n    command: [nginx, -e, stderr, -p, '{files}', -c, nginx.conf]\n")),
        ("HAProxy", format!("  haproxy:\n    command: [haproxy, -f, '{files}/haproxy.cfg']\n")),
    ];
    let proxies: String = proxies.into_iter().filter(|(name, _)| installed.has(name)).map(|(_, text)| text).collect();
    format!(
        "services:
  web:
    command: ['{BACKEND}']
    deploy: {{replicas: 3}}
  many:
    image: rancher/external-service
    x-remuda: {{external_ips: [{many}]}}
  client:
    command: [sleep, '86400']
{proxies}"
    )
}

/// Prints addresses, each at the beginning of a line.
const PRINTING: [(&str, &[&str]); 9] = [
    ("glibc", &["getent", "ahosts"]),
    ("c-ares", &["/usr/bin/python3", "cares.py"]),
    ("dnspython", &["/usr/bin/python3", "dnspython.py"]),
    ("dig", &["dig", "+short"]),
    ("dig without EDNS", &["dig", "+short", "+noedns"]),
    ("dig over TCP", &["dig", "+short", "+tcp"]),
    ("drill", &["drill", "-Q", "-a"]),
    ("drill over TCP", &["drill", "-Q", "-t"]),
    ("musl", &["./musl"]),
];
/// Fetch a page from a name.
const FETCHING: [(&str, &[&str], &str); 3] = [
    ("Go", &["env", "GODEBUG=netdns=go", "hey", "-n", "1", "-c", "1"], "http://NAME:7001/"),
    ("nginx", &["curl", "-sSf", "--max-time", "5"], "http://nginx:8080/NAME"),
    ("HAProxy", &["curl", "-sSf", "--max-time", "5"], "http://haproxy:8080/NAME"),
];

/// What the container's own programs see: its network and its resolv.conf.
struct Inside<'a> {
    pid: String,
    files: &'a Path,
}

impl Inside<'_> {
    /// Standard output; or what went wrong.
    fn run(&self, args: &[&str]) -> Result<String, String> {
        let mut command = Command::new("nsenter");
        let directory = format!("--wd={}", self.files.display());
        command.args(["--target", &self.pid, "--net", "--mount", &directory, "--"]).args(args).stdin(Stdio::null());
        let out = command.output().map_err(|error| format!("nsenter: {error}"))?;
        let said = [&out.stdout, &out.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        if out.status.success() { Ok(said[0].clone()) } else { Err(format!("{args:?}: {} {said:?}", out.status)) }
    }

    fn addresses(&self, args: &[&str], name: &str) -> Result<BTreeSet<IpAddr>, String> {
        let told = self.run(&[args, &[name]].concat())?;
        let first = |line: &str| line.split_whitespace().next().map(str::to_owned);
        told.lines().filter_map(first).map(|ip| ip.parse().map_err(|_| format!("{args:?} printed {told}"))).collect()
    }
}

/// `musl.c` as a static program beside it.
fn compile_musl(files: &Path) {
    let compiler = Command::new("musl-gcc").args(["-static", "-o", "musl", "musl.c"]).current_dir(files).output();
    let compiler = compiler.unwrap();
    assert!(compiler.status.success(), "{}", String::from_utf8_lossy(&compiler.stderr));
}

#[test]
fn resolvers_that_others_wrote_hear_every_address_of_names_that_have_no_aaaa() {
    let fleet = Shared::up(2).unwrap();
    let files = fleet.lab.dir().to_path_buf();
    for (name, content) in FILES {
        fleet.file(name, content).unwrap();
    }
    let installed = Installed::find();
    if installed.has("musl") {
        compile_musl(&files);
    }
    let outside = fleet.lab.netns("client").unwrap();
    for last in MANY {
        netns::ip(&["-n", &outside, "address", "add", &format!("198.51.100.{last}/32"), "dev", "lo"]).unwrap();
    }
    let mut beyond = netns::command(&outside, BACKEND).unwrap().stdout(Stdio::null()).spawn().unwrap();
    fleet.deploy("app", &stack(&files, &installed)).unwrap();

    let containers = fleet.containers().unwrap();
    let web = containers.iter().filter(|c| c["service"] == "web").map(|c| text(c, "ip").parse().unwrap()).collect();
    let many: BTreeSet<IpAddr> = MANY.map(|last| IpAddr::from([198, 51, 100, last])).collect();
    let client = containers.iter().find(|c| c["service"] == "client").unwrap();
    let inside = Inside { pid: client["pid"].to_string(), files: &files };
    let mut wrong = Vec::new();
    for (name, expected) in [("web", &web), ("many", &many)] {
        for (client, args) in PRINTING.into_iter().filter(|(client, _)| installed.has(client)) {
            let heard = inside.addresses(args, name);
            // Before version 1.2.4 it takes what fits 512 bytes, and never asks over TCP.
            let is_cut = |heard: &BTreeSet<IpAddr>| client == "musl" && heard.len() > 20 && heard.is_subset(expected);
            if !heard.as_ref().is_ok_and(|heard| heard == expected || is_cut(heard)) {
                wrong.push(format!("{client} about {name}: {heard:?}"));
            }
        }
        for (client, args, url) in FETCHING.into_iter().filter(|(client, ..)| installed.has(client)) {
            let url = url.replace("NAME", name);
            let fetched = wait_for(&format!("{client} fetches a page of {name}"), START_LIMIT, || {
                Ok(inside.run(&[args, &[&url]].concat()).ok())
            });
            match fetched {
                Ok(page) if page == "ok\n" || page.contains("[200]") => {}
                other => wrong.push(format!("{client}: {other:?}")),
            }
        }
    }
    beyond.kill().unwrap();
    beyond.wait().unwrap();
    assert_eq!(wrong, Vec::<String>::new());
}

/// A service that is called as its stack is, and one that others have, too.
const REDIS: &str = "services: {redis: {command: [sleep, '86400']}, api: {command: [sleep, '86400']}}\n";
const LINKED: &str = "services:
  api: {command: [sleep, '86400']}
  web: {command: [sleep, '86400']}
  client:
    command: [sleep, '86400']
    external_links: [redis/redis, redis/api, nobody/web]
";

#[test]
fn a_link_leads_where_it_says_whatever_else_is_called_so() {
    let fleet = Shared::up(2).unwrap();
    let files = fleet.lab.dir().to_path_buf();
    fleet.file("musl.c", FILES[0].1).unwrap();
    let installed = Installed::find();
    if installed.has("musl") {
        compile_musl(&files);
    }
    fleet.deploy("redis", REDIS).unwrap();
    fleet.deploy("app", LINKED).unwrap();
    let containers = fleet.containers().unwrap();
    let named = |name: &str| containers.iter().find(|c| c["name"] == name).unwrap();
    let inside = Inside { pid: named("app-client-1")["pid"].to_string(), files: &files };
    let mut wrong = Vec::new();
    for (client, args) in
        PRINTING.into_iter().filter(|(client, _)| ["glibc", "musl"].contains(client) && installed.has(client))
    {
        for name in ["redis", "api"] {
            let expected: IpAddr = text(named(&format!("redis-{name}-1")), "ip").parse().unwrap();
            let heard = inside.addresses(args, name);
            if heard != Ok(BTreeSet::from([expected])) {
                wrong.push(format!("{client} about {name}: {heard:?} and not {expected}"));
            }
        }
        if let Ok(own) = inside.addresses(args, "web") {
            wrong.push(format!("{client} about web, which leads to nobody yet: {own:?}"));
        }
    }
    assert_eq!(wrong, Vec::<String>::new());
}

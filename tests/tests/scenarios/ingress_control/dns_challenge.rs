//! DNS-01 with lego, Knot as the DNS server, and Pebble with external account binding.
//!
//! lego queries only Knot. Its check of the zone's name servers uses `/etc/resolv.conf`, so it is off unless the server
//! has a file of its own there. The tests work with the lego 4 or 5 that `PATH` names.

use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use remuda_lab::{Options, conda, process, wait_for, wait_until};
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::pebble::{EXTERNAL_ACCOUNT, Outside, Pebble};
use super::{Diagnosis, LIMIT, curl, enable, expect, shop};

const TSIG_SECRET: &str = "c2VjcmV0LW9mLXRoZS16b25lLWZvci10ZXN0cy0wMTIzNDU2Nzg5";

fn file(fleet: &Fleet, name: &str, text: &str) -> String {
    fleet.file(name, text).unwrap().display().to_string()
}

/// Knot with the zone `test`, and the authority that queries it.
struct World {
    _knot: Outside,
    dns_server: String,
    pebble: Pebble,
}

impl World {
    fn start(fleet: &Fleet, lifetime_s: u32) -> World {
        let (ip, directory) = (&fleet.lab.state.client.ip, fleet.lab.dir().display().to_string());
        let config = format!(
            "server:\n  listen: {ip}@53\n  rundir: {directory}\ndatabase:\n  storage: {directory}\n\
             key:\n  - id: lego\n    algorithm: hmac-sha256\n    secret: {TSIG_SECRET}\n\
             acl:\n  - id: update\n    key: lego\n    action: update\n\
             zone:\n  - domain: test\n    file: {}\n    acl: update\n    journal-content: none\n",
            file(fleet, "test.zone", &format!("@ 1 SOA ns admin 1 60 60 60 1\n@ 1 NS ns\nns 1 A {ip}\n"))
        );
        let knot = Outside::start(fleet, &["knotd", "-c", &file(fleet, "knot.conf", &config)], &[]);
        let query = ["dig", "+short", "+tries=1", "+time=1", &format!("@{ip}"), "test", "SOA"];
        let has_zone = || fleet.lab.output("client", &query).is_ok_and(|answer| answer.contains("admin.test"));
        wait_until("Knot serves the zone", LIMIT, has_zone).unwrap();
        let dns_server = format!("{ip}:53");
        World { _knot: knot, pebble: Pebble::with_binding(fleet, &dns_server, lifetime_s), dns_server }
    }

    fn variables<'a>(&'a self, secret: &'a str) -> [(&'a str, &'a str); 4] {
        [
            ("RFC2136_NAMESERVER", &self.dns_server),
            ("RFC2136_TSIG_KEY", "lego"),
            ("RFC2136_TSIG_ALGORITHM", "hmac-sha256."),
            ("RFC2136_TSIG_SECRET", secret),
        ]
    }

    fn enable(&self, fleet: &Fleet, secret: &str, wait: &str) {
        let lines = self.variables(secret).map(|(name, value)| format!("{name}={value}")).join("\n");
        let (variables, key) = (file(fleet, "dns.env", &lines), file(fleet, "eab.key", EXTERNAL_ACCOUNT.1));
        let eab = ["--acme-eab-kid", EXTERNAL_ACCOUNT.0, "--acme-eab-key-file", &key];
        let dns = ["--acme-dns", "rfc2136", "--acme-dns-env-file", &variables];
        let checks = ["--acme-dns-resolver", &self.dns_server, "--acme-dns-wait", wait];
        enable(fleet, &self.pebble, &[&eab[..], &dns, &checks, &["--acme-dns-check=false"]].concat());
    }

    /// The serial number of the certificate, if it is trusted and valid for `name`.
    fn serial(&self, fleet: &Fleet, name: &str) -> Option<String> {
        let flags = ["--cacert", &self.pebble.root, "--fail", "-o", "/dev/null", "-w", "%{certs}"];
        let chain = curl(fleet, "h2", &format!("https://{name}/"), &flags).ok()?;
        chain.lines().find(|line| line.starts_with("Serial Number")).map(str::to_owned)
    }
}

fn names(certificates: &[Value]) -> Vec<&str> {
    certificates.iter().map(|certificate| text(certificate, "name")).collect()
}

#[test]
#[ignore = "needs --full"]
fn a_wildcard_is_issued_and_then_renewed_by_the_next_leader() {
    let options = Options::new("acme-dns", 3).with_servers(3);
    let mut diagnosis = Diagnosis(Fleet::start(options).unwrap());
    let fleet = &mut diagnosis.0;
    let world = World::start(fleet, 20);
    fleet.deploy("shop", &shop(1, ", '*.wild.test', a.wild.test").replace("shop.test, ", "")).unwrap();
    world.enable(fleet, TSIG_SECRET, "1s");
    let first = wait_for("the wildcard is served", LIMIT, || Ok(world.serial(fleet, "a.wild.test"))).unwrap();
    assert_eq!(names(&fleet.list(&["cert", "ls"]).unwrap()), ["*.wild.test"]);

    let leader = fleet.lab.leader().unwrap();
    fleet.lab.kill(&leader).unwrap();
    let issued =
        || std::fs::read_to_string(fleet.lab.dir().join("pebble.log")).unwrap().matches("Issued certificate").count();
    let (before, last) = (issued(), world.serial(fleet, "b.wild.test").unwrap_or(first));
    // An order that the old leader has just started is repeated after a minute.
    let is_renewed = || issued() > before && world.serial(fleet, "b.wild.test").is_some_and(|serial| serial != last);
    wait_until("the wildcard is renewed", 2 * LIMIT, is_renewed).unwrap();
    assert_ne!(fleet.lab.leader().unwrap(), leader);
}

/// The lego of server `who`, once it has published its record, and waits.
fn waiting_lego(fleet: &Fleet, who: &str) -> u32 {
    let parent = format!("PPid:\t{}\n", fleet.lab.pid(who).unwrap());
    let is_lego = |pid: &u32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let output = || std::fs::read_to_string(format!("/proc/{pid}/fd/2")).unwrap_or_default();
        let waits = |log: String| log.contains("Checking DNS record") || log.contains("waiting for record propagation");
        status.starts_with("Name:\tlego\n") && status.contains(&parent) && waits(output())
    };
    let pids =
        || std::fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    wait_for("lego waits for propagation", LIMIT, || Ok(pids().find(is_lego))).unwrap()
}

fn has_file_with(directory: &Path, parts: &[&str]) -> bool {
    let mut grep = std::process::Command::new("grep");
    grep.arg("-rqF").args(parts.iter().flat_map(|part| ["-e", *part])).arg(directory).status().unwrap().success()
}

fn check_confinement(pid: u32) {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap();
    for line in ["Uid:\t65533\t65533", "CapEff:\t0000000000000000", "NoNewPrivs:\t1"] {
        assert!(read("status").contains(line), "{}", read("status"));
    }
    assert!(!read("cmdline").contains(TSIG_SECRET) && !read("cmdline").contains(EXTERNAL_ACCOUNT.1));
    let starts =
        ["RFC2136_", "HOME=/nonexistent", "AWS_EC2_METADATA_DISABLED", "AZURE_AUTH_METHOD", "LEGO_CA_", "SSL_CERT_"];
    for variable in read("environ").split_terminator('\0') {
        let is_proxy = variable.to_ascii_uppercase().contains("_PROXY=");
        assert!(is_proxy || starts.iter().any(|start| variable.starts_with(start)), "{variable}");
    }
    let directory = std::fs::read_link(format!("/proc/{pid}/cwd")).unwrap();
    assert!(has_file_with(&directory, &["REQUEST"]) && !has_file_with(&directory, &["PRIVATE KEY", TSIG_SECRET]));
}

/// Starts the killed server with more variables, and with Knot as its resolver.
fn restart(fleet: &mut Fleet, variables: &[(&'static str, String)]) {
    let resolvers = file(fleet, "resolv.conf", &format!("nameserver {}\n", fleet.lab.state.client.ip));
    let (lab, none) = (&mut fleet.lab, None::<&str>);
    let start = || {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none).unwrap();
        mount(Some(resolvers.as_str()), "/etc/resolv.conf", none, MsFlags::MS_BIND, none).unwrap();
        lab.spawn_again("server", variables).unwrap()
    };
    std::thread::scope(|scope| scope.spawn(start).join().unwrap());
    wait_until("the server responds", LIMIT, || fleet.remuda(&["cert", "ls"]).is_ok()).unwrap();
}

#[test]
fn lego_is_confined_ends_with_the_server_and_uses_its_proxy() {
    let mut diagnosis = Diagnosis(Fleet::up("acme-lego", 2).unwrap());
    let fleet = &mut diagnosis.0;
    let (world, ip) = (World::start(fleet, 86_400), fleet.lab.state.client.ip.clone());
    fleet.deploy("shop", &shop(1, ", '*.wild.test'").replace("shop.test", "shop.wild.test")).unwrap();
    let error = || text(&fleet.list(&["cert", "ls"]).unwrap()[0], "error").to_owned();
    world.enable(fleet, "d3Jvbmctc2VjcmV0", "1s");
    wait_until("the wrong secret is reported", LIMIT, || error().contains("DNS update failed")).unwrap();
    // This provider's error contains its URL.
    let variables = file(fleet, "dns.env", &format!("HTTPREQ_ENDPOINT=http://{ip}:1/hunter22-path?key=a%20b"));
    let dns = ["--acme-dns=httpreq", "--acme-dns-env-file", &variables, "--acme-dns-resolver", &ip];
    fleet.remuda(&[&["ingress", "enable"], &dns[..]].concat()).unwrap();
    wait_until("the closed port is reported", LIMIT, || error().contains("httpreq: ")).unwrap();
    assert!(!error().contains("hunter22") && !error().contains("key="), "{}", error());

    world.enable(fleet, TSIG_SECRET, "10m");
    let lego = waiting_lego(fleet, "server");
    check_confinement(lego);
    let warnings = || String::from_utf8(fleet.lab.remuda(&["cert", "ls"]).unwrap().stderr).unwrap();
    assert_eq!(warnings(), "");
    let other = "services:\n  web: {command: [sleep, '600'], expose: [80], deploy: {replicas: 0}, x-remuda: {http: [{host: other.test}]}}\n";
    fleet.deploy("other", other).unwrap();
    assert!(warnings().contains("other.test waits for that of *.wild.test"), "{}", warnings());
    fleet.remuda(&["rm", "--yes", "other"]).unwrap();
    fleet.remuda(&["ingress", "enable", "--acme-dns-wait=11m"]).unwrap();
    wait_until("lego ends with its order", LIMIT, || !process::is_alive(lego)).unwrap();
    let names_record = || {
        let warning = "the settings changed; delete the TXT record _acme-challenge.wild.test ";
        fleet.remuda(&["events", "-o", "json"]).unwrap().contains(warning)
    };
    wait_until("an event names the record", LIMIT, names_record).unwrap();
    let lego = waiting_lego(fleet, "server");
    fleet.lab.kill("server").unwrap();
    wait_until("lego ends with the server", LIMIT, || !process::is_alive(lego)).unwrap();

    // From now on, only the proxy can reach the authority.
    let rules = "add table inet t; add chain inet t c { type filter hook input priority 0; }; \
                 add rule inet t c iif != lo tcp dport 14000 drop";
    fleet.lab.output("client", &["nft", rules]).unwrap();
    let config = file(fleet, "proxy.conf", &format!("Listen {ip}\nPort 3128\nConnectPort 14000\nLogLevel Connect\n"));
    let _proxy = Outside::start(fleet, &["tinyproxy", "-d", "-c", &config], &[]);
    let proxy =
        [("HTTPS_PROXY", format!("http://{ip}:3128")), ("NO_PROXY", String::new()), ("no_proxy", String::new())];
    restart(fleet, &proxy);
    fleet.remuda(&["ingress", "enable", "--acme-dns-wait=1s", "--acme-dns-check=true"]).unwrap();
    expect(fleet, "h2", "https://shop.wild.test/", &["--cacert", &world.pebble.root], "name    shop-web-");
    assert_eq!(names(&fleet.list(&["cert", "ls"]).unwrap()), ["*.wild.test"]);

    let secrets = [TSIG_SECRET, EXTERNAL_ACCOUNT.1];
    assert!(!has_file_with(Path::new(&fleet.lab.state.server.as_ref().unwrap().data_dir), &secrets));
    for command in [&["ingress", "status"][..], &["events"], &["audit"]] {
        let shown = fleet.remuda(&[command, &["-o", "json"]].concat()).unwrap();
        assert!(secrets.iter().all(|secret| !shown.contains(secret)), "{shown}");
    }

    fleet.lab.kill("server").unwrap();
    // The proxy does not listen on this port, and the authority is exempt.
    fleet.lab.output("client", &["nft", "delete table inet t"]).unwrap();
    restart(fleet, &[("PATH", "/nonexistent".into()), ("HTTPS_PROXY", format!("http://{ip}:1")), ("NO_PROXY", ip)]);
    let error = fleet.remuda(&["ingress", "enable", "--acme-dns-wait=2s"]).unwrap_err().to_string();
    assert!(error.contains("release of lego"), "{error}");
    fleet.remuda(&["cert", "rm", "*.wild.test"]).unwrap();
    let is_reported = || fleet.remuda(&["cert", "ls", "-o", "json"]).unwrap().contains("release of lego");
    wait_until("the order reports that lego is missing", LIMIT, is_reported).unwrap();
}

#[test]
#[ignore = "needs --full"]
fn lego_ends_when_its_server_stops_leading() {
    let options = Options::new("acme-cut", 3).with_servers(3);
    let fleet = &Fleet::start(options).unwrap();
    let world = World::start(fleet, 86_400);
    fleet.deploy("shop", &shop(1, "")).unwrap();
    world.enable(fleet, TSIG_SECRET, "10m");
    let leader = fleet.lab.leader().unwrap();
    let lego = waiting_lego(fleet, &leader);
    fleet.lab.cut(&fleet.lab.server_host(&leader).unwrap().name).unwrap();
    wait_until("lego ends", LIMIT, || !process::is_alive(lego)).unwrap();
    assert!(process::is_alive(fleet.lab.pid(&leader).unwrap()));
}

/// Lets Traefik order a certificate with each of two resolvers, and returns its storage file.
fn order_with_traefik(fleet: &Fleet, world: &World, traefik: &Path) -> String {
    let storage = fleet.lab.dir().join("acme.json").display().to_string();
    let resolver = serde_json::json!({"acme": {
        "storage": storage, "caServer": world.pebble.directory, "email": "ops@example.test",
        "eab": {"kid": EXTERNAL_ACCOUNT.0, "hmacEncoded": EXTERNAL_ACCOUNT.1},
        "dnsChallenge": {"provider": "rfc2136", "resolvers": [world.dns_server], "propagation": {"disableChecks": true}},
    }});
    let routers = "http: {routers: {\
        a: {rule: 'Host(`shop.test`)', service: noop@internal, tls: {certResolver: one}}, \
        b: {rule: 'Host(`a.wild.test`)', service: noop@internal, tls: {certResolver: two, domains: [{main: www.test, sans: ['*.wild.test']}]}}}}";
    let config = serde_json::json!({
        "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
        "entryPoints": {"secure": {"address": "127.0.0.1:8443"}},
        "providers": {"file": {"filename": file(fleet, "routers.yml", routers)}},
        "certificatesResolvers": {"one": resolver, "two": resolver},
    });
    let config = format!("--configfile={}", file(fleet, "traefik.yml", &config.to_string()));
    let own = [
        ("LEGO_CA_CERTIFICATES", world.pebble.server_ca.as_str()),
        ("RFC2136_SEQUENCE_INTERVAL", "1"),
        ("NO_PROXY", "*"),
    ];
    let _traefik = Outside::start(
        fleet,
        &[traefik.to_str().unwrap(), &config],
        &[&world.variables(TSIG_SECRET)[..], &own].concat(),
    );
    let is_complete = || fleet.list(&["cert", "import", &storage, "--plan"]).is_ok_and(|rows| rows.len() == 3);
    wait_until("Traefik has both certificates", LIMIT, is_complete).unwrap();
    storage
}

#[test]
#[ignore = "needs --full"]
fn the_certificates_of_traefik_are_served_without_an_order_and_renewed_later() {
    let Some(traefik) = conda::PEERS.find("traefik") else { return remuda_lab::skip("traefik is not installed") };
    let diagnosis = Diagnosis(Fleet::up("acme-import", 2).unwrap());
    let fleet = &diagnosis.0;
    let world = World::start(fleet, 60);
    fleet.deploy("shop", &shop(1, ", a.wild.test, www.test")).unwrap();
    let storage = order_with_traefik(fleet, &world, &traefik);
    let log = || std::fs::read_to_string(fleet.lab.dir().join("pebble.log")).unwrap();
    let (orders, hosts) = (log().matches("Added order").count(), ["shop.test", "a.wild.test", "www.test"]);
    assert_eq!(names(&fleet.list(&["cert", "import", &storage]).unwrap()), ["*.wild.test", "shop.test", "www.test"]);
    world.enable(fleet, TSIG_SECRET, "1s");
    let serials = || hosts.iter().map(|host| world.serial(fleet, host)).collect::<Option<Vec<_>>>();
    let imported = wait_for("every name is served", LIMIT, || Ok(serials())).unwrap();
    assert_eq!((orders, log().matches("Added order").count(), &imported[1]), (2, 2, &imported[2]));

    let is_renewed = || serials().is_some_and(|now| now.iter().all(|serial| !imported.contains(serial)));
    wait_until("every name is renewed", 2 * LIMIT, is_renewed).unwrap();
    assert_eq!(names(&fleet.list(&["cert", "ls"]).unwrap()), ["*.wild.test", "shop.test", "www.test"]);
    assert!(fleet.list(&["cert", "import", &storage]).unwrap().iter().all(|row| row["action"] == "skip"));
}

//! Published ports: chosen numbers, private ports, single addresses and reserved ports.

use serde_json::Value;

use super::Fleet;
use crate::common::Said;

/// `remuda up` of a stack whose service `web` has the Compose `keys`.
fn up(fleet: &Fleet, stack: &str, keys: &str, flags: &[&str]) -> Said {
    let file = fleet.folder.file("compose.yaml", format!("services:\n  web: {{command: [web], {keys}}}\n"));
    fleet.remuda(&[&["up", "-f", &file, "-s", stack], flags].concat())
}

fn ports(fleet: &Fleet, stack: &str) -> String {
    fleet.done(&["stack", "services", stack, "--format", "{{.Ports}}"]).out.trim_end().to_owned()
}

#[test]
fn a_chosen_port_is_listed_and_stays_the_same() {
    let fleet = Fleet::new();
    assert_eq!(up(&fleet, "blog", "ports: ['30000:80']", &["-d"]).code, 0);
    let opened = "publishes 30001->80/tcp on all addresses of every host\n";
    assert_eq!(up(&fleet, "shop", "ports: ['80']", &["--plan"]).out, format!("web: created\n  {opened}"));
    let plan: Value =
        serde_json::from_str(&up(&fleet, "shop", "ports: ['80']", &["--plan", "-o", "json"]).out).unwrap();
    assert_eq!(plan[0]["opened_ports"][0]["published"], 30001);
    assert_eq!(up(&fleet, "shop", "ports: ['80']", &["-d"]).out, format!("web: created\nweb: {opened}"));
    fleet.done(&["down", "blog"]);
    assert_eq!(up(&fleet, "shop", "ports: ['80']", &["-d"]).out, "no changes\n");
    let exported = fleet.folder.file("exported.yaml", fleet.done(&["export", "shop"]).out);
    assert_eq!(fleet.done(&["up", "-d", "-f", &exported, "-s", "shop"]).out, "no changes\n");
    let second = up(&fleet, "shop", "ports: ['53/udp', '80']", &["-d"]).out;
    assert!(second.contains("30000->53/udp") && !second.contains("80/tcp"), "{second}");
    assert_eq!(ports(&fleet, "shop"), "*:30000->53/udp, *:30001->80/tcp");
}

#[test]
fn a_private_port_is_published_only_with_the_flag() {
    let fleet = Fleet::new();
    assert_eq!(up(&fleet, "shop", "expose: ['5432']", &["-d"]).out, "web: created\n");
    assert!(fleet.done(&["export", "shop"]).out.contains("expose:"));
    let kept = up(&fleet, "shop", "ports: ['5432']", &["-d"]);
    assert_eq!(kept.out, "no changes\n");
    assert!(
        kept.err.contains("keeps 5432/tcp private") && kept.err.contains("--publish-private-ports"),
        "{}",
        kept.err
    );
    let plan = up(&fleet, "shop", "ports: ['5432']", &["--plan", "--publish-private-ports"]);
    assert!(plan.code == 2 && plan.out.contains("  publishes 30000->5432/tcp"), "{}{}", plan.out, plan.err);
    assert_eq!(ports(&fleet, "shop"), "");
    assert_eq!(up(&fleet, "shop", "ports: ['5432']", &["-d", "--publish-private-ports"]).code, 0);
    assert_eq!(up(&fleet, "shop", "ports: ['5432']", &["-d"]).out, "no changes\n");
    assert_eq!(ports(&fleet, "shop"), "*:30000->5432/tcp");
}

#[test]
fn a_port_is_published_at_one_ipv4_address() {
    let fleet = Fleet::new();
    let both = up(&fleet, "shop", "ports: ['127.0.0.1:8080:80', '[::1]:8080:80']", &["-d"]);
    assert!(both.out.contains("web: publishes 8080->80/tcp on 127.0.0.1 only"), "{}{}", both.out, both.err);
    assert!(both.err.contains("does not publish 80/tcp at ::1"), "{}", both.err);
    assert_eq!(ports(&fleet, "shop"), "127.0.0.1:8080->80/tcp");
    for taken in ["ports: ['8080:80']", "ports: ['127.0.0.1:8080:81']"] {
        let said = up(&fleet, "blog", taken, &["-d"]);
        assert!(
            said.code == 1 && said.err.contains("already published by service `web` of stack `shop`"),
            "{}",
            said.err
        );
    }
    let widened = up(&fleet, "shop", "ports: ['8080:80']", &["--plan"]).out;
    assert!(widened.contains("publishes 8080->80/tcp on all addresses"), "{widened}");
    assert!(up(&fleet, "blog", "ports: ['192.0.2.9:81:80']", &["--plan"]).err.contains("no host has that address"));
}

#[test]
fn only_the_ports_that_remuda_uses_are_reserved() {
    let fleet = Fleet::new();
    let api_port = fleet.server.as_ref().expect("a running server").ready.listen.port();
    for port in [&format!("{api_port}:80"), "4789:80/udp", "8445:80/udp", "8444:80"] {
        let said = up(&fleet, "shop", &format!("ports: ['{port}']"), &["--plan"]);
        assert!(said.code == 1 && said.err.contains("is reserved for"), "{port}: {}", said.err);
    }
    let free = up(&fleet, "shop", "ports: ['8443:443', '4789:80', '8445:81', '22:22', '64738:82']", &["--plan"]);
    assert!(free.code == 2 && free.err.contains("an SSH server on that port will be unreachable"), "{}", free.err);
}

#[test]
fn config_warns_about_ports_that_a_deployment_may_reject() {
    let fleet = Fleet::new();
    let config = |ports: &str| {
        let file =
            fleet.folder.file("compose.yaml", format!("services:\n  web: {{command: [web], ports: [{ports}]}}\n"));
        fleet.done(&["config", "-f", &file, "-s", "shop"]).err
    };
    let warnings = config("'8443:1', '8444:2', '8445:3/udp', '4789:4/udp', '22:5', '64738:6'");
    for port in ["8443/tcp", "8444/tcp", "8445/udp", "4789/udp", "22/tcp", "64738/tcp"] {
        assert!(warnings.contains(&format!("warning: service web: {port} is ")), "{port}: {warnings}");
    }
    assert_eq!(config("'8080:1', '8443:2/udp', '192.0.2.1:8444:3'"), "");
}

#[test]
fn a_plan_names_the_routes_that_it_adds_and_removes() {
    let fleet = Fleet::new();
    fleet.done(&["ingress", "enable", "--detach"]);
    let keys = |hosts: &str| format!("expose: [80], x-remuda: {{http: [{hosts}]}}");
    assert_eq!(up(&fleet, "shop", &keys("kept.test, old.test"), &["-d"]).code, 0);
    let plan = up(&fleet, "shop", &keys("kept.test, {host: new.test, tls: false}"), &["--plan"]).out;
    let routes: Vec<&str> = plan.lines().filter(|line| line.contains(" route ")).collect();
    assert_eq!(
        routes,
        ["  adds route Host(`new.test`) (http:80)", "  removes route Host(`old.test`) (http:80 https:443)"]
    );
}

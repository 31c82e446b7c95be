//! What an operator sees of packets: `remuda trace`, `flows`, `drops` and `top` against real traffic.

use std::io::{BufRead, BufReader};
use std::ops::Deref;
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};

use remuda_lab::Xdp;
use remuda_tests::shared::Shared;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};
use serde_json::Value;

const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:7000', '8080:7000/udp']
    deploy: {placement: {constraints: ['node.hostname == h2']}}
  client:
    command: [sleep, '86400']
    deploy: {placement: {constraints: ['node.hostname == h1']}}
";

/// A client on h1 and a service on h2, with a server in it.
fn shop() -> (Shared, Mirror) {
    // Its tests expect no flows, so they cannot use a fleet that has carried traffic.
    shop_in(Shared::of("traces", |name| Fleet::up(name, 2)).unwrap())
}

fn xdp_fleet() -> Shared {
    Shared::of("traces with XDP", |name| Fleet::with_xdp(name, 2, Xdp::Generic)).unwrap()
}

fn shop_in<F: Deref<Target = Fleet>>(fleet: F) -> (F, Mirror) {
    fleet.deploy("shop", STACK).unwrap();
    let netns = fleet.netns("shop-web-1").unwrap();
    let mirror = Mirror::start(&netns, "web", "[::]:7000".parse().unwrap()).unwrap();
    (fleet, mirror)
}

fn trace(fleet: &Fleet, args: &[&str]) -> (Option<i32>, Value, String) {
    let Output { status, stdout, stderr } =
        fleet.lab.remuda(&[&["trace", "-o", "json"], args].concat()).expect("remuda starts");
    let said = String::from_utf8_lossy(&stderr).into_owned();
    (status.code(), serde_json::from_slice(&stdout).unwrap_or_default(), said)
}

fn hops(trace: &Value) -> Vec<(&str, &str, &str)> {
    let hops = trace["hops"].as_array().map(Vec::as_slice).unwrap_or_default();
    hops.iter().map(|hop| (text(hop, "host"), text(hop, "program"), text(hop, "verdict"))).collect()
}

fn assert_agree(trace: &Value) {
    let differ: Vec<&Value> =
        trace["hops"].as_array().unwrap().iter().filter(|hop| !hop["differs"].is_null()).collect();
    assert!(differ.is_empty(), "explained and done differ: {differ:#?}");
}

#[test]
fn a_trace_follows_a_packet_from_container_to_container_across_hosts_and_from_outside() {
    let (fleet, _mirror) = shop();
    let vip = vip(&fleet);
    let (code, traced, said) = trace(&fleet, &["--from", "shop-client-1", "--to", &format!("{vip}:7000")]);
    assert_eq!(code, Some(0), "{said}");
    let expected =
        [("h1", "connect4", "translated"), ("h1", "endpoint", "pushed"), ("h2", "uplink_ingress", "delivered")];
    assert_eq!(hops(&traced), expected, "{traced:#}");
    assert_agree(&traced);
    let steps = traced["hops"][0]["steps"].as_array().unwrap();
    assert!(steps.iter().any(|step| text(step, "says").contains("shop/web")), "the service is named: {steps:#?}");
    assert!(steps.iter().any(|step| step["map"] == "FRONTENDS4"), "the entry is named: {steps:#?}");

    show(&fleet, &["trace", "--from", "shop-client-1", "--to", &format!("{vip}:7000")]);
    // A name is looked up first, as its container would.
    let (code, named, said) = trace(&fleet, &["--from", "shop/client", "--to", "web.shop:7000"]);
    assert!(code == Some(0) && said.contains("web.shop resolves to 10.42."), "{said}");
    assert_eq!(hops(&named).last(), Some(&("h2", "uplink_ingress", "delivered")), "{named:#}");

    // From outside, for a published port, by a host without a backend.
    let (code, outside, said) = trace(&fleet, &["--from", "outside", "--at", "h1", "--to", ":8080"]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(hops(&outside), [("h1", "uplink_ingress", "pushed"), ("h2", "uplink_ingress", "delivered")]);
    assert_agree(&outside);

    show(&fleet, &["trace", "--from", "outside", "--at", "h1", "--to", ":8080"]);
    // Nothing of a trial is remembered.
    assert!(fleet.list(&["flows"]).unwrap().is_empty());

    let file = fleet.lab.dir().join("way.pcap");
    let path = file.display().to_string();
    fleet.remuda(&["trace", "--from", "shop-client-1", "--to", &format!("{vip}:7000"), "--pcap", &path]).unwrap();
    let bytes = std::fs::read(&file).unwrap();
    assert_eq!(bytes[..4], 0xa1b2_c3d4u32.to_ne_bytes());
    assert!(bytes.len() > 24 + 3 * (16 + 54), "made, pushed, popped: {} bytes", bytes.len());
}

#[test]
fn a_trace_over_ipv6_follows_its_packet_as_one_over_ipv4_does() {
    const EXTERNAL: &str = "2001:db8:ffff::10";
    let (fleet, _mirror) = shop_in(Box::new(Fleet::with_ipv6("see-six", 2, "fd52:454d:5544::/96").unwrap()));
    let (code, traced, said) = trace(&fleet, &["-6", "--from", "shop/client", "--to", "vip.web.shop:7000"]);
    assert!(code == Some(0) && said.contains("vip.web.shop resolves to fd52:454d:5544::"), "{said}");
    let expected =
        [("h1", "connect6", "translated"), ("h1", "endpoint", "pushed"), ("h2", "uplink_ingress", "delivered")];
    assert_eq!(hops(&traced), expected, "{traced:#}");
    assert_agree(&traced);
    assert!(text(&traced["hops"][2], "says").ends_with("(shop-web-1)"), "{traced:#}");
    show(&fleet, &["trace", "-6", "--from", "shop/client", "--to", "vip.web.shop:7000"]);
    let (code, pinged, said) = trace(&fleet, &["-6", "--from", "shop/client", "--to", "web.shop", "--proto", "icmp"]);
    assert_eq!((code, hops(&pinged).last()), (Some(0), Some(&("h2", "uplink_ingress", "delivered"))), "{said}");
    assert_agree(&pinged);

    // From outside: to an address that is served by every host, and to one that exists inside only.
    fleet.remuda(&["address", "add", EXTERNAL]).unwrap();
    let to = format!("[{EXTERNAL}]:8080");
    let outside = remuda_lab::wait_for("h1 serves it", std::time::Duration::from_secs(20), || {
        let (_, traced, _) = trace(&fleet, &["--from", "outside", "--at", "h1", "--to", &to]);
        Ok((hops(&traced).len() == 2).then_some(traced))
    });
    let outside = outside.unwrap();
    assert_eq!(hops(&outside), [("h1", "uplink_ingress", "pushed"), ("h2", "uplink_ingress", "delivered")]);
    assert_agree(&outside);
    show(&fleet, &["trace", "--from", "outside", "--at", "h1", "--to", &to]);
    let (code, dropped, _) = trace(&fleet, &["--from", "outside", "--at", "h1", "--to", "[fd52:454d:5544::a2a:5]:80"]);
    assert_eq!((code, text(&dropped, "reason")), (Some(1), "outside_to_overlay"));
    assert!(fleet.list(&["flows"]).unwrap().is_empty(), "nothing of a trial is remembered");
}

#[test]
fn where_xdp_is_on_the_uplink_a_trace_from_outside_begins_with_what_it_does() {
    let (fleet, _mirror) = shop_in(xdp_fleet());
    let from_outside = |at: &str| trace(&fleet, &["--from", "outside", "--at", at, "--to", ":8080"]).1;
    // Its backend is on h2: from h1 the packet leaves before tc sees it, if the way there is known.
    let pushed = remuda_lab::wait_for("h1 knows the way to h2", std::time::Duration::from_secs(20), || {
        let traced = from_outside("h1");
        Ok((hops(&traced).first() == Some(&("h1", "uplink_xdp", "pushed"))).then_some(traced))
    });
    let pushed = pushed.unwrap();
    assert_eq!(hops(&pushed), [("h1", "uplink_xdp", "pushed"), ("h2", "uplink_ingress", "delivered")], "{pushed:#}");
    assert_agree(&pushed);
    show(&fleet, &["trace", "--from", "outside", "--at", "h1", "--to", ":8080"]);
    let local = from_outside("h2");
    assert_eq!(hops(&local), [("h2", "uplink_xdp", "passed"), ("h2", "uplink_ingress", "delivered")], "{local:#}");
    assert_agree(&local);
    show(&fleet, &["trace", "--from", "outside", "--at", "h2", "--to", ":8080"]);
}

/// What people see, for who runs this with --nocapture.
fn show(fleet: &Fleet, args: &[&str]) {
    println!("$ remuda {}\n{}", args.join(" "), fleet.remuda(args).unwrap());
}

fn vip(fleet: &Fleet) -> String {
    let services = fleet.list(&["services"]).unwrap();
    services.iter().find(|s| s["name"] == "web").map(|s| text(s, "vip").to_owned()).unwrap()
}

#[test]
fn what_does_not_exist_is_refused_with_what_is_like_it() {
    let (fleet, _mirror) = shop();
    let (code, _, said) = trace(&fleet, &["--from", "shop-clint-1", "--to", "10.43.0.1:80"]);
    assert!(code == Some(1) && said.contains("shop-client-1"), "{said}");
    let (code, _, said) = trace(&fleet, &["--from", "shop-client-1", "--to", "wbe.shop:80"]);
    assert!(code == Some(1) && said.contains("web.shop"), "{said}");
    let (code, dropped, _) = trace(&fleet, &["--from", "shop-client-1", "--to", "10.42.255.9:80", "--proto", "udp"]);
    assert_eq!((code, text(&dropped, "verdict"), text(&dropped, "reason")), (Some(1), "dropped", "no_route"));
    let says = text(dropped["hops"].as_array().unwrap().last().unwrap(), "says").to_owned();
    assert!(says.contains("No container has 10.42.255.9; nearby addresses: ") && says.contains("shop-"), "{says}");
}

#[test]
fn flows_drops_and_top_tell_what_real_traffic_did() {
    let (mut fleet, _mirror) = shop_in(Box::new(Fleet::up("see-real", 2).unwrap()));
    let client = fleet.lab.netns("client").unwrap();
    let host = fleet.lab.state.hosts[0].underlay_ip.clone();
    let to = format!("{host}:8080");
    for _ in 0..5 {
        ask_udp(&client, &to).unwrap();
    }
    ask_tcp(&client, &to).unwrap();

    let flows = fleet.list(&["flows", "--service", "shop/web"]).unwrap();
    assert!(flows.len() >= 2, "{flows:#?}");
    for flow in &flows {
        assert_eq!((text(flow, "host"), text(flow, "ingress")), ("h2", "h1"), "{flow:#}");
        assert_eq!((text(flow, "container"), text(flow, "dialled")), ("shop-web-1", to.as_str()));
        assert!(text(flow, "client").starts_with(&fleet.lab.state.client.ip), "{flow:#}");
    }
    assert!(fleet.list(&["flows", "--service", "shop/client"]).unwrap().is_empty());
    assert!(fleet.list(&["flows", "--host", "h1"]).unwrap().is_empty(), "the ingress keeps none");

    // Followed: what is there, and what begins.
    let follow = ["flows", "--follow", "-o", "json", "--service", "shop/web"];
    let mut command = fleet.lab.command(&follow).unwrap();
    let mut following = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    let mut next = || -> Value { serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap() };
    for _ in 0..flows.len() {
        assert_eq!(next()["event"], "is");
    }
    ask_udp(&client, &to).unwrap();
    let began = next();
    assert_eq!((text(&began, "event"), text(&began, "container")), ("began", "shop-web-1"), "{began:#}");
    following.kill().unwrap();
    following.wait().unwrap();

    // A container that lies about its address.
    let netns = fleet.netns("shop-client-1").unwrap();
    let lie =
        ["--net=".to_owned() + &netns, "ping".into(), "-c1".into(), "-W1".into(), "-I".into(), "10.42.200.1".into()];
    let web =
        fleet.containers().unwrap().iter().find(|c| c["service"] == "web").map(|c| text(c, "ip").to_owned()).unwrap();
    let script = "ip addr add 10.42.200.1/32 dev lo && exec \"$@\"";
    std::process::Command::new("nsenter")
        .arg(&lie[0])
        .args(["sh", "-c", script, "lie"])
        .args(&lie[1..])
        .arg(&web)
        .output()
        .unwrap();
    let drops = fleet.list(&["drops", "--host", "h1"]).unwrap();
    let spoofed = drops.iter().find(|drop| drop["reason"] == "spoofed_source");
    let spoofed = spoofed.unwrap_or_else(|| panic!("no spoofed packet was counted: {drops:#?}"));
    assert!(spoofed["count"].as_u64().unwrap() >= 1 && !text(spoofed, "meaning").is_empty());
    let sample = &spoofed["samples"][0];
    assert_eq!((text(sample, "from"), text(sample, "host")), ("shop-client-1", "h1"), "{sample:#}");
    assert!(text(sample, "packet").starts_with("10.42.200.1 -> "), "{sample:#}");

    for args in [&["flows"][..], &["flows", "-o", "wide"], &["drops"], &["drops", "-o", "wide"]] {
        show(&fleet, args);
    }
    let is_over = AtomicBool::new(false);
    let rates = std::thread::scope(|scope| {
        let busy = scope.spawn(|| {
            let mut asked = 0;
            while !is_over.load(Ordering::Relaxed) {
                asked += usize::from(ask_udp(&client, &to).is_ok());
            }
            asked
        });
        show(&fleet, &["top", "--once"]);
        let rates = fleet.list(&["top", "--once"]);
        is_over.store(true, Ordering::Relaxed);
        assert!(busy.join().unwrap() > 0);
        rates.unwrap()
    });
    let web = rates.iter().find(|rate| text(rate, "host") == "h1" && text(rate, "service") == "shop/web").unwrap();
    assert!(web["packets_per_second"].as_f64().unwrap() > 0.0, "its packets come in at h1: {rates:#?}");
    let hosts: Vec<&str> = rates.iter().filter(|r| text(r, "service").is_empty()).map(|r| text(r, "host")).collect();
    assert_eq!(hosts, ["h1", "h2"], "{rates:#?}");

    // The same from the host itself, for when the server is away.
    fleet.lab.stop("server").unwrap();
    let data_dir = fleet.lab.state.hosts[1].data_dir.display().to_string();
    let local = fleet.list(&["flows", "--local", "--data-dir", &data_dir]).unwrap();
    assert!(local.len() > flows.len(), "{local:#?}");
}

#[test]
fn a_trace_to_a_port_that_remembers_its_clients_says_so_and_leaves_nobody_remembered() {
    let fleet = xdp_fleet();
    fleet.deploy("shop", &STACK.replacen("    ports:", "    x-remuda: {balance: source}\n    ports:", 1)).unwrap();
    // XDP at h1; tc at h2, where the container is.
    for at in ["h1", "h1", "h2", "h2"] {
        let traced = remuda_lab::wait_for("the host has the port", std::time::Duration::from_secs(20), || {
            let traced = trace(&fleet, &["--from", "outside", "--at", at, "--to", ":8080"]).1;
            Ok(hops(&traced).last().is_some_and(|hop| hop.2 == "delivered").then_some(traced))
        });
        let traced = traced.unwrap();
        assert_agree(&traced);
        let said = traced.to_string();
        assert!(
            said.contains("the client has no affinity entry") && said.contains("records the client's affinity to"),
            "{traced:#}"
        );
    }
    show(&fleet, &["trace", "--from", "outside", "--at", "h1", "--to", ":8080"]);
}

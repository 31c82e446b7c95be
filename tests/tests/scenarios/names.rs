//! E13 and issue point 9: names as containers see them.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use remuda_abi::addr::METRICS_PORT;
use remuda_lab::netns;
use remuda_tests::lasting::Echo;
use remuda_tests::lookup::look_up;
use remuda_tests::probe::Names;
use remuda_tests::shared::Shared;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {replicas: 3}
  client:
    command: [sleep, '86400']
";
const SERVER: &str = "@169.254.169.250";

/// `dig` inside a container, short form.
fn dig(namespace: &str, args: &[&str]) -> Vec<String> {
    let out = netns::output(namespace, &[&["dig", "+time=2", "+tries=2", SERVER], args].concat()).unwrap();
    out.lines().map(str::to_owned).filter(|line| !line.is_empty()).collect()
}

fn addresses(fleet: &Fleet, service: &str) -> Vec<String> {
    let mut found: Vec<String> = fleet
        .containers()
        .unwrap()
        .iter()
        .filter(|c| c["service"] == service)
        .map(|c| text(c, "ip").to_owned())
        .collect();
    found.sort();
    found
}

#[test]
fn e13_a_service_answers_its_shuffled_addresses_each_first_equally_often() {
    let fleet = Shared::up(3).unwrap();
    fleet.deploy("hms", STACK).unwrap();
    let client = fleet.netns("hms-client-1").unwrap();
    let wanted = addresses(&fleet, "web");
    let questions = fleet.file("questions", &"web A\nWEB.HMS A\n".repeat(500)).unwrap();
    let lines = dig(&client, &["+noall", "+answer", "-f", &questions.display().to_string()]);
    let mut first: BTreeMap<String, usize> = BTreeMap::new();
    for answer in lines.chunks(3) {
        let mut ips: Vec<String> = answer.iter().map(|l| l.split_whitespace().last().unwrap().to_owned()).collect();
        *first.entry(ips[0].clone()).or_default() += 1;
        assert!(answer.iter().all(|l| l.split_whitespace().nth(1).is_some_and(|ttl| ttl == "1")), "TTL: {answer:?}");
        ips.sort();
        assert_eq!(ips, wanted);
    }
    assert_eq!(first.values().sum::<usize>(), 1000);
    assert!(first.values().all(|count| (280..=390).contains(count)), "not shuffled evenly: {first:?}");
}

#[test]
fn every_spelling_of_a_name_answers_and_other_types_are_nodata() {
    let fleet = Shared::up(2).unwrap();
    fleet.deploy("hms", STACK).unwrap();
    let client = fleet.netns("hms-client-1").unwrap();
    let web = addresses(&fleet, "web");
    for name in ["web", "web.hms", "web.hms.default.remuda.internal", "tasks.web", "tasks.web.hms"] {
        let mut found = dig(&client, &["+short", name]);
        found.sort();
        assert_eq!(found, web, "{name}");
    }
    assert_eq!(dig(&client, &["+short", "hms-web-2"]).len(), 1);
    let vip = dig(&client, &["+short", "vip.web.hms"]);
    let services = fleet.list(&["services"]).unwrap();
    let listed = services.iter().find(|s| s["name"] == "web").map(|s| text(s, "vip").to_owned());
    assert_eq!(vip.first().cloned(), listed);
    for kind in ["AAAA", "MX", "TXT"] {
        let whole = dig(&client, &["+noall", "+comments", "+authority", kind, "web"]).join("\n");
        assert!(whole.contains("NOERROR") && whole.contains("SOA"), "{kind} of web: {whole}");
    }
    let unknown = dig(&client, &["+noall", "+comments", "missing.web.hms"]).join("\n");
    assert!(unknown.contains("NXDOMAIN"), "{unknown}");
    assert_eq!(dig(&client, &["+short", "+tcp", "web"]).len(), 3, "over TCP");
}

const OTHER_NAMES: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {replicas: 2}
    labels: {io.rancher.sidekicks: api}
    ports: [{target: 8443, name: secure, app_protocol: https, x-remuda: {publish: false}}]
  api:
    command: [sleep, '86400']
    expose: [9000]
  printers: {image: rancher/external-service, x-remuda: {external_ips: [198.51.100.8, 198.51.100.9]}}
  print: {image: rancher/external-service, x-remuda: {hostname: printers.hms.default.remuda.internal}}
  all: {image: rancher/dns-service, links: [web, api]}
  client:
    command: [sleep, '86400']
    links: ['web:www']
    external_links: ['other/db:sql']
";

#[test]
fn e22_links_aliases_sidekicks_and_ports_are_names_too() {
    let fleet = Shared::up(2).unwrap();
    fleet.deploy("hms", OTHER_NAMES).unwrap();
    let (client, api) = (fleet.netns("hms-client-1").unwrap(), fleet.netns("hms-api-1").unwrap());
    let (web, only_api) = (addresses(&fleet, "web"), addresses(&fleet, "api"));
    let mut all = [web.clone(), only_api.clone()].concat();
    all.sort();
    let asked = |from: &str, args: &[&str]| {
        let mut found = dig(from, &[&["+short"], args].concat());
        found.sort();
        found
    };
    assert_eq!(asked(&client, &["www"]), web);
    // Where this machine searches for bare names, its resolvers may take their time.
    assert_eq!(asked(&api, &["+time=30", "www"]), [""; 0], "the client's alone");
    assert_eq!(asked(&client, &["all"]), all);
    assert_eq!(asked(&api, &["printers"]), ["198.51.100.8", "198.51.100.9"]);
    assert_eq!(asked(&api, &["print"]), ["198.51.100.8", "198.51.100.9", "printers.hms.default.remuda.internal."]);
    assert_eq!(asked(&api, &["api.web.hms"]), only_api, "a sidekick");
    let srv = ["hms-web-1", "hms-web-2"].map(|name| format!("0 1 8443 {name}.hms.default.remuda.internal."));
    assert_eq!(asked(&client, &["SRV", "_secure._tcp.web"]), srv);
    // One beside each of `web`.
    let srv = ["hms-api-1", "hms-api-2"].map(|name| format!("0 1 9000 {name}.hms.default.remuda.internal."));
    assert_eq!(asked(&client, &["SRV", "_9000._tcp.api"]), srv);
    let https = asked(&client, &["TYPE65", "web"]);
    assert_eq!(https.len(), 1, "{https:?}");

    assert_eq!(asked(&client, &["sql"]), [""; 0], "nobody is there yet");
    fleet.deploy("other", "services: {db: {command: [sleep, '86400']}}\n").unwrap();
    assert_eq!(asked(&client, &["sql"]), addresses(&fleet, "db"));
}

const ONE_AT_A_TIME: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {replicas: 2}
    x-remuda: {dns: {limit: 1}}
  api:
    command: [sleep, '86400']
";

/// A metric of h1's agent, by its name and labels.
fn metric(fleet: &Fleet, name: &str) -> f64 {
    let url = format!("http://127.0.0.1:{METRICS_PORT}/metrics");
    let text = fleet.lab.output("h1", &["curl", "-sS", "--max-time", "5", &url]).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name} in {text}")).trim().parse().unwrap()
}

#[test]
fn a_look_up_says_who_answers_why_each_member_is_in_or_out_and_how_fresh_names_are() {
    let fleet = Fleet::up("trace", 1).unwrap();
    fleet.deploy("hms", ONE_AT_A_TIME).unwrap();
    let traced = |name: &str| {
        let told = fleet.remuda(&["dns", name, "--from", "hms-api-1", "--trace", "-o", "json"]).unwrap();
        serde_json::from_str::<Value>(&told).unwrap()["trace"].clone()
    };
    let api = traced("api");
    assert_eq!((text(&api, "way"), api["members"][0]["is_answered"].as_bool()), ("kernel", Some(true)), "{api}");
    let web = traced("web");
    assert_eq!(text(&web, "way"), "full", "the kernel knows no limit: {web}");
    let mut why: Vec<&str> = web["members"].as_array().unwrap().iter().map(|member| text(member, "why")).collect();
    why.sort_unstable();
    assert_eq!(why, ["", "responses are limited to 1, and it was not selected"]);
    let shown = fleet.remuda(&["dns", "web", "--from", "hms-api-1", "--trace"]).unwrap();
    assert!(shown.contains("answered by the DNS server of h1, generation") && shown.contains("hms-web-2"), "{shown}");
    let slip = fleet.lab.remuda(&["dns", "web", "--from", "hms-apo-1"]).unwrap();
    assert!(String::from_utf8_lossy(&slip.stderr).contains("did you mean `hms-api-1`"), "{slip:?}");

    assert!(metric(&fleet, "remuda_names_delay_seconds_count") > 0.0);
    assert_eq!(metric(&fleet, "remuda_fleet_age_seconds"), 0.0);
    popular_names_are_told_whoever_answers_them(&fleet);
}

/// The kernel answers `api`, the name server `web`.
fn popular_names_are_told_whoever_answers_them(fleet: &Fleet) {
    const PER_SECOND: u32 = 50;
    let api = fleet.netns("hms-api-1").unwrap();
    let asking = ["api", "web"].map(|name| Names::start("for the top", &api, name, PER_SECOND).unwrap());
    let top = fleet.list(&["dns", "--top", "--host", "h1"]).unwrap();
    asking.into_iter().for_each(|names| names.stop().tally().assert_clean());
    for name in ["api", "web"] {
        let row = top.iter().find(|row| row["name"] == name).unwrap_or_else(|| panic!("no {name} in {top:?}"));
        assert_eq!((text(row, "type"), text(row, "mostly"), row["askers"].as_u64()), ("A", "hms-api-1", Some(1)));
        let counted = row["per_second"].as_f64().unwrap();
        assert!(counted > 0.0 && counted < 1.5 * f64::from(PER_SECOND), "every question counts once: {row}");
    }
}

const BEHIND_VIP: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {endpoint_mode: vip}
  client:
    command: [sleep, '86400']
";
const PORT: u16 = 7000;

/// Looks the name up and connects to what it hears, again and again until the name is gone: how often.
fn visits_until_gone(name: &str) -> Result<usize, String> {
    for count in 0.. {
        let reply = look_up(name).map_err(|error| format!("{name}: {error}"))?;
        let Some(ip) = reply.addresses.first() else { return Ok(count) };
        let to = SocketAddr::from((*ip, PORT));
        TcpStream::connect_timeout(&to, Duration::from_secs(3)).map_err(|error| format!("visit {count}: {error}"))?;
    }
    Ok(0)
}

#[test]
fn the_name_of_a_removed_service_goes_before_its_vip_refuses_anybody() {
    let fleet = Shared::up(2).unwrap();
    fleet.deploy("app", BEHIND_VIP).unwrap();
    let _web = Echo::start(&fleet.netns("app-web-1").unwrap(), "web", ([0, 0, 0, 0], PORT).into()).unwrap();
    let client = fleet.netns("app-client-1").unwrap();
    let visits = std::thread::scope(|scope| {
        let visits = scope.spawn(|| netns::inside(&client, || visits_until_gone("web")));
        fleet.remuda(&["service", "rm", "app_web"]).unwrap();
        visits.join().unwrap()
    });
    assert!(visits.unwrap().unwrap() > 0, "nobody came while it left");
}

//! Other specs for running services (SCENARIOS.md E3, E28 to E30), while they are used.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use remuda_tests::crowd::{Crowd, STACK};
use remuda_tests::figure;
use remuda_tests::probe::{Connects, Names, Tally};
use serde_json::Value;

use super::{BACKEND, LIMIT};

/// New connections a second on each way.
const PER_SECOND: u32 = 100;
const LOOKS_PER_SECOND: u32 = 100;
const WEB: &str = "app/web";
const REPLICAS: usize = 6;

/// Another program of the same kind; it is in service when it answers.
fn version(n: u32) -> String {
    format!(
        "    environment: {{VERSION: '{n}'}}
    x-remuda: {{health_check: {{port: 7000, interval: 200, healthy_threshold: 1}}}}"
    )
}

fn names(crowd: &Crowd) -> Vec<String> {
    crowd.members().unwrap().into_iter().map(|member| member.name).collect()
}

/// A replacement keeps its name, so only the address tells it from its predecessor.
fn identities(crowd: &Crowd) -> Vec<String> {
    crowd.members().unwrap().into_iter().map(|member| format!("{} {}", member.name, member.ip)).collect()
}

fn state(crowd: &Crowd) -> String {
    let services = crowd.fleet.list(&["services", STACK]).unwrap();
    let web = services.iter().find(|service| service["name"] == "web").unwrap();
    web["state"].as_str().unwrap().to_owned()
}

/// New connections on both ways.
fn requests(crowd: &Crowd) -> [Connects; 2] {
    let (inside, outside) = (crowd.client("h1").unwrap(), crowd.outside().unwrap());
    let ways = [
        ("through the VIP", inside, crowd.vip().to_string()),
        ("through a published port", outside, crowd.published("h2").unwrap().to_string()),
    ];
    ways.map(|(way, from, to)| Connects::start(way, &from, &to, PER_SECOND).unwrap())
}

/// Connects on both ways until `change` is done; no connection may fail. How many containers were in service at least: as
/// many as each answer named to who asked for the service meanwhile.
fn meanwhile(crowd: &Crowd, what: &str, change: impl FnOnce()) -> usize {
    let names = Names::start("meanwhile", &crowd.client("h3").unwrap(), "web", LOOKS_PER_SECOND).unwrap();
    let (connects, begin) = (requests(crowd), Instant::now());
    change();
    figure::seconds(&format!("{what} at 200 requests/s"), begin.elapsed());
    let tallies = connects.map(Connects::stop);
    let failed = tallies.iter().map(|tally| tally.failures.len()).sum();
    figure::count(&format!("{what} at 200 requests/s: failed requests"), failed);
    let names = names.stop();
    figure::count(&format!("{what}: minimum replicas in service"), names.fewest());
    tallies.iter().for_each(Tally::assert_clean);
    names.tally().assert_clean();
    names.fewest()
}

#[test]
fn e28_e29_e30_a_service_gets_another_spec_and_its_old_one_back_and_no_request_fails() {
    let crowd = super::crowd_with("f-update", 3, REPLICAS, &version(1));
    // Names do not identify containers here: a replacement keeps the name.
    let pids = || -> Vec<u32> {
        let all = crowd.pids().unwrap();
        names(&crowd).iter().map(|name| all[name]).collect()
    };
    let (first, first_names) = (pids(), names(&crowd));
    let change = || crowd.change(REPLICAS, BACKEND, &version(2)).unwrap();
    let fewest = meanwhile(&crowd, "update of 6 replicas", change);
    assert!(fewest >= REPLICAS - 1, "an answer named {fewest} of {REPLICAS}");
    let second = pids();
    assert_eq!((second.len(), second.iter().any(|pid| first.contains(pid))), (6, false));
    assert_eq!(names(&crowd), first_names);

    let history = crowd.fleet.list(&["rollout", "history", WEB]).unwrap();
    let numbers: Vec<&Value> = history.iter().map(|revision| &revision["revision"]).collect();
    assert_eq!(numbers, [2, 1]);
    meanwhile(&crowd, "undone", || drop(crowd.fleet.remuda(&["rollout", "undo", WEB, "--to", "1"]).unwrap()));
    let environment = &crowd.fleet.list(&["rollout", "history", WEB]).unwrap()[0]["spec"]["environment"];
    assert_eq!(environment["VERSION"], "1");

    upgrade(&crowd);
    fail(&crowd);
    super::end(crowd);
}

/// As Rancher does it: the old containers stay until somebody says what becomes of them.
fn upgrade(crowd: &Crowd) {
    let before = identities(crowd);
    let up = |words: &[&str], version_: u32| {
        let path = crowd.fleet.file("upgrade.yml", &crowd.file(6, BACKEND, &version(version_))).unwrap();
        crowd.fleet.remuda(&[&["up", "-s", STACK, "-f", &path.display().to_string()], words].concat())
    };
    meanwhile(crowd, "upgrade that is taken back", || {
        up(&["-u"], 3).unwrap();
        assert_eq!(state(crowd), "upgraded");
        let refused = up(&["-u"], 4).unwrap_err().to_string();
        assert!(refused.contains("up -c") && refused.contains("up -r"), "{refused}");
        up(&["-r"], 3).unwrap();
    });
    assert_eq!((identities(crowd), state(crowd)), (before, "active".into()));
    up(&["-u"], 5).unwrap();
    up(&["-c"], 5).unwrap();
    let refused = up(&["-r"], 5).unwrap_err().to_string();
    assert!(refused.contains("has no unconfirmed upgrade to roll back"), "{refused}");
    let all = crowd.fleet.containers().unwrap().into_iter().filter(|container| container["service"] == "web");
    assert_eq!((all.count(), state(crowd)), (6, "active".into()));
}

/// A program that ends at once replaces one container, and the change is taken back by the fleet.
fn fail(crowd: &Crowd) {
    let before = identities(crowd);
    let bad = "    x-remuda: {upgrade_strategy: {batch_size: 1}}";
    let text = crowd.file(6, "/bin/sh', '-c', 'echo no configuration; exit 3", bad);
    let asked = "      replicas: 6\n";
    assert!(text.contains(asked), "{text}");
    let text = text.replace(asked, &format!("{asked}      update_config: {{failure_action: rollback}}\n"));
    let path = crowd.fleet.file("bad.yml", &text).unwrap();
    let told = crowd.fleet.remuda(&["up", "-s", STACK, "-f", &path.display().to_string()]).unwrap_err().to_string();
    assert!(told.contains("rolled back") && told.contains("no configuration"), "{told}");
    let after = identities(crowd);
    assert_eq!((after.len(), after.iter().filter(|name| before.contains(name)).count() >= 5), (6, true));
}

/// A Compose file of this crowd, on disk.
fn written(crowd: &Crowd, backend: &str, service: &str) -> PathBuf {
    crowd.fleet.file("counted.yml", &crowd.file(2, backend, service)).unwrap()
}

/// What `remuda up` says of requests to `web`, and what clients say who sent some while it went on, and none before or after:
/// how many there were, and how many failed.
fn noticed(crowd: &Crowd, path: &Path) -> ((u64, u64), (u64, u64)) {
    let is_updating = || Ok((state(crowd) == "updating").then_some(()));
    let (told, sent) = std::thread::scope(|scope| {
        let up = scope.spawn(|| crowd.fleet.list(&["up", "-s", STACK, "-f", &path.display().to_string()]).unwrap());
        remuda_lab::wait_for("the service is updating", LIMIT, is_updating).unwrap();
        let requests = requests(crowd);
        super::pass(Duration::from_secs(2));
        let sent = requests.map(Connects::stop);
        assert!(!up.is_finished(), "the change was over before the requests were: nothing is said of the others");
        (up.join().unwrap(), sent)
    });
    let told: BTreeMap<&str, &Value> = told.iter().map(|row| (row["service"].as_str().unwrap(), row)).collect();
    println!("{}; {}; told {}", sent[0], sent[1], told["web"]["requests"]);
    let number = |name: &str| told["web"]["requests"][name].as_u64().unwrap();
    let sum = |count: fn(&Tally) -> usize| sent.iter().map(count).sum::<usize>() as u64;
    ((number("begun"), number("failed")), (sum(|tally| tally.tries), sum(|tally| tally.failures.len())))
}

#[test]
fn up_says_how_many_requests_there_were_and_how_many_failed() {
    let crowd = super::crowd_with("f-noticed", 3, 2, &version(1));
    let (told, sent) = noticed(&crowd, &written(&crowd, BACKEND, &version(2)));
    assert_eq!((told, sent.1), (sent, 0));
    // A program that does not listen, and no health check that would find out.
    // The analysis would not let it pass, and the delay makes the update outlast the requests.
    let unchecked = "      update_config: {delay: 5s}\n    x-remuda: {rollout_analysis: false}";
    let (told, sent) = noticed(&crowd, &written(&crowd, "sleep', '86400", unchecked));
    assert_eq!(told, sent);
    assert!(sent.1 > 0, "{sent:?}");
    super::end(crowd);
}

//! Warm-up, zones and canary steps.

use remuda_lab::queueing::{self, Mix, Path, STACK};
use remuda_lab::wait_until;

use super::{LIMIT, RATE, fleet, wait_for_output, wait_for_share};

#[test]
fn a_new_replica_warms_up_and_clients_stay_in_their_zone_until_it_is_overloaded() {
    let fleet = fleet("adaptive-zones", 2);
    for (host, zone) in [("h1", "zone=a"), ("h2", "zone=b")] {
        fleet.remuda(&["host", "label", host, zone]).unwrap();
    }
    // The client of a route is the proxy.
    fleet.remuda(&["ingress", "enable", "--label", "zone=a"]).unwrap();
    let keys = [("zoned", "prefer: node.labels.zone, warmup: 0s"), ("warm", "balance: adaptive, warmup: 1s")];
    let mut services = queueing::deploy(&fleet.lab, &keys, 2).unwrap();
    let [zoned, warm] = &mut services[..] else { unreachable!() };
    zoned.wait_until_served(Path::Route).unwrap();
    let near = zoned.replicas.iter().position(|replica| replica.host == "h1").unwrap();
    let from_h1 = |path: Path, rate: f64| zoned.traffic_from(0..1, path, rate, Mix::Equal);
    for path in [Path::Name, Path::Route] {
        wait_for_share(&format!("traffic by {} stays", path.name()), &from_h1(path, RATE / 2.0), near, 0.93..1.01);
    }
    let published = from_h1(Path::PublishedPort, RATE);
    wait_for_share("the published port ignores zones", &published, near, 0.35..0.65);
    drop(published);
    wait_for_share("one replica cannot take it all", &from_h1(Path::Vip, 70.0), near, 0.2..0.72);

    fleet.deploy(STACK, &queueing::compose(&keys, 2).replace("warmup: 1s", "warmup: 5m")).unwrap();
    fleet.remuda(&["scale", &format!("{STACK}/warm=3")]).unwrap();
    warm.add_replica(&fleet.lab).unwrap();
    let clients = [Path::Vip, Path::PublishedPort, Path::Route].map(|path| warm.traffic(path, RATE / 2.0, Mix::Equal));
    for traffic in &clients {
        wait_for_share("the new replica gets little", traffic, 2, 0.005..0.15);
    }
    wait_for_output(&fleet, &["why", &warm.replicas[2].name], &["is warming up"]);
}

#[test]
#[ignore = "needs --full"]
fn a_canary_keeps_its_share_although_it_is_idle_and_a_slow_old_replica_loses_its_own() {
    let fleet = fleet("adaptive-canary", 2);
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let keys = [("web", "balance: adaptive, rollout_analysis: false, canary: [{weight: 10, pause: 1h}]")];
    let mut services = queueing::deploy(&fleet.lab, &keys, 4).unwrap();
    let web = &mut services[0];
    let file = fleet.file(
        "next.yml",
        &queueing::compose(&keys, 4).replace("web: {command: [sleep, '86400']", "web: {command: [sleep, '86401']"),
    );
    fleet.remuda(&["up", "--detach", "-s", STACK, "-f", &file.unwrap().display().to_string()]).unwrap();
    let has_begun = || fleet.list(&["events"]).unwrap().iter().any(|event| event["kind"] == "service-canary");
    wait_until("the canary step begins", LIMIT, has_begun).unwrap();
    let all = fleet.containers().unwrap();
    let is_new = |ip: &str| !all.iter().any(|one| one["ip"] == ip && one["state"] == "running");
    let canary = web.replicas.iter().position(|replica| is_new(&replica.ip)).unwrap();
    web.replicas.clear();
    (0..4).for_each(|_| web.add_replica(&fleet.lab).unwrap());
    let slow = (canary + 1) % 4;
    web.replicas[slow].slow_down(10);
    for path in [Path::Name, Path::PublishedPort, Path::Route] {
        let traffic = web.traffic(path, 1.5 * RATE, Mix::Equal);
        wait_for_share("the slow replica is avoided", &traffic, slow, 0.0..0.05);
        let share = traffic.next(600).share(canary);
        assert!((0.06..0.14).contains(&share), "the canary got {share} by {}", path.name());
    }
}

//! What counts as a slow response, and what does not.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use remuda_lab::queueing::{self, Mix, Path};
use remuda_lab::{netns, wait_for};

use super::{ADAPTIVE, LIMIT, RATE, fleet, wait_for_output, wait_for_share};

#[test]
fn quick_errors_attract_nothing_and_long_polls_do_not_make_a_replica_slow() {
    let fleet = fleet("adaptive-signals", 1);
    let services = queueing::deploy(&fleet.lab, &[("errors", ADAPTIVE), ("polls", ADAPTIVE)], 4).unwrap();
    let [errors, polls] = &services[..] else { unreachable!() };
    errors.replicas[0].fail(true);
    polls.wait_until_served(Path::Vip).unwrap();
    // The others are busy most of the time, so the fewest open requests would lead to the failing replica.
    let failing = errors.traffic(Path::Vip, 3.0 * RATE, Mix::Equal);
    let mut held: Vec<_> = (0..160).map(|_| polls.connect(0, Path::Vip).unwrap()).collect();
    held.retain_mut(|connection| connection.request(0).unwrap() == 0);
    let is_over = AtomicBool::new(false);
    let answers = std::thread::scope(|scope| {
        for connection in &mut held {
            scope.spawn(|| std::iter::from_fn(|| connection.long_poll().ok()).find(|_| is_over.load(Relaxed)));
        }
        let (began, traffic) = (Instant::now(), polls.traffic(Path::Vip, RATE, Mix::Equal));
        traffic.next(400);
        is_over.store(true, Relaxed);
        traffic.stop(began)
    });
    assert!(held.len() > 10 && answers.share(0) > 0.17, "{} with {} long polls", answers.share(0), held.len());
    wait_for_output(&fleet, &["why", &errors.replicas[0].name], &["is failing"]);
    let share = failing.next(600).share(0);
    assert!((0.15..0.32).contains(&share), "the failing replica got {share}");
}

/// OpenSSL sends session tickets before the response, however slow that is.
#[test]
fn a_slow_replica_is_found_behind_tls_by_vip_and_tcp_route() {
    let fleet = fleet("adaptive-tls", 1);
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let key = rcgen::generate_simple_self_signed(["web.test".to_owned()]).unwrap();
    let pem = fleet.file("web.pem", &(key.cert.pem() + &key.signing_key.serialize_pem())).unwrap();
    let script = fleet.file("tls.py", include_str!("tls.py")).unwrap().display().to_string();
    let service = |labels: &str| {
        let command = format!("command: [/usr/bin/python3, {script}, serve, {}]", pem.display());
        format!("{{{command}, deploy: {{replicas: 3, labels: {{{labels}}}}}, x-remuda: {{{ADAPTIVE}}}}}")
    };
    let router = "traefik.enable: 'true', traefik.tcp.routers.r.rule: 'HostSNI(`web.test`)', \
                  traefik.tcp.routers.r.tls.passthrough: 'true', traefik.tcp.services.r.loadbalancer.server.port: '443'";
    fleet.deploy("s", &format!("services: {{web: {}, routed: {}}}", service(""), service(router))).unwrap();
    let web: serde_json::Value = serde_json::from_str(&fleet.remuda(&["inspect", "s/web"]).unwrap()).unwrap();
    let vip = (fleet.netns("s-routed-1").unwrap(), web["vip"].as_str().unwrap());
    for (client, address) in [vip, (fleet.lab.netns("client").unwrap(), &fleet.lab.state.hosts[0].underlay_ip)] {
        let count_slow = || {
            let slow: u32 = netns::output(&client, &["/usr/bin/python3", &script, "ask", address])?.trim().parse()?;
            anyhow::ensure!(slow <= 5, "{slow} of 60 requests went to the slow replica");
            Ok(Some(()))
        };
        wait_for(&format!("{address} avoids the slow replica"), LIMIT, count_slow).unwrap();
    }
}

#[test]
#[ignore = "needs --full"]
fn a_host_balances_without_the_server_and_its_weights_expire_without_the_agent() {
    let mut fleet = fleet("adaptive-alone", 2);
    let services = queueing::deploy(&fleet.lab, &[("web", ADAPTIVE)], 4).unwrap();
    let web = &services[0];
    web.wait_until_served(Path::Vip).unwrap();
    fleet.lab.kill("server").unwrap();
    web.replicas[1].slow_down(10);
    let traffic = web.traffic_from(1..2, Path::Vip, RATE, Mix::Equal);
    wait_for_share("the slow replica is avoided", &traffic, 1, 0.0..0.04);
    fleet.lab.kill("h2").unwrap();
    web.replicas[1].slow_down(1);
    wait_for_share("the weights are even again", &traffic, 1, 0.18..0.4);
    fleet.lab.spawn("h2").unwrap();
    web.replicas[2].slow_down(10);
    wait_for_share("the new agent avoids another replica", &traffic, 2, 0.0..0.04);
}

//! Autoscaling under a load of real HTTP requests.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{image, netns, wait_for, wait_until};
use remuda_tests::figure;
use remuda_tests::stack::{Fleet, text};

use super::{Diagnosis, LIMIT, service};

/// Four clients send 20 requests per second, which is just below the target of one replica.
const CLIENTS: usize = 4;
const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
const AUTOSCALE: &str = "{max: 8, requests: 21, stabilization: 20s}";
/// Longer than the ten seconds over which the request rate is averaged.
const LOW_LOAD_TIME: Duration = Duration::from_secs(15);
/// Longer than the stabilisation window, so that an oscillation would show.
const HIGH_LOAD_TIME: Duration = Duration::from_secs(25);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

fn request(address: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: web.test\r\nConnection: close\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "the response is {response:?}");
    Ok(())
}

/// Sends requests until the sender of `stop` is dropped, and counts the failed ones. It does not make up for a delay,
/// because that would be a burst above the intended load.
fn client(address: SocketAddr, stop: Receiver<()>) -> usize {
    let mut failed = 0;
    loop {
        let began = Instant::now();
        failed += usize::from(request(address).is_err());
        if stop.recv_timeout(REQUEST_INTERVAL.saturating_sub(began.elapsed())) != Err(RecvTimeoutError::Timeout) {
            return failed;
        }
    }
}

/// The replica count after each decision.
fn counts(fleet: &Fleet) -> Vec<u32> {
    let events = fleet.list(&["events", "--object", "s/web", "--kind", "service-scaled"]).unwrap();
    let count = |message: &str| -> Option<u32> { message.split_once(" -> ")?.1.split_once(':')?.0.parse().ok() };
    events.iter().map(|event| count(text(event, "message")).unwrap()).collect()
}

#[test]
#[ignore = "needs --full"]
fn a_fivefold_load_only_adds_replicas_and_its_end_only_removes_them() {
    let diagnosis = Diagnosis(Fleet::up("autoscale-load", 2).unwrap());
    let (fleet, program) = (&diagnosis.0, image::whoami());
    fleet.remuda(&["ingress", "enable"]).unwrap();
    let file = format!(
        "services:
  web:
    command: [{program:?}, '8000']
    expose: [8000]
    deploy: {{replicas: 1}}
    x-remuda: {{autoscale: {AUTOSCALE}, http: [{{host: web.test, tls: false}}]}}
"
    );
    fleet.deploy("s", &file).unwrap();
    let namespace = &fleet.lab.state.client.netns;
    let address: SocketAddr = format!("{}:80", fleet.lab.host("h1").unwrap().underlay_ip).parse().unwrap();
    wait_for("the ingress serves", LIMIT, || netns::inside(namespace, || request(address))?.map(Some)).unwrap();

    let (rising, stopped) = std::thread::scope(|scope| {
        let start = |_: usize| {
            let (running, stop) = mpsc::channel::<()>();
            (running, scope.spawn(move || netns::inside(namespace, move || client(address, stop)).unwrap()))
        };
        let mut clients: Vec<_> = (0..CLIENTS).map(start).collect();
        std::thread::sleep(LOW_LOAD_TIME);
        assert!(counts(fleet).is_empty(), "one replica is enough for the low load");

        clients.extend((0..4 * CLIENTS).map(start));
        let began = Instant::now();
        wait_until("web scales up", LIMIT, || !counts(fleet).is_empty()).unwrap();
        figure::seconds("fivefold load: first scale-up after", began.elapsed());
        wait_until("web has five replicas", LIMIT, || service(fleet, "web")["healthy"].as_u64() >= Some(5)).unwrap();
        figure::seconds("fivefold load: five healthy replicas after", began.elapsed());
        std::thread::sleep(HIGH_LOAD_TIME);

        let (rising, stopped) = (counts(fleet), Instant::now());
        let (running, threads): (Vec<_>, Vec<_>) = clients.into_iter().unzip();
        drop(running);
        figure::count("fivefold load: failed requests", threads.into_iter().map(|one| one.join().unwrap()).sum());
        (rising, stopped)
    });
    wait_until("web has one replica", LIMIT, || service(fleet, "web")["desired"] == 1).unwrap();
    figure::seconds("end of the load: one replica after, with a window of 20 s", stopped.elapsed());

    let all = counts(fleet);
    assert!(rising.is_sorted(), "the count fell under load: {all:?}");
    assert!(all[rising.len() - 1..].is_sorted_by(|one, next| one > next), "the count rose without load: {all:?}");
}

//! Which backends are watched, reported and probed.

use std::net::Ipv4Addr;

use remuda_abi::outcome::{OutcomeKey, Outcomes, WATCH_EJECT, WATCH_SOCKETS};
use remuda_agent_model::told::Told;
use remuda_api::assignment::{Assignment, Delta, Endpoint, Service, ServicePort};
use remuda_api::traffic::{BackendCounts, BackendFault};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::reading::Reader;
use super::targets::Targets;
use super::{Pending, explain, probe};

const SECOND_NS: u64 = 1_000_000_000;
const EJECTS: u32 = WATCH_SOCKETS | WATCH_EJECT;

fn endpoint(id: u8, service_id: u32, node_id: u32) -> Endpoint {
    let (ip, name) = (format!("10.42.0.{id}"), format!("web-{id}"));
    Endpoint { id: id.into(), name, service_id, node_id, ip, serving: true, ..Endpoint::default() }
}

/// Service 1 ejects and has endpoints 1 to 3. Service 2 does not, and its endpoint 4 is on this host.
fn assignment() -> Assignment {
    let web = Service { id: 1, vip: "10.43.0.1".into(), eject: true, is_watched: true, ..Service::default() };
    let endpoints = vec![endpoint(1, 1, 2), endpoint(2, 1, 2), endpoint(3, 1, 2), endpoint(4, 2, 1), endpoint(5, 2, 2)];
    Assignment {
        node_id: 1,
        services: vec![web, Service { id: 2, ..Service::default() }],
        endpoints,
        ..Assignment::default()
    }
}

fn targets() -> (Targets, Told) {
    let (mut targets, assignment) = (Targets::default(), Told::from(assignment()));
    targets.follow(&assignment);
    (targets, assignment)
}

fn key(id: u8, port: u16) -> OutcomeKey {
    OutcomeKey::new(u32::from_ne_bytes([10, 42, 0, id]), port.to_be())
}

fn refusing(count: u32, at_s: u64) -> Outcomes {
    let (refused, last_attempt_ns) = (count.into(), at_s * SECOND_NS);
    Outcomes {
        endpoint_id: 1,
        flags: EJECTS,
        refused,
        attempts: count,
        refusals: count,
        last_attempt_ns,
        ..Outcomes::default()
    }
}

#[test]
fn a_host_counts_its_own_containers_and_those_of_watched_services() {
    let (mut targets, assignment) = targets();
    let flags = |targets: &Targets| [1, 4, 5].map(|id| targets.get(key(id, 0).ip_be).map(|target| target.flags));
    assert_eq!((flags(&targets), targets.switches()), ([Some(EJECTS), Some(0), None], (true, true)));
    let services = vec![Service { id: 1, ..Service::default() }];
    targets.follow(&assignment.after(Delta { services, ..Delta::default() }).unwrap());
    assert_eq!((flags(&targets), targets.switches()), ([None, Some(0), None], (false, false)));
}

#[test]
fn a_pod_is_watched_for_as_long_as_any_of_its_services_ejects() {
    // The backends of each service are in a group with another ID.
    let balancer = |id: u32, eject: bool| {
        let ports = vec![ServicePort { backend_services: vec![id + 10], ..ServicePort::default() }];
        Service { id, eject, ports, ..Service::default() }
    };
    let backend = |id, group_id| Endpoint { id, is_backend_only: true, ..endpoint(1, group_id, 1) };
    let endpoints = vec![endpoint(1, 9, 1), backend(2, 11), backend(3, 12)];
    let mut assignment = Told::from(Assignment { node_id: 1, endpoints, ..Assignment::default() });
    let mut targets = Targets::default();
    for (delta, flags) in [
        (Delta { services: vec![balancer(1, false), balancer(2, false)], ..Delta::default() }, 0),
        (Delta { services: vec![balancer(1, true), balancer(2, true)], ..Delta::default() }, EJECTS),
        (Delta { endpoints: vec![Endpoint { identity: 7, ..endpoint(1, 9, 1) }], ..Delta::default() }, EJECTS),
        (Delta { services: vec![balancer(1, false)], ..Delta::default() }, EJECTS),
        (Delta { removed_endpoints: vec![3], ..Delta::default() }, 0),
    ] {
        assignment = assignment.after(delta).unwrap();
        targets.follow(&assignment);
        assert_eq!(targets.get(key(1, 0).ip_be).map(|target| target.flags), Some(flags));
    }
}

#[test]
fn a_failing_backend_is_probed_at_once_and_again_only_after_new_failures() {
    let ((targets, _), mut reader) = (targets(), Reader::default());
    let mut read = |outcomes: Outcomes, at_s: u64| {
        let reading = reader.read(vec![(key(1, 80), outcomes)], &targets, at_s * SECOND_NS, 16);
        (reading.counts.iter().map(|(counts, _)| counts.refused).sum::<u64>(), reading.suspects.len())
    };
    assert_eq!(read(refusing(1, 100), 100), (0, 0), "the previous agent has reported it");
    assert_eq!(read(refusing(2, 100), 100), (1, 0));
    assert_eq!(read(refusing(3, 101), 101), (1, 1));
    assert_eq!(read(refusing(3, 101), 110), (0, 0));
    assert_eq!(read(refusing(4, 111), 111), (1, 1));
    assert_eq!(read(refusing(5, 112), 112), (1, 0), "the wait has doubled");
}

#[test]
fn the_entries_of_a_port_scan_and_of_a_replaced_container_are_removed() {
    let mut entries: Vec<_> = (1000..1100).map(|port| (key(1, port), refusing(1, 100))).collect();
    entries.extend([(key(1, 80), refusing(3, 100)), (key(2, 80), refusing(3, 100))]);
    let reading = Reader::default().read(entries, &targets().0, 100 * SECOND_NS, 16);
    assert_eq!(reading.stale.len(), 101 - 16 + 1);
    assert!(reading.stale.contains(&key(2, 80)) && !reading.stale.contains(&key(1, 80)));
}

#[test]
fn counts_that_are_not_urgent_wait_and_a_new_connection_to_the_server_drops_old_ones() {
    let (pending, one) = (Pending::default(), BackendCounts { endpoint_id: 1, connections: 1, ..Default::default() });
    let taken = |is_first, now_ms| pending.take(is_first, now_ms).iter().map(|c| c.connections).sum::<u64>();
    pending.add(&one, true);
    assert_eq!(taken(true, 10_000), 0);
    pending.add(&one, false);
    assert_eq!(taken(false, 10_000), 1);
    [false, false, true].into_iter().for_each(|is_urgent| pending.add(&one, is_urgent));
    assert_eq!([taken(false, 10_500), taken(false, 12_000)], [1, 2]);
}

/// A listener whose accept queue is full, with the connection that fills it.
async fn overloaded(ip: Ipv4Addr, port: u16) -> (TcpListener, TcpStream) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((ip, port).into()).unwrap();
    (socket.listen(0).unwrap(), TcpStream::connect((ip, port)).await.unwrap())
}

#[tokio::test]
async fn a_probe_blames_a_backend_only_if_others_accept_connections() {
    let [good, closed, also_closed, full, also_full] = [1, 2, 3, 4, 5].map(|last| Ipv4Addr::new(127, 0, 25, last));
    let listener = TcpListener::bind((good, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let _queues = (overloaded(full, port).await, overloaded(also_full, port).await);
    let fault = |is_refused| Some(BackendFault { port: port.into(), is_refused });
    for (suspect, others, expected) in [
        (closed, &[good, also_closed][..], fault(true)),
        (full, &[good], fault(false)),
        (good, &[good], None),
        (closed, &[also_closed], None),
        (closed, &[], None),
        (full, &[also_full, good], None),
    ] {
        assert_eq!(probe::confirm(suspect, others, port).await, expected, "{suspect} among {others:?}");
    }
}

#[test]
fn a_trace_names_the_ejected_and_weighted_containers_of_its_destination() {
    let mut assignment = assignment();
    (assignment.endpoints[0].is_ejected, assignment.endpoints[1].weight, assignment.endpoints[2].weight) =
        (true, 20, 180);
    let notes = explain(&assignment, "10.43.0.1".parse().unwrap(), 80);
    let starts = ["web-1 is ejected", "web-2 gets 10%", "web-3 gets 90%"];
    assert!(notes.len() == 3 && notes.iter().zip(starts).all(|(note, start)| note.starts_with(start)), "{notes:?}");
    assert_eq!(explain(&assignment, "10.42.0.4".parse().unwrap(), 80), [""; 0]);
}

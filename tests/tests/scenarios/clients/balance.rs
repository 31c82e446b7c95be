//! Checks that a service name balances through musl and Node.js, which sort the addresses if there are IPv6 ones.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

use remuda_lab::wait_for;
use remuda_tests::figure;
use remuda_tests::stack::Fleet;
use remuda_tests::talk::Mirror;

use super::{Inside, START_LIMIT};

const STACK: &str = "services:
  client: {command: [sleep, '86400']}
  pool: {command: [sleep, '86400'], deploy: {replicas: 4}}
";
const REPLICAS: usize = 4;
const PORT: u16 = 7000;
/// A fair share is 300 with a standard deviation of 15, so the limit of a quarter is five deviations away.
const CONNECTIONS: usize = 1200;

#[test]
fn a_name_balances_through_musl_and_node_in_both_families() {
    if ["musl-gcc", "node"].iter().any(|program| Command::new(program).arg("--version").output().is_err()) {
        return remuda_lab::skip("needs the packages musl-tools and nodejs");
    }
    let fleet = Fleet::with_ipv6("name-balance", 2, "fd52:454d:5544::/96").unwrap();
    fleet.file("connect.js", include_str!("connect.js")).unwrap();
    compile(&fleet.file("connect.c", include_str!("connect.c")).unwrap());
    fleet.deploy("app", STACK).unwrap();
    let serve = |index: usize| {
        let namespace = fleet.netns(&format!("app-pool-{}", index + 1)).unwrap();
        Mirror::start(&namespace, &index.to_string(), (Ipv6Addr::UNSPECIFIED, PORT).into()).unwrap()
    };
    let _servers: Vec<_> = (0..REPLICAS).map(serve).collect();
    let client = fleet.containers().unwrap().into_iter().find(|one| one["service"] == "client").unwrap();
    let files = fleet.lab.dir();
    let inside = Inside { pid: client["pid"].to_string(), files: &files };
    let is_complete =
        || Ok(inside.addresses(&["getent", "ahostsv4"], "tasks.pool").ok().filter(|ips| ips.len() == REPLICAS));
    wait_for("the client's host lists all replicas", START_LIMIT, is_complete).unwrap();

    for (resolver, program) in [("musl", &["./connect"][..]), ("Node.js", &["node", "connect.js"][..])] {
        // With 0, the resolver chooses the family.
        for family in ["4", "6", "0"] {
            let (port, connections) = (PORT.to_string(), CONNECTIONS.to_string());
            let replies = inside.run(&[program, &["pool", &port, family, &connections]].concat()).unwrap();
            let mut counts = [0_usize; REPLICAS];
            for (replica, source) in replies.lines().map(|line| line.split_once(' ').expect(line)) {
                let is_ipv4 = source.parse::<SocketAddr>().unwrap().ip().to_canonical().is_ipv4();
                assert!(family == "0" || is_ipv4 == (family == "4"), "{resolver} connected from {source}");
                counts[replica.parse::<usize>().unwrap()] += 1;
            }
            for (index, count) in counts.iter().enumerate() {
                figure::count(&format!("{resolver}, family {family}: connections to replica {}", index + 1), *count);
            }
            let share = CONNECTIONS / REPLICAS;
            let is_even = counts.iter().all(|count| count.abs_diff(share) <= share / 4);
            assert!(is_even, "{resolver} is uneven in family {family}: {counts:?}");
        }
    }
}

/// Writes a static program beside the source file.
fn compile(source: &Path) {
    let output = Command::new("musl-gcc").args(["-static", "-o"]).arg(source.with_extension("")).arg(source).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

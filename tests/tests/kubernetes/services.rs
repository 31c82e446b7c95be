//! Which backends each kind of service reaches, from pods, from nodes and from outside.

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::Cluster;

use crate::names;
use crate::site::{ask, eventually, fixture, on_kube_proxy, on_remuda, outcome, pod_ip, pod_ips, rows, with_ips};

/// With so many connections, one of two backends is missed once in eight million times.
const TRIES: usize = 24;
const OUTSIDE_IP: &str = "192.168.211.100";

/// Compares every cell of `fixtures/services.txt`.
pub fn matrix(cluster: &Cluster) -> Result<()> {
    compare_table(cluster, &with_ips(&fixture("services.txt")?, &pod_ips(cluster)?))
}

/// Compares every cell of a table in the format of `fixtures/services.txt`.
pub fn compare_table(cluster: &Cluster, table: &str) -> Result<()> {
    let rows = rows(table);
    eventually("the reachability matrix", &|| {
        let mut wrong = Vec::new();
        for (column, place) in rows[0].iter().enumerate().skip(1) {
            let cases: Vec<&Vec<&str>> = rows[1..].iter().filter(|row| row[column] != "-").collect();
            let targets: Vec<&str> = cases.iter().map(|row| row[0]).collect();
            for (row, answers) in cases.iter().zip(ask(cluster, place, TRIES, &targets)?) {
                let found = outcome(&answers);
                if !row[column].split('|').any(|expected| expected == found) {
                    wrong.push(format!(
                        "{place} -> {}: {found}, expected {}; {:?}",
                        row[0],
                        row[column],
                        answers.last()
                    ));
                }
            }
        }
        ensure!(wrong.is_empty(), "\n{}", wrong.join("\n"));
        Ok(())
    })
}

/// kube-proxy replaces the client's address if the backend can be on another node.
pub fn client_addresses(cluster: &Cluster) -> Result<()> {
    let targets =
        ["tcp/192.168.211.11:30001", "udp/192.168.211.12:30081", "tcp/198.51.100.1:80", "tcp/198.51.100.2:80"];
    for (place, ip) in [("client", OUTSIDE_IP.to_owned()), ("n1/client", pod_ip(cluster, "client")?)] {
        for (target, answers) in targets.iter().zip(ask(cluster, place, TRIES, &targets)?) {
            let is_kept = answers.iter().all(|answer| answer.contains(&format!(" {ip}:")));
            ensure!(is_kept, "{place} -> {target}: the backends did not see {ip}: {answers:?}");
        }
    }
    Ok(())
}

/// Node ports answer at an address that keepalived or kube-vip adds to a node, with the backends of both nodes.
pub fn added_address(cluster: &Cluster) -> Result<()> {
    cluster.shell("n1", "ip address add 192.168.211.50/32 dev eth0")?;
    eventually("the node port at the added address", &|| {
        let found = outcome(&ask(cluster, "client", TRIES, &["tcp/192.168.211.50:30001"])?[0]);
        ensure!(found == "a,b", "{found}");
        Ok(())
    })?;
    cluster.shell("n1", "ip address del 192.168.211.50/32 dev eth0").map(drop)
}

/// A service in a second ServiceCIDR is reached from pods that are older than the range, and from nodes.
pub fn second_range(cluster: &Cluster) -> Result<()> {
    let range =
        "{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: [10.200.0.0/24]}}";
    cluster.submit("apply", &format!("---\n{range}"))?;
    let expose = "-n shop expose pod b --name more --port 80 --target-port 7000 --cluster-ip 10.200.0.9";
    eventually("the API server's use of the range", &|| cluster.kubectl(expose).map(drop))?;
    eventually("the service in the second range", &|| {
        for place in ["n1/client", "n2/b", "n1", "n2"] {
            let answers = ask(cluster, place, 2, &["tcp/10.200.0.9:80"])?;
            ensure!(outcome(&answers[0]) == "b", "{place}: {answers:?}");
        }
        Ok(())
    })?;
    cluster.kubectl("-n shop delete service more")?;
    cluster.kubectl("delete servicecidr more --wait=false").map(drop)
}

/// The health-check node port, and the API server's own service.
pub fn http_endpoints(cluster: &Cluster) -> Result<()> {
    let curl = "curl -s -m 5 --noproxy '*' -o /dev/null -w '%{http_code}'";
    let ca = cluster.dir().join("ca.crt");
    let api = format!("--cacert '{}' https://10.96.0.1/readyz", ca.display());
    eventually("HTTP endpoints", &|| {
        for (place, request, expected) in [
            ("client", "http://192.168.211.11:30099/healthz", "503"),
            ("client", "http://192.168.211.12:30099/healthz", "200"),
            ("n1/client", &api, "200"),
            ("n2", &api, "200"),
        ] {
            let status = cluster.shell(place, &format!("{curl} {request}"))?;
            ensure!(status == expected, "{place} -> {request}: {status}, expected {expected}");
        }
        Ok(())
    })
}

/// The other ports of the service are part of the matrix.
pub fn unsupported_port_event(cluster: &Cluster) -> Result<()> {
    eventually("an event on the service with an SCTP port", &|| {
        let events = cluster.kubectl("-n shop get events --field-selector involvedObject.name=sctp,type=Warning")?;
        ensure!(events.contains("SCTP"), "{events}");
        Ok(())
    })
}

#[test]
#[ignore = "needs --full"]
fn kube_proxy_and_coredns_give_the_results_that_remuda_is_tested_for() {
    on_kube_proxy(&[&matrix, &http_endpoints, &names::records, &names::search_list]);
}

#[test]
#[ignore = "needs --full"]
fn the_matrix_holds_with_wireguard() {
    let is_encrypted = |cluster: &Cluster| {
        let received = || -> Result<u64> {
            let transfer = cluster.shell("n2", "cat /sys/class/net/remudawg*/statistics/rx_packets")?;
            Ok(transfer.lines().filter_map(|line| line.parse::<u64>().ok()).sum())
        };
        let before = received()?;
        let answers = ask(cluster, "n1/client", TRIES, &[&format!("tcp/{}:7000", pod_ip(cluster, "b")?)])?;
        ensure!(outcome(&answers[0]) == "b", "{answers:?}");
        ensure!(received()? >= before + 2 * TRIES as u64, "the connections did not pass the WireGuard device");
        Ok(())
    };
    on_remuda(&["encryption=wireguard"], &[&matrix, &is_encrypted]);
}

//! The settings that shorten the path of packets, as the dataplane's counters show them.

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::Cluster;

use crate::site::{ask, eventually, on_remuda, outcome, pod_ip};
use crate::{disruption, policy, services};

/// The value of an event counter on a node.
fn count(cluster: &Cluster, node: &str, event: &str) -> Result<u64> {
    let url = format!("http://192.168.211.1{}:8444/metrics", &node[1..]);
    let metrics = cluster.shell("client", &format!("curl -fsS -m 5 --noproxy '*' {url}"))?;
    let prefix = format!("remuda_events_total{{event=\"{event}\"}} ");
    Ok(metrics.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or("0").parse()?)
}

/// Waits until connections from `place` reach `backend` and raise the counter of `node`.
pub fn await_event(cluster: &Cluster, node: &str, event: &str, place: &str, target: &str, backend: &str) -> Result<()> {
    eventually(event, &|| {
        let before = count(cluster, node, event)?;
        let answers = ask(cluster, place, 50, &[target])?;
        ensure!(outcome(&answers[0]) == backend, "{answers:?}");
        let added = count(cluster, node, event)? - before;
        ensure!(added >= 50, "only {added} packets");
        Ok(())
    })
}

/// The backend's node replies to a client that dialled the other node.
pub fn direct_server_return(cluster: &Cluster) -> Result<()> {
    let spec = "type: NodePort, selector: {name: b}, ports: [{port: 80, targetPort: 7000, nodePort: 30031}]";
    let metadata = "name: direct, namespace: shop, annotations: {remuda.io/dsr: 'true'}";
    cluster.submit("apply", &format!("apiVersion: v1\nkind: Service\nmetadata: {{{metadata}}}\nspec: {{{spec}}}\n"))?;
    await_event(cluster, "n2", "replies_direct", "client", "tcp/192.168.211.11:30031", "b")?;
    cluster.kubectl("-n shop delete service direct").map(drop)
}

#[test]
#[ignore = "needs --full"]
fn services_and_policy_work_with_native_routing_and_direct_server_return() {
    let is_native = |cluster: &Cluster| {
        await_event(cluster, "n2", "native_received", "n1/client", &format!("tcp/{}:7000", pod_ip(cluster, "b")?), "b")
    };
    on_remuda(
        &["routing=native", "dsr=true"],
        &[
            &is_native,
            &services::matrix,
            &|cluster| policy::cases(cluster, 1),
            &disruption::rolling_upgrade,
            &is_native,
        ],
    );
}

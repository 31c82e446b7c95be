//! Pods, services, names and policy in a cluster with IPv4 and IPv6.

use anyhow::{Result, ensure};
use remuda_lab::built;
use remuda_lab::kubernetes::{Cluster, Network};

use crate::site::{ask, deploy, eventually, fixture, on_dual_stack, remuda, rows, with_ips};
use crate::{disruption, names, paths, policy, services};

const OUTSIDE_IP: &str = "fd00:211::100";

/// Replaces each `{POD}` with the pod's IPv6 address.
fn with_ips6(cluster: &Cluster, text: &str) -> Result<String> {
    let columns = "custom-columns=NAME:.metadata.name,IP:.status.podIPs[1].ip";
    Ok(with_ips(text, &cluster.kubectl(&format!("-n six get pods --no-headers -o {columns}"))?))
}

fn connections_and_names(cluster: &Cluster) -> Result<()> {
    cluster.load("probe", &[built("probe")])?;
    deploy(cluster, &fixture("dual-stack.yaml")?)?;
    for (name, host) in [("admitted", 66), ("barred", 67)] {
        let status = format!(r#"{{"status":{{"loadBalancer":{{"ingress":[{{"ip":"2001:db8:100::{host}"}}]}}}}}}"#);
        cluster.kubectl(&format!("-n six patch service {name} --subresource status --type merge -p {status}"))?;
    }
    services::compare_table(cluster, &with_ips6(cluster, &fixture("dual-stack.txt")?)?)?;
    names::compare_table(cluster, &with_ips6(cluster, &fixture("dual-stack-names.txt")?)?)
}

/// On the reference cluster, these connections time out instead.
fn an_empty_service_refuses(cluster: &Cluster) -> Result<()> {
    services::compare_table(cluster, "target n1/client n2\ntcp/[fd00:96::604]:80 refused refused")
}

fn client_addresses(cluster: &Cluster) -> Result<()> {
    let targets = ["tcp/[fd00:211::11]:30061", "udp/[2001:db8:100::61]:81"];
    for (place, ip) in [("client", OUTSIDE_IP.to_owned()), ("n2/z", with_ips6(cluster, "{z}")?)] {
        // A pod that reaches itself has another source.
        let answers = ask(cluster, place, 24, &targets)?.concat();
        let of_x: Vec<_> = answers.iter().filter(|answer| answer.starts_with("x:")).collect();
        ensure!(!of_x.is_empty() && of_x.iter().all(|one| one.contains(&format!("[{ip}]:"))), "{place}: {answers:?}");
    }
    Ok(())
}

fn pods_reach_the_outside_with_their_nodes_address(cluster: &Cluster) -> Result<()> {
    let script = format!("timeout 20 {} serve outside [::]:80 >/dev/null 2>&1 &", built("probe").display());
    cluster.shell("client", &script)?;
    eventually("the outside server answers", &|| {
        let answers = ask(cluster, "n2/z", 1, &[&format!("tcp/[{OUTSIDE_IP}]:80")])?.concat();
        ensure!(answers[0].starts_with("outside:80 [fd00:211::12]:"), "{answers:?}");
        Ok(())
    })
}

fn policy_applies_to_ipv6(cluster: &Cluster) -> Result<()> {
    let header = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: z, namespace: six}";
    let by_label = "{podSelector: {matchLabels: {name: x}}}";
    let by_address = format!("{{ipBlock: {{cidr: '{OUTSIDE_IP}/128'}}}}");
    for (peer, from_x, from_outside) in [(by_label, "z:80", "timeout"), (&by_address, "timeout", "z:80")] {
        let spec = format!("podSelector: {{matchLabels: {{name: z}}}}, ingress: [{{from: [{peer}]}}]");
        cluster.submit("apply", &format!("{header}\nspec: {{{spec}}}"))?;
        let table = format!(
            "target n1/x n1/client client
             tcp/[{{z}}]:80 {from_x} timeout -
             tcp/[fd00:211::12]:30065 - - {from_outside}
             tcp/192.168.211.12:30065 - - timeout"
        );
        services::compare_table(cluster, &with_ips6(cluster, &table)?)?;
    }
    cluster.kubectl("-n six delete networkpolicy z").map(drop)
}

fn direct_server_return(cluster: &Cluster) -> Result<()> {
    cluster.kubectl("-n six annotate service six remuda.io/dsr=true")?;
    paths::await_event(cluster, "n1", "replies_direct", "client", "tcp/[fd00:211::12]:30063", "x:80")?;
    cluster.kubectl("-n six annotate service six remuda.io/dsr-").map(drop)
}

/// Kubernetes takes a route to 0.0.0.0 with any mask for the default route.
fn nodes_keep_one_default_route(cluster: &Cluster) -> Result<()> {
    let routes = cluster.shell("n1", "cat /proc/net/route")?;
    ensure!(rows(&routes).iter().filter(|row| row[1] == "00000000").count() == 1, "{routes}");
    Ok(())
}

fn trace_follows_an_ipv6_service(cluster: &Cluster) -> Result<()> {
    let traced = remuda(cluster, "trace --from shop/client --to six/six:80")?;
    ensure!(
        traced.contains("fd00:96::603") && traced.contains("(six/x)") && traced.contains("=> delivered"),
        "{traced}"
    );
    Ok(())
}

#[test]
fn a_dual_stack_cluster_serves_both_families() {
    on_dual_stack(
        Network::None,
        &["dualStack.enabled=true"],
        &[
            &connections_and_names,
            &an_empty_service_refuses,
            &client_addresses,
            &pods_reach_the_outside_with_their_nodes_address,
            &nodes_keep_one_default_route,
            &trace_follows_an_ipv6_service,
            &policy_applies_to_ipv6,
        ],
    );
}

#[test]
#[ignore = "needs --full"]
fn dual_stack_works_with_the_other_features_and_through_an_upgrade() {
    on_dual_stack(
        Network::None,
        &["dualStack.enabled=true", "routing=native"],
        &[
            &connections_and_names,
            &direct_server_return,
            &services::matrix,
            &names::records,
            &|cluster| policy::cases(cluster, 1),
            &disruption::rolling_upgrade,
            &connections_and_names,
        ],
    );
}

#[test]
#[ignore = "needs --full"]
fn kube_proxy_and_coredns_give_the_same_dual_stack_results() {
    on_dual_stack(Network::KubeProxy, &[], &[&connections_and_names, &pods_reach_the_outside_with_their_nodes_address]);
}

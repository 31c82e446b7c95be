//! Services whose endpoints are outside the pod network.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result};
use remuda_lab::kubernetes::Cluster;
use remuda_tests::talk::Mirror;

use crate::services::compare_table;
use crate::site::{on_kube_proxy, pod_ip};

const OUTSIDE_IP: &str = "192.168.211.100";

/// Applies the Service `manual`, with node port 30032 for both protocols.
fn apply(cluster: &Cluster, ips: &[&str], port: u16) -> Result<()> {
    let ports = |more: &str| format!("[{{name: t, {more}}}, {{name: u, protocol: UDP, {more}}}]");
    let endpoints: Vec<String> = ips.iter().map(|ip| format!("{{addresses: [{ip}]}}")).collect();
    let manifest = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: manual, namespace: shop}}\n\
         spec: {{type: NodePort, clusterIP: 10.96.1.32, ports: {}}}\n---\n\
         apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
         metadata: {{name: manual, namespace: shop, labels: {{kubernetes.io/service-name: manual}}}}\n\
         addressType: IPv4\nports: {}\nendpoints: [{}]\n",
        ports("port: 80, nodePort: 30032"),
        ports(&format!("port: {port}")),
        endpoints.join(", ")
    );
    cluster.submit("apply", &manifest)
}

fn delete(cluster: &Cluster) -> Result<()> {
    cluster.kubectl("-n shop delete --ignore-not-found service/manual endpointslice/manual").map(drop)
}

/// Runs `work` with the path of the outside client's network namespace.
fn at_client<T>(cluster: &Cluster, work: impl FnOnce(&str) -> Result<T>) -> Result<T> {
    let mut command = cluster.at("client");
    let mut holder = command.args(["sh", "-c", "echo $$; cat"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut pid = String::new();
    BufReader::new(holder.stdout.take().context("the output is not piped")?).read_line(&mut pid)?;
    let result = work(&format!("/proc/{}/ns/net", pid.trim()));
    drop(holder.stdin.take());
    holder.wait()?;
    result
}

/// Pods, nodes and outside clients reach an endpoint outside the cluster, alone and beside a pod.
pub fn outside(cluster: &Cluster) -> Result<()> {
    let address = format!("{OUTSIDE_IP}:7000").parse()?;
    let _server = at_client(cluster, |namespace| Mirror::start(namespace, "outside", address))?;
    let b = pod_ip(cluster, "b")?;
    for (ips, found) in [(&[OUTSIDE_IP][..], "outside"), (&[OUTSIDE_IP, &b], "b,outside")] {
        apply(cluster, ips, 7000)?;
        let mut table = "target n1/client n1 client\n".to_owned();
        for protocol in ["tcp", "udp"] {
            table += &format!("{protocol}/10.96.1.32:80 {found} {found} -\n");
            table += &format!("{protocol}/192.168.211.11:30032 {found} {found} {found}\n");
            table += &format!("{protocol}/192.168.211.12:30032 {found} {found} {found}\n");
        }
        compare_table(cluster, &table)?;
    }
    delete(cluster)
}

#[test]
#[ignore = "needs --full"]
fn kube_proxy_treats_these_endpoints_in_the_same_way() {
    on_kube_proxy(&[&outside]);
}

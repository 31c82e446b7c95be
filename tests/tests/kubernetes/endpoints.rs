//! Services whose endpoints are outside the pod network, or change under a UDP flow.

use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::built;
use remuda_lab::kubernetes::Cluster;
use remuda_lab::netns;

use crate::services::compare_table;
use crate::site::{eventually, on_kube_proxy, pod_ip};

const OUTSIDE_IP: &str = "192.168.211.100";

/// Applies the Service `changing`, with node port 30032 for both protocols.
fn apply(cluster: &Cluster, ips: &[&str], port: u16) -> Result<()> {
    let ports = |more: &str| format!("[{{name: t, {more}}}, {{name: u, protocol: UDP, {more}}}]");
    let endpoints: Vec<String> = ips.iter().map(|ip| format!("{{addresses: [{ip}]}}")).collect();
    let manifest = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: changing, namespace: shop}}\n\
         spec: {{type: NodePort, clusterIP: 10.96.1.32, ports: {}}}\n---\n\
         apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
         metadata: {{name: changing, namespace: shop, labels: {{kubernetes.io/service-name: changing}}}}\n\
         addressType: IPv4\nports: {}\nendpoints: [{}]\n",
        ports("port: 80, nodePort: 30032"),
        ports(&format!("port: {port}")),
        endpoints.join(", ")
    );
    cluster.submit("apply", &manifest)
}

fn delete(cluster: &Cluster) -> Result<()> {
    cluster.kubectl("-n shop delete --ignore-not-found service/changing endpointslice/changing").map(drop)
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

/// A server on the outside client's machine, which answers with `outside:PORT`.
struct Server(Child);

impl Server {
    fn start(cluster: &Cluster) -> Result<Server> {
        at_client(cluster, |namespace| {
            let mut command = netns::command(namespace, &built("probe").to_string_lossy())?;
            command.args(["serve", "outside"]).args([7000, 7001].map(|port| format!("{OUTSIDE_IP}:{port}")));
            Ok(Server(command.spawn()?))
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Pods, nodes and outside clients reach an endpoint outside the cluster, alone and beside a pod.
pub fn outside(cluster: &Cluster) -> Result<()> {
    let _server = Server::start(cluster)?;
    let b = pod_ip(cluster, "b")?;
    for (ips, found) in [(&[OUTSIDE_IP][..], "outside:7000"), (&[OUTSIDE_IP, &b], "b,outside:7000")] {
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

/// A client that keeps sending from one port follows the Service to each new endpoint and port, while the old ones still answer.
pub fn udp_flows_move(cluster: &Cluster) -> Result<()> {
    let _server = Server::start(cluster)?;
    let socket = at_client(cluster, |namespace| netns::inside(namespace, || UdpSocket::bind("0.0.0.0:0")))??;
    socket.set_read_timeout(Some(Duration::from_millis(300)))?;
    let a = pod_ip(cluster, "a")?;
    // All of these are served by n1, which finds a known flow at any of its backends.
    for (ip, port, name) in
        [(&*a, 7000, "a"), (OUTSIDE_IP, 7000, "outside:7000"), (OUTSIDE_IP, 7001, "outside:7001"), (&a, 7000, "a")]
    {
        apply(cluster, &[ip], port)?;
        eventually(&format!("the flow reaches {name}"), &|| {
            let mut answer = [0; 256];
            socket.send_to(b"\n", "192.168.211.11:30032")?;
            let len_bytes = socket.recv(&mut answer)?;
            let answer = String::from_utf8_lossy(&answer[..len_bytes]);
            ensure!(answer.starts_with(&format!("{name} ")), "{answer}");
            Ok(())
        })?;
    }
    delete(cluster)
}

#[test]
#[ignore = "needs --full"]
fn kube_proxy_treats_these_endpoints_in_the_same_way() {
    on_kube_proxy(&[&outside, &udp_flows_move]);
}

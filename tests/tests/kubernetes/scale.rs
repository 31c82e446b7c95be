//! 5,000 services, on Remuda and on kube-proxy. `cargo xtask bench kubernetes` collects the figures.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::Cluster;
use remuda_lab::memory::Memory;
use remuda_lab::{built, wait_for};
use remuda_tests::figure::{self, figure};
use serde_json::{Value, json};

use crate::site::{AGENT_PID, ask, deploy, eventually, fixture, on_kube_proxy, on_remuda, outcome, pod_ip, probe};

const SERVICES: u32 = 5000;
const ROUNDS: usize = 7;
/// Longer than kube-proxy's minimum time between two updates, so that its rate limit does not count.
const CHANGE_PAUSE: Duration = Duration::from_millis(1500);

fn cluster_ip(number: u32) -> String {
    format!("10.96.{}.{}", 100 + number / 250, 1 + number % 250)
}

/// A service without a selector, and its EndpointSlice.
fn filler(number: u32, endpoints: &Value) -> String {
    let name = format!("s{number}");
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "scale"},
        "spec": {"clusterIP": cluster_ip(number), "ports": [{"name": "main", "port": 80}]}});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name, "namespace": "scale", "labels": {"kubernetes.io/service-name": name}},
        "ports": [{"name": "main", "port": 7000}], "endpoints": endpoints});
    format!("{service}\n{slice}\n")
}

fn backends(cluster: &Cluster) -> Result<[Value; 2]> {
    let endpoint = |pod, node| pod_ip(cluster, pod).map(|ip| json!({"addresses": [ip], "nodeName": node}));
    Ok([endpoint("a", "n1")?, endpoint("b", "n2")?])
}

fn add_services(cluster: &Cluster) -> Result<()> {
    let endpoints = json!(backends(cluster)?);
    let manifest: String = (0..SERVICES).map(|number| filler(number, &endpoints)).collect();
    cluster.submit("create --validate=false", &manifest)?;
    let sample: Vec<String> = (0..SERVICES).rev().step_by(250).map(|n| format!("tcp/{}:80", cluster_ip(n))).collect();
    let sample: Vec<&str> = sample.iter().map(String::as_str).collect();
    wait_for("5,000 services", Duration::from_mins(5), || {
        for place in ["n1/client", "n2"] {
            let answers = ask(cluster, place, 24, &sample)?;
            ensure!(answers.iter().all(|answers| outcome(answers) == "a,b"), "{place}: {answers:?}");
        }
        Ok(Some(()))
    })
}

fn time(cluster: &Cluster, name: &str, args: &[&str]) -> Result<()> {
    eventually(name, &|| probe(cluster, "n1/client", args).map(drop))?;
    for _ in 0..ROUNDS {
        figure(name, probe(cluster, "n1/client", args)?.trim().parse()?, "ns");
    }
    Ok(())
}

/// From sending the request to the API server until a pod reaches the new backend.
fn endpoint_changes(cluster: &Cluster, name: &str) -> Result<()> {
    let (backends, dir) = (backends(cluster)?, cluster.dir().display());
    let patch = |round: usize| {
        let body = json!({"endpoints": [backends[round % 2]]});
        let url = "https://192.168.211.1:6443/apis/discovery.k8s.io/v1/namespaces/scale/endpointslices/s0";
        // It starts when its input ends, and prints the time of the TLS handshake, which does not count.
        let script = format!(
            "cd '{dir}'; read -r; curl -fsS --noproxy '*' --cacert ca.crt --cert admin.crt --key admin.key -o /dev/null \
             -w '%{{time_pretransfer}}' -X PATCH -H 'Content-Type: application/merge-patch+json' -d '{body}' {url}"
        );
        cluster.at("client").args(["bash", "-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
    };
    ensure!(patch(0)?.wait()?.success(), "the first change was rejected");
    eventually("one backend", &|| {
        let answers = ask(cluster, "n1/client", 24, &[&format!("tcp/{}:80", cluster_ip(0))])?;
        ensure!(outcome(&answers[0]) == "a", "{answers:?}");
        Ok(())
    })?;
    let mut watch = cluster.at("n1/client");
    let mut watch =
        watch.arg(built("probe")).args(["watch", &(cluster_ip(0) + ":80")]).stdout(Stdio::piped()).spawn()?;
    let mut changes = BufReader::new(watch.stdout.take().context("the output is not piped")?).lines();
    changes.next().context("the service does not answer")??;
    for round in 1..=ROUNDS {
        let mut request = patch(round)?;
        std::thread::sleep(CHANGE_PAUSE);
        let started = Instant::now();
        drop(request.stdin.take());
        let backend = changes.next().context("the change had no effect")??;
        let took_s = started.elapsed().as_secs_f64();
        ensure!(backend == ["a", "b"][round % 2], "round {round} reached {backend}");
        let handshake_s: f64 = String::from_utf8(request.wait_with_output()?.stdout)?.parse()?;
        figure(name, (took_s - handshake_s) * 1e3, "ms");
    }
    remuda_lab::process::kill_tree(watch.id());
    Ok(())
}

fn measure(cluster: &Cluster, proxy: &str, dns: &str) -> Result<()> {
    cluster.load("probe", &[built("probe")])?;
    deploy(cluster, &fixture("sink.yaml")?)?;
    cluster.kubectl("-n shop delete services --all")?;
    let connect = ["connect", "10.96.2.1:80"];
    time(cluster, &format!("connection, 1 service, {proxy}"), &connect)?;
    add_services(cluster)?;
    time(cluster, &format!("connection, {SERVICES} services, {proxy}"), &connect)?;
    let (server, name) = ("10.96.0.10:53", "s1.scale.svc.cluster.local");
    time(cluster, &format!("look-up, {dns}"), &["resolve", server, name])?;
    let first_try = "s1.scale.shop.svc.cluster.local";
    time(cluster, &format!("look-up with search list, {dns}"), &["resolve", server, first_try, name])?;
    endpoint_changes(cluster, &format!("EndpointSlice change, {proxy}"))
}

fn memory(cluster: &Cluster) -> Result<()> {
    for node in ["n1", "n2"] {
        figure::memory("agent", &Memory::parse(&cluster.shell(node, &Memory::script(AGENT_PID))?)?);
    }
    Ok(())
}

/// The time includes the start of cnitool and of the plugin.
fn cni_add(cluster: &Cluster) -> Result<()> {
    let script = "export CNI_PATH=/opt/cni/bin; ip netns add timed; started=$EPOCHREALTIME
        cnitool add remuda /run/netns/timed >&2; echo $started $EPOCHREALTIME
        cnitool check remuda /run/netns/timed; cnitool del remuda /run/netns/timed; ip netns delete timed";
    for _ in 0..ROUNDS {
        let times = cluster.shell("n1", script)?;
        let (started, ended) = times.trim().split_once(' ').context("no times")?;
        figure("CNI ADD", (ended.parse::<f64>()? - started.parse::<f64>()?) * 1e3, "ms");
    }
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn remuda_serves_5000_services() {
    on_remuda(&[], &[&|cluster| measure(cluster, "Remuda", "Remuda"), &memory, &cni_add]);
}

#[test]
#[ignore = "needs --full"]
fn kube_proxy_serves_5000_services() {
    on_kube_proxy(&[&|cluster| measure(cluster, "kube-proxy", "CoreDNS")]);
}

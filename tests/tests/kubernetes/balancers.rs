//! Load balancer addresses from the chart's pool, and the ejection of failing backends.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::Cluster;
use remuda_lab::queueing::{self, Replica};
use remuda_lab::{built, netns, wait_for};

use crate::site::{SETTLE_LIMIT, ask, eventually, on_remuda, on_three_nodes, outcome, pod_ip};

pub const POOL: &str = "loadBalancer.pool={192.168.211.200-192.168.211.201}";
/// The load balancers of `fixtures/services.yaml` have no class.
pub const CLASS: &str = "loadBalancer.class=remuda.io/pool";
/// The resolution of the measured time.
const ATTEMPT_LIMIT: Duration = Duration::from_millis(50);

/// Creates or changes a LoadBalancer Service of our class that leads to one pod.
fn apply(cluster: &Cluster, name: &str, pod: &str, more: &str) -> Result<()> {
    let spec = format!("type: LoadBalancer, loadBalancerClass: remuda.io/pool, {more}");
    cluster.submit("apply", &manifest(cluster, name, &spec, &[(pod, 7000)])?)
}

/// A Service at port 80 with its slices. The controller that would write them is slow after an outage of the API server.
fn manifest(cluster: &Cluster, name: &str, spec: &str, endpoints: &[(&str, u16)]) -> Result<String> {
    let mut text = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: {name}, namespace: shop}}\n\
         spec: {{ports: [{{port: 80}}], {spec}}}\n"
    );
    for (index, (pod, port)) in endpoints.iter().enumerate() {
        text += &format!(
            "---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\nports: [{{port: {port}}}]\n\
             metadata: {{name: {name}-{index}, namespace: shop, labels: {{kubernetes.io/service-name: {name}}}}}\n\
             endpoints: [{{addresses: [{}]}}]\n",
            pod_ip(cluster, pod)?
        );
    }
    Ok(text)
}

fn address(cluster: &Cluster, name: &str) -> Result<String> {
    let get = format!("-n shop get service {name} -o jsonpath={{.status.loadBalancer.ingress[*].ip}}");
    wait_for(&format!("an address for {name}"), SETTLE_LIMIT, || {
        Ok(Some(cluster.kubectl(&get)?).filter(|ip| !ip.is_empty()))
    })
}

fn nodes(cluster: &Cluster) -> Result<Vec<String>> {
    Ok(std::fs::read_to_string(cluster.dir().join("nodes"))?.lines().map(str::to_owned).collect())
}

/// The nodes that have an address in this range.
fn holders(cluster: &Cluster, range: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for node in nodes(cluster)? {
        if !cluster.shell(&node, &format!("ip -o address show to {range}"))?.is_empty() {
            found.push(node);
        }
    }
    Ok(found)
}

/// Waits until exactly one node has the address, and an outside client reaches `pod` there. Returns that node.
fn await_holder(cluster: &Cluster, ip: &str, pod: &str) -> Result<String> {
    wait_for(&format!("{pod} at {ip}"), SETTLE_LIMIT, || {
        let mut holders = holders(cluster, ip)?;
        ensure!(holders.len() == 1, "the holders are {holders:?}");
        let answers = ask(cluster, "client", 4, &[&format!("tcp/{ip}:80")])?;
        ensure!(outcome(&answers[0]) == pod, "{answers:?}");
        Ok(holders.pop())
    })
}

/// Addresses are allocated, announced and freed, and only the ports of their Service answer there.
pub fn addresses(cluster: &Cluster) -> Result<()> {
    apply(cluster, "near", "a", "externalTrafficPolicy: Local, loadBalancerIP: 192.168.211.201")?;
    apply(cluster, "first", "b", "")?;
    apply(cluster, "waiting", "a", "")?;
    let (near, first) = (address(cluster, "near")?, address(cluster, "first")?);
    ensure!([&near, &first] == ["192.168.211.201", "192.168.211.200"], "{near} {first}");
    ensure!(await_holder(cluster, &near, "a")? == "n1", "a node without an endpoint announces {near}");
    await_holder(cluster, &first, "b")?;
    for place in ["n1", "n2", "n1/client", "n2/b"] {
        let answers = ask(cluster, place, 4, &[&format!("tcp/{near}:80"), &format!("tcp/{first}:80")])?;
        ensure!(outcome(&answers[0]) == "a" && outcome(&answers[1]) == "b", "from {place}: {answers:?}");
    }
    // A node port, and a port on which every node listens.
    let closed = ask(cluster, "client", 1, &[&format!("tcp/{first}:30001"), &format!("tcp/{first}:10256")])?;
    ensure!(closed.iter().all(|answers| outcome(answers) == "timeout"), "{closed:?}");
    eventually("the event for an exhausted pool", &|| {
        let events = cluster.kubectl("-n shop get events --field-selector reason=PoolExhausted")?;
        ensure!(events.contains("service/waiting") && events.lines().count() == 2, "{events}");
        Ok(())
    })?;
    apply(cluster, "near", "b", "externalTrafficPolicy: Local, loadBalancerIP: 192.168.211.201")?;
    cluster.kubectl(r#"-n shop patch service first -p {"spec":{"type":"ClusterIP"}}"#)?;
    ensure!(address(cluster, "waiting")? == first, "the freed address is not reused");
    await_holder(cluster, &first, "a")?;
    ensure!(await_holder(cluster, &near, "b")? == "n2", "{near} has not followed its endpoint");
    cluster.kubectl("-n shop delete service near first waiting")?;
    cluster.kubectl("-n shop delete endpointslices near-0 first-0 waiting-0")?;
    await_release(cluster)
}

fn await_release(cluster: &Cluster) -> Result<()> {
    eventually("the release of all addresses", &|| {
        let left = holders(cluster, "192.168.211.200/31")?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
}

/// Of two endpoints, one has a closed port.
pub fn ejection(cluster: &Cluster) -> Result<()> {
    let manifest = manifest(cluster, "half", "clusterIP: 10.96.1.32", &[("a", 7002), ("b", 7000)])?;
    let expect = |expected: &str| {
        ["n1/client", "n2"].iter().try_for_each(|place| {
            eventually(&format!("{expected} from {place}"), &|| {
                let answers = ask(cluster, place, 50, &["tcp/10.96.1.32:80"])?;
                ensure!(outcome(&answers[0]) == expected, "{answers:?}");
                Ok(())
            })
        })
    };
    cluster.submit("apply", &manifest)?;
    expect("b,refused")?;
    cluster.kubectl("-n shop annotate service half remuda.io/eject=true")?;
    expect("b")?;
    cluster.submit("delete", &manifest)
}

/// Of two endpoints, one takes 200 ms to respond.
pub fn adaptive(cluster: &Cluster) -> Result<()> {
    let manifest =
        manifest(cluster, "uneven", "clusterIP: 10.96.1.33", &[("a", queueing::PORT), ("b", queueing::PORT)])?;
    let start = |(index, place)| Replica::start(&pod_namespace(cluster, place)?, index, &serde_json::Value::Null);
    let replicas = [(0, "n1/a"), (1, "n2/b")].map(start).into_iter().collect::<Result<Vec<_>>>()?;
    replicas[1].slow_down(10);
    cluster.submit("apply", &manifest)?;
    cluster.kubectl("-n shop annotate service uneven remuda.io/balance=adaptive")?;
    // The socket hooks apply only to processes in the node's cgroup, so the client cannot be a thread of the test.
    let requests = "seq 40 | xargs -P 2 -I{} curl -s -m 5 --noproxy '*' http://10.96.1.33/100";
    eventually("the slow endpoint is avoided", &|| {
        let fast = cluster.shell("n1/client", requests)?.matches("000").count();
        ensure!(fast >= 38, "the fast endpoint answered {fast} of 40");
        Ok(())
    })?;
    cluster.submit("delete", &manifest)
}

/// The path of a pod's network namespace.
fn pod_namespace(cluster: &Cluster, place: &str) -> Result<String> {
    let inode = cluster.shell(place, "stat -L -c %i /proc/self/ns/net")?.trim().parse().ok();
    let mut paths = remuda_lab::process::all().into_iter().map(|pid| format!("/proc/{pid}/ns/net"));
    paths.find(|path| netns::inode(path.as_ref()) == inode).with_context(|| format!("no process runs in {place}"))
}

fn namespace(cluster: &Cluster, place: &str) -> Result<String> {
    Ok(format!("k8s-{}-{place}", cluster.dir().file_name().context("the lab has no name")?.display()))
}

fn answer(to: SocketAddr) -> std::io::Result<String> {
    let (mut stream, mut line) = (TcpStream::connect_timeout(&to, ATTEMPT_LIMIT)?, String::new());
    stream.set_read_timeout(Some(ATTEMPT_LIMIT))?;
    stream.write_all(b"\n")?;
    BufReader::new(stream).read_line(&mut line).map(|_| line)
}

/// Cuts the holder off at its switch port. The backend is on another node, because no endpoint can change meanwhile.
fn fail_over(cluster: &Cluster, ip: &str, cut: &str, heal: &str) -> Result<()> {
    apply(cluster, "floating", "a", "")?;
    let holder = await_holder(cluster, ip, "a")?;
    let pod = if holder == "n1" { "b" } else { "a" };
    apply(cluster, "floating", pod, "")?;
    ensure!(await_holder(cluster, ip, pod)? == holder, "the address has moved without a reason");
    for node in nodes(cluster)? {
        wait_for(&format!("{pod} from {node}"), SETTLE_LIMIT, || {
            Ok((outcome(&ask(cluster, &node, 8, &[&format!("tcp/{ip}:80")])?[0]) == pod).then_some(()))
        })?;
    }
    let (switch, to) = (namespace(cluster, "cp")?, format!("{ip}:80").parse()?);
    let set_port = |node: &str, state: &str| {
        netns::output(&switch, &["ip", "link", "set", node].into_iter().chain(state.split(' ')).collect::<Vec<_>>())
    };
    // Unlike a network card, a veth accepts the frames for the holder that the bridge floods, and its node would answer.
    for node in nodes(cluster)? {
        set_port(&node, "type bridge_slave flood off")?;
    }
    cluster.run("cluster", &["stop-api"])?;
    let began = Instant::now();
    set_port(&holder, cut)?;
    let outage = netns::inside(&namespace(cluster, "client")?, || {
        while !answer(to).is_ok_and(|line| line.starts_with(&format!("{pod} "))) {
            ensure!(began.elapsed() < SETTLE_LIMIT, "{ip} does not answer while {holder} is cut off");
        }
        Ok(began.elapsed())
    });
    let successors = holders(cluster, ip)?;
    set_port(&holder, heal)?;
    let healed = await_holder(cluster, ip, pod);
    cluster.run("cluster", &["start-api"])?;
    println!("{holder} was cut off ({cut}) without an API server: {ip} answered again after {:.2?}", outage??);
    ensure!(successors.iter().any(|node| *node != holder), "no other node has taken {ip}");
    // One of two nodes cannot tell which of them was cut off, so either may yield.
    ensure!(healed? != holder || nodes(cluster)?.len() == 2, "{holder} has not yielded");
    Ok(())
}

fn failover(cluster: &Cluster) -> Result<()> {
    apply(cluster, "floating", "a", "")?;
    let ip = address(cluster, "floating")?;
    let holder = await_holder(cluster, &ip, "a")?;
    let key = || cluster.kubectl("-n kube-system get secret remuda-gossip -o jsonpath={.data.key}");
    let before = key()?;
    cluster.install(&built("remuda"), &[POOL, CLASS, "podAnnotations.restart=now"])?;
    ensure!(key()? == before, "an upgrade has replaced the key");
    ensure!(address(cluster, "floating")? == ip && await_holder(cluster, &ip, "a")? == holder, "an upgrade moved {ip}");
    // With `nomaster`, the node keeps its carrier and so its address.
    for (cut, heal) in [("nomaster", "master br0"), ("down", "up")].repeat(2) {
        fail_over(cluster, &ip, cut, heal)?;
    }
    // Agents without a pool release what their predecessors held.
    cluster.install(&built("remuda"), &[])?;
    await_release(cluster)
}

#[test]
#[ignore = "needs --full"]
fn an_address_survives_an_upgrade_and_the_loss_of_its_node_while_the_api_server_is_down() {
    on_remuda(&[POOL, CLASS], &[&failover]);
}

#[test]
#[ignore = "needs --full"]
fn among_three_nodes_a_holder_that_was_cut_off_yields_when_it_returns() {
    on_three_nodes(&[POOL, CLASS], &[&failover]);
}

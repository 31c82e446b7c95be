//! Upgrades, crashes and outages under traffic: no open connection breaks, and no new one fails.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::built;
use remuda_lab::kubernetes::Cluster;
use serde_json::{Value, json};

use crate::chart::rejected_encryption;
use crate::services;
use crate::site::{AGENT_PID, ask, deploy, eventually, fixture, on_remuda, outcome, pod_ip};

const API_OUTAGE: Duration = Duration::from_mins(2);
const CLUSTER_IP: [&str; 2] = ["flows/10.96.1.1:80", "connects/10.96.1.1:80"];
const FROM_OUTSIDE: [&str; 4] = [
    "flows/192.168.211.11:30001",
    "connects/192.168.211.11:30001",
    "flows/192.168.211.12:30001",
    "connects/198.51.100.2:80",
];
pub const EVERY_PATH: [(&str, &[&str]); 3] =
    [("n1/client", &CLUSTER_IP), ("n2", &CLUSTER_IP), ("client", &FROM_OUTSIDE)];

/// Runs `fault` while each place sends traffic to its targets.
pub fn under_traffic(
    cluster: &Cluster,
    what: &str,
    paths: &[(&str, &[&str])],
    fault: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let mut clients = Vec::new();
    for (place, targets) in paths {
        let mut command = cluster.at(place);
        command.arg(built("probe")).arg("traffic").args(*targets).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("the output is not piped")?);
        ensure!(lines.read_line(&mut String::new())? > 0, "{what}: the client at {place} did not start");
        clients.push((place, child, lines));
    }
    let result = fault();
    let (mut report, mut is_clean) = (String::new(), true);
    for (place, mut child, mut lines) in clients {
        drop(child.stdin.take());
        report += &format!("{what}, from {place}:\n");
        lines.read_to_string(&mut report)?;
        is_clean &= child.wait()?.success();
    }
    println!("{report}");
    result.context(what.to_owned())?;
    ensure!(is_clean, "{report}");
    Ok(())
}

pub fn rolling_upgrade(cluster: &Cluster) -> Result<()> {
    under_traffic(cluster, "rolling upgrade of the DaemonSet", &EVERY_PATH, &|| {
        cluster.kubectl("-n kube-system rollout restart daemonset/remuda")?;
        cluster.kubectl("-n kube-system rollout status daemonset/remuda --timeout=180s").map(drop)
    })
}

/// Switches a Service from pod `a` on `n1` to pod `b` on `n2`, while clients on both nodes and outside stay connected.
pub fn selector_change(cluster: &Cluster) -> Result<()> {
    let targets = ["192.168.211.11:30030", "192.168.211.12:30030"];
    let select = |pod: &str| {
        let spec = format!(
            "type: NodePort, clusterIP: 10.96.1.30, selector: {{name: {pod}}}, ports: [{{port: 80, targetPort: 7000, nodePort: 30030}}]"
        );
        let metadata = "name: switch, namespace: shop";
        cluster
            .submit("apply", &format!("apiVersion: v1\nkind: Service\nmetadata: {{{metadata}}}\nspec: {{{spec}}}\n"))?;
        eventually(&format!("new connections reach {pod}"), &|| {
            let answers =
                ask(cluster, "client", 4, &targets.map(|to| format!("tcp/{to}")).each_ref().map(String::as_str))?;
            ensure!(answers.iter().all(|answers| outcome(answers) == pod), "{answers:?}");
            Ok(())
        })
    };
    select("a")?;
    let flows = targets.map(|to| format!("flows/{to}"));
    let flows = flows.each_ref().map(String::as_str);
    under_traffic(
        cluster,
        "change of the selector",
        &[("client", &flows), ("n1/client", &flows), ("n1/client", &["flows/10.96.1.30:80"]), ("n2", &flows)],
        &|| {
            // Each connection sends a line every 50 ms.
            select("b").map(|()| std::thread::sleep(Duration::from_secs(1)))
        },
    )?;
    cluster.kubectl("-n shop delete service switch").map(drop)
}

fn kill_agent(cluster: &Cluster, node: &str) -> Result<()> {
    cluster
        .shell(node, &format!("pid={AGENT_PID}; kill -KILL $pid; while [ -e /proc/$pid ]; do sleep 0.05; done"))
        .map(drop)
}

fn await_agent(cluster: &Cluster, ip: &str) -> Result<()> {
    let retry = "--retry 180 --retry-delay 1 --retry-all-errors";
    cluster.shell("client", &format!("curl -fs -m 5 --noproxy '*' {retry} http://{ip}:8444/readyz")).map(drop)
}

fn killed_agents(cluster: &Cluster) -> Result<()> {
    under_traffic(cluster, "kill -9 of both agents", &EVERY_PATH, &|| {
        ["n1", "n2"].iter().try_for_each(|node| kill_agent(cluster, node))?;
        ["192.168.211.11", "192.168.211.12"].iter().try_for_each(|ip| await_agent(cluster, ip))
    })
}

/// One agent also restarts during the outage. Afterwards, both follow changes again.
fn api_outage(cluster: &Cluster) -> Result<()> {
    under_traffic(cluster, "API server down", &EVERY_PATH, &|| {
        cluster.run("cluster", &["stop-api"])?;
        std::thread::sleep(API_OUTAGE / 2);
        let killed = kill_agent(cluster, "n2");
        std::thread::sleep(API_OUTAGE / 2);
        cluster.run("cluster", &["start-api"])?;
        killed?;
        await_agent(cluster, "192.168.211.12")?;
        cluster.kubectl("-n shop expose pod a --name late --port 80 --target-port 7000 --cluster-ip 10.96.1.99")?;
        let is_served = |node: &str| ask(cluster, node, 1, &["tcp/10.96.1.99:80"]).map(|all| outcome(&all[0]) == "a");
        let both = || -> Result<Option<()>> { Ok((is_served("n1")? && is_served("n2")?).then_some(())) };
        // The controllers reconnect with a back-off of up to a minute.
        remuda_lab::wait_for("a new service", Duration::from_mins(2), both)?;
        cluster.kubectl("-n shop delete service late").map(drop)
    })
}

/// The agents know only a forwarded port of the API server. When it closes, they use the address that they have learned.
fn api_failover(cluster: &Cluster) -> Result<()> {
    let on_nodes = |script: &str| ["n1", "n2"].iter().try_for_each(|node| cluster.shell(node, script).map(drop));
    let port = "ip daddr 192.168.211.1 tcp dport 6444";
    on_nodes(&format!(
        "nft 'table ip api {{ chain c {{ type nat hook output priority -100; {port} dnat to 192.168.211.1:6443; }}; }}'"
    ))?;
    cluster.install(&built("remuda"), &["apiServer=https://192.168.211.1:6444"])?;
    on_nodes(&format!(
        "nft 'table ip api {{ chain d {{ type filter hook output priority -150; {port} reject with tcp reset; }}; }}'"
    ))?;
    cluster.kubectl("-n shop expose pod a --name late --port 80 --target-port 7000 --cluster-ip 10.96.1.98")?;
    let has_moved = || -> Result<Option<()>> {
        let logs = cluster.kubectl("-n kube-system logs -l app.kubernetes.io/name=remuda --tail=-1")?;
        Ok((logs.matches("trying https://192.168.211.1:6443").count() >= 2).then_some(()))
    };
    // A watch whose packets are lost ends after 70 seconds.
    remuda_lab::wait_for("the failover", Duration::from_mins(3), has_moved)?;
    cluster.kubectl("-n shop expose pod b --name later --port 80 --target-port 7000 --cluster-ip 10.96.1.97")?;
    let is_served = |node: &str| ask(cluster, node, 1, &["tcp/10.96.1.97:80"]).map(|all| outcome(&all[0]) == "b");
    let both = || -> Result<Option<()>> { Ok((is_served("n1")? && is_served("n2")?).then_some(())) };
    remuda_lab::wait_for("a new service", Duration::from_mins(2), both)
}

#[test]
#[ignore = "needs --full"]
fn the_agents_fail_over_to_an_api_server_that_they_were_not_given() {
    on_remuda(&[], &[&api_failover]);
}

fn rolling_update(cluster: &Cluster) -> Result<()> {
    let rolled_out = || cluster.kubectl("-n shop rollout status deployment/rolling --timeout=180s").map(drop);
    deploy(cluster, &fixture("rolling.yaml")?)?;
    rolled_out()?;
    eventually("the node port", &|| {
        let answers = ask(cluster, "client", 8, &["tcp/192.168.211.11:30020", "tcp/192.168.211.12:30020"])?;
        ensure!(answers.iter().flatten().all(|answer| answer.starts_with("rolling-")), "{answers:?}");
        Ok(())
    })?;
    let node_ports = ["connects/192.168.211.11:30020", "connects/192.168.211.12:30020"];
    let paths: [(&str, &[&str]); 2] = [("client", &node_ports), ("n1/client", &["connects/10.96.1.20:80"])];
    under_traffic(cluster, "rolling update of a Deployment", &paths, &|| {
        let old = cluster.kubectl("-n shop get pods -l app=rolling -o name")?;
        cluster.kubectl("-n shop rollout restart deployment/rolling")?;
        rolled_out()?;
        cluster.kubectl(&format!("-n shop wait --for=delete --timeout=120s {old}")).map(drop)
    })
}

/// The client's route to a load balancer address moves to the other node, while its connections stay open.
fn moved_ingress(cluster: &Cluster) -> Result<()> {
    let route = |via: &str| cluster.shell("client", &format!("ip route replace 198.51.100.0/24 via {via}")).map(drop);
    let result =
        under_traffic(cluster, "change of the ingress node", &[("client", &["flows/198.51.100.2:80"])], &|| {
            route("192.168.211.12")?;
            // Each connection sends a line every 50 ms.
            std::thread::sleep(Duration::from_secs(1));
            Ok(())
        });
    route("192.168.211.11").and(result)
}

#[test]
#[ignore = "needs --full"]
fn upgrades_crashes_and_an_api_outage_break_no_connection() {
    on_remuda(&[], &[&services::matrix, &rolling_upgrade, &killed_agents, &api_outage, &services::matrix]);
}

#[test]
#[ignore = "needs --full"]
fn a_rolling_update_and_a_new_ingress_node_fail_no_request() {
    on_remuda(&[], &[&services::matrix, &rolling_update, &moved_ingress]);
}

/// Gives only the agent on `n1` another mode of encryption.
fn set_encryption_of_n1(cluster: &Cluster, mode: &str) -> Result<()> {
    let mut set: Value = serde_json::from_str(&cluster.kubectl("-n kube-system get daemonset/remuda -o json")?)?;
    set["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
    let container = &mut set["spec"]["template"]["spec"]["containers"][0];
    let list = if container["args"].is_array() { "args" } else { "command" };
    let mut args = container[list].as_array_mut().context("the agent has no arguments")?.iter_mut();
    let flag = args.find(|arg| arg.as_str().is_some_and(|arg| arg.starts_with("--encryption=")));
    *flag.context("the agent has no --encryption")? = format!("--encryption={mode}").into();
    cluster.submit("replace", &set.to_string())?;
    let on_n1 = "pods -l app.kubernetes.io/name=remuda --field-selector spec.nodeName=n1";
    cluster.kubectl(&format!("-n kube-system delete {on_n1}"))?;
    await_agent(cluster, "192.168.211.11")?;
    let pod = cluster.kubectl(&format!("-n kube-system get {on_n1} -o json"))?;
    ensure!(pod.contains(&format!("--encryption={mode}")), "{pod}");
    Ok(())
}

/// The lab's `wireguard-go` ends with the agent's pod, so only the first rollout can run under traffic.
fn encryption_rollout(cluster: &Cluster) -> Result<()> {
    let received = || {
        let packets = cluster.shell("n2", "cat /sys/class/net/remudawg*/statistics/rx_packets")?;
        anyhow::Ok(packets.lines().filter_map(|line| line.parse::<u64>().ok()).sum::<u64>())
    };
    let rejects = |modes: &[&str]| {
        let rejected = rejected_encryption(cluster)?;
        ensure!(rejected == modes, "the chart rejects {rejected:?} instead of {modes:?}");
        anyhow::Ok(())
    };
    rejects(&["wireguard"])?;
    under_traffic(cluster, "rollout of encryption=transition", &EVERY_PATH, &|| {
        cluster.install(&built("remuda"), &["encryption=transition"])?;
        let before = received()?;
        eventually("the traffic is encrypted", &|| {
            ensure!(received()? > before + 100);
            Ok(())
        })
    })?;
    rejects(&[])?;
    for (mode, keys, opposite) in [("wireguard", 2, "none"), ("off", 1, "wireguard")] {
        set_encryption_of_n1(cluster, mode)?;
        rejects(&[opposite])?;
        eventually(&format!("a node in transition works beside one with {mode}"), &|| {
            let annotations = cluster.kubectl("get nodes -o jsonpath={..metadata.annotations}")?;
            ensure!(annotations.matches("wireguard-key").count() == keys, "{annotations}");
            let answers = ask(cluster, "n1/client", 4, &[&format!("tcp/{}:7000", pod_ip(cluster, "b")?)])?;
            ensure!(outcome(&answers[0]) == "b", "{answers:?}");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn nodes_in_transition_work_beside_nodes_with_and_without_encryption() {
    on_remuda(&[], &[&services::matrix, &encryption_rollout]);
}

//! A test's cluster, with the pods and services of `fixtures/services.yaml`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::{Cluster, Network, output, programs};
use remuda_lab::{built, wait_for};

/// The directory of a running cluster that the tests use instead of starting one.
const LAB_ENV: &str = "REMUDA_KUBERNETES_LAB";
/// For a change to reach every node of a busy machine.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(30);
/// A shell expression for the process ID of a node's agent.
pub const AGENT_PID: &str = "$(pgrep -of '^[^ ]*remuda agent --kubernetes')";

pub fn fixture(name: &str) -> Result<String> {
    std::fs::read_to_string(format!("tests/kubernetes/fixtures/{name}")).with_context(|| format!("reading {name}"))
}

/// The words of each line of a table, without comments.
pub fn rows(table: &str) -> Vec<Vec<&str>> {
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect()).collect()
}

pub type Check<'a> = &'a dyn Fn(&Cluster) -> Result<()>;

/// Runs all checks on a cluster with Remuda, which has these chart values.
pub fn on_remuda(values: &[&str], checks: &[Check]) {
    run(Network::None, 2, values, checks);
}

/// The same with a third node, `n3`.
pub fn on_three_nodes(values: &[&str], checks: &[Check]) {
    run(Network::None, 3, values, checks);
}

/// Runs all checks on a cluster with kube-proxy, the bridge plugin and CoreDNS.
pub fn on_kube_proxy(checks: &[Check]) {
    run(Network::KubeProxy, 2, &[], checks);
}

/// Runs all checks on a cluster whose second address family is IPv6.
pub fn on_dual_stack(network: Network, values: &[&str], checks: &[Check]) {
    run_with(network, 2, true, values, checks);
}

fn run(network: Network, nodes: usize, values: &[&str], checks: &[Check]) {
    run_with(network, nodes, false, values, checks);
}

fn run_with(network: Network, nodes: usize, is_dual_stack: bool, values: &[&str], checks: &[Check]) {
    if let Some(reason) = programs::missing() {
        return remuda_lab::skip(&reason);
    }
    let existing = std::env::var(LAB_ENV).ok().filter(|_| network == Network::None);
    let cluster = match &existing {
        Some(dir) => Cluster::open(dir).expect("a running cluster"),
        None => Cluster::up_with(&format!("test-{}", std::process::id()), nodes, network, is_dual_stack)
            .expect("the cluster starts"),
    };
    let prepare = || {
        cluster.load("backend", &[built("backend")])?;
        if network == Network::None && existing.is_none() {
            cluster.install(&built("remuda"), values)?;
        }
        deploy_services(&cluster)
    };
    let errors: Vec<anyhow::Error> = match prepare() {
        Ok(()) => checks.iter().filter_map(|check| check(&cluster).err()).collect(),
        Err(error) => vec![error],
    };
    if !errors.is_empty() {
        print_state(&cluster);
        panic!("{}", errors.iter().map(|error| format!("{error:#}")).collect::<Vec<_>>().join("\n\n"));
    }
}

fn print_state(cluster: &Cluster) {
    for args in [
        "get nodes,pods --all-namespaces -o wide",
        "get events --all-namespaces --field-selector type=Warning",
        "-n kube-system logs -l app.kubernetes.io/name=remuda --prefix --tail 60",
    ] {
        println!("{}", cluster.kubectl(args).unwrap_or_else(|error| format!("{error:#}")));
    }
}

/// Applies a manifest, and waits for the pods that have the label `wait`.
pub fn deploy(cluster: &Cluster, manifest: &str) -> Result<()> {
    // A pod is rejected until its new namespace has a service account.
    wait_for("the manifest is accepted", SETTLE_LIMIT, || cluster.submit("apply", manifest).map(Some))?;
    cluster.kubectl("wait pods --all-namespaces -l wait --for=condition=Ready --timeout=120s").map(drop)
}

/// Creates the pods and services that all tests use.
pub fn deploy_services(cluster: &Cluster) -> Result<()> {
    deploy(cluster, &fixture("services.yaml")?)?;
    for (name, host) in [("balancer", 2), ("local", 4), ("admitted", 13), ("barred", 14)] {
        let status = format!(r#"{{"status":{{"loadBalancer":{{"ingress":[{{"ip":"198.51.100.{host}"}}]}}}}}}"#);
        cluster.kubectl(&format!("-n shop patch service {name} --subresource status --type merge -p {status}"))?;
    }
    cluster.submit("apply", &with_ips(&fixture("slices.yaml")?, &pod_ips(cluster)?))
}

/// Retries `check` until it succeeds.
pub fn eventually(what: &str, check: &dyn Fn() -> Result<()>) -> Result<()> {
    wait_for(what, SETTLE_LIMIT, || check().map(Some))
}

/// The address of each pod, as lines of `NAME ADDRESS`.
pub fn pod_ips(cluster: &Cluster) -> Result<String> {
    cluster.kubectl("get pods --all-namespaces --no-headers -o custom-columns=NAME:.metadata.name,IP:.status.podIP")
}

pub fn pod_ip(cluster: &Cluster, pod: &str) -> Result<String> {
    let all = pod_ips(cluster)?;
    rows(&all).iter().find(|row| row[0] == pod).map(|row| row[1].to_owned()).with_context(|| format!("no pod {pod}"))
}

/// Replaces each `{POD}` with the pod's address, and each `{POD-}` with that address as a DNS label.
pub fn with_ips(text: &str, pod_ips: &str) -> String {
    rows(pod_ips).iter().fold(text.to_owned(), |text, row| {
        let text = text.replace(&format!("{{{}-}}", row[0]), &row[1].replace('.', "-"));
        text.replace(&format!("{{{}}}", row[0]), row[1])
    })
}

/// The output of the program `probe`.
pub fn probe(cluster: &Cluster, place: &str, args: &[&str]) -> Result<String> {
    output(cluster.at(place).arg(built("probe")).args(args), "")
}

/// Up to `count` answers of each target: `BACKEND CLIENT`, or last `timeout` or `refused (REASON)`.
pub fn ask(cluster: &Cluster, place: &str, count: usize, targets: &[&str]) -> Result<Vec<Vec<String>>> {
    let text = probe(cluster, place, &[&["ask", &count.to_string()], targets].concat())?;
    ensure!(text.lines().count() == targets.len(), "unexpected output: {text}");
    Ok(text.lines().map(|line| line.split('\t').map(str::to_owned).collect()).collect())
}

/// The distinct first words of answers, sorted and separated by commas.
pub fn outcome(answers: &[String]) -> String {
    let words: std::collections::BTreeSet<&str> = answers.iter().filter_map(|line| line.split(' ').next()).collect();
    words.into_iter().collect::<Vec<_>>().join(",")
}

/// Runs `remuda` in the agent's pod on `n1`.
pub fn remuda(cluster: &Cluster, args: &str) -> Result<String> {
    let selector = "-l app.kubernetes.io/name=remuda --field-selector spec.nodeName=n1";
    let pod = cluster.kubectl(&format!("-n kube-system get pods {selector} -o name"))?;
    cluster.kubectl(&format!("-n kube-system exec {pod} -- remuda {args}"))
}

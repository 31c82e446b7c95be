//! The Helm chart and the plain manifest: probes, metrics, commands in the pod, and removal.

use std::process::Command;

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::{Cluster, output, programs};

use crate::services;
use crate::site::{ask, deploy_services, eventually, fixture, on_remuda, remuda};

const CHART: &str = "../deploy/helm/remuda";
const MANIFEST: &str = "../deploy/kubernetes/remuda.yaml";
const API_PLACEHOLDER: &str = "https://API_SERVER";

/// `trace`, `flows`, `drops` and `doctor` work through `kubectl exec`, with the names of pods and services.
pub fn commands(cluster: &Cluster) -> Result<()> {
    let trace = remuda(cluster, "trace --from shop/client --to shop/web:80")?;
    ensure!(trace.contains("shop/client") && trace.contains("shop/web"), "{trace}");
    remuda(cluster, "doctor")?;
    // The outside client is not in the source ranges of the second address.
    ask(cluster, "client", 1, &["tcp/192.168.211.11:30011", "tcp/198.51.100.14:80"])?;
    let (flows, drops) = (remuda(cluster, "flows --service shop/ending")?, remuda(cluster, "drops")?);
    ensure!(flows.lines().any(|line| line.contains("shop/ending") && line.contains("shop/a")), "{flows}");
    ensure!(drops.contains("source_not_allowed"), "{drops}");
    let metrics = cluster.shell("client", "curl -fsS -m 5 --noproxy '*' http://192.168.211.11:8444/metrics")?;
    ensure!(metrics.lines().any(|line| line.starts_with("remuda_")), "{metrics}");
    Ok(())
}

/// The agent may clear the condition that a cloud controller sets on a new node.
pub fn network_condition(cluster: &Cluster) -> Result<()> {
    let patch = r#"{"status":{"conditions":[{"type":"NetworkUnavailable","status":"True"}]}}"#;
    cluster.kubectl(&format!("patch node n2 --subresource status -p {patch}"))?;
    cluster.kubectl("wait node n2 --for=condition=NetworkUnavailable=False --timeout=30s").map(drop)
}

/// Without values, the chart reads the ranges and the DNS address from the objects that kubeadm creates.
pub fn discovery(cluster: &Cluster) -> Result<()> {
    let objects = fixture("kubeadm.yaml")?;
    cluster.submit("apply", &objects)?;
    let chart = std::path::absolute(CHART)?.display().to_string();
    let rendered =
        cluster.run("helm", &["template", "other", &chart, "--namespace", "kube-system", "--dry-run=server"]);
    cluster.submit("delete", &objects)?;
    let rendered = rendered?;
    for flag in [
        "cluster-cidr=10.32.0.0/12",
        "service-cidr=172.20.0.0/16",
        "cluster-dns=172.20.0.10",
        "api-server=https://192.168.211.1:6443",
    ] {
        ensure!(rendered.contains(&format!("- --{flag}\n")), "no {flag} in {rendered}");
    }
    Ok(())
}

/// The modes of encryption that the chart rejects as the next step of the installed release.
pub fn rejected_encryption(cluster: &Cluster) -> Result<Vec<&'static str>> {
    let (chart, mut rejected) = (std::path::absolute(CHART)?.display().to_string(), Vec::new());
    for mode in ["none", "transition", "wireguard"] {
        let value = format!("--set=encryption={mode}");
        let args = ["template", "remuda", &chart, "--namespace=kube-system", "--dry-run=server", &value];
        if let Err(error) = cluster.run("helm", &args) {
            ensure!(format!("{error:#}").contains("--wait --set encryption=transition`"), "{error:#}");
            rejected.push(mode);
        }
    }
    Ok(rejected)
}

/// The installed plugin runs in a root that has no library, and raises the loopback interface of a namespace.
pub fn static_plugin(cluster: &Cluster) -> Result<()> {
    let versions = cluster.shell("n1", "echo {} | CNI_COMMAND=VERSION chroot /opt/cni/bin /remuda")?;
    ensure!(versions.contains("supportedVersions"), "{versions}");
    let add = "echo '{\"cniVersion\": \"1.0.0\", \"name\": \"lo\", \"type\": \"loopback\"}' | CNI_COMMAND=ADD \
               CNI_CONTAINERID=a CNI_IFNAME=lo CNI_NETNS=/run/netns/bare /opt/cni/bin/loopback";
    let link = cluster.shell("n1", &format!("ip netns add bare; {add}; ip -n bare link show lo; ip netns del bare"))?;
    ensure!(link.contains("LOOPBACK,UP"), "{link}");
    Ok(())
}

/// Everything of Remuda on a node.
fn leftovers(cluster: &Cluster, node: &str) -> Result<String> {
    let files = "find /opt/cni/bin /etc/cni/net.d /sys/fs/bpf -mindepth 1 -ipath '*remuda*' -o -xtype l";
    cluster.shell(node, &format!("{files}; {{ ip -o link; ip route; nft list tables; }} | grep -i remuda || true"))
}

fn uninstall(cluster: &Cluster) -> Result<()> {
    ensure!(!leftovers(cluster, "n1")?.is_empty(), "the check finds nothing even before the removal");
    cluster.kubectl("-n shop delete pods --all --grace-period=1")?;
    cluster.run("helm", &["uninstall", "remuda", "--namespace", "kube-system", "--timeout", "2m"])?;
    eventually("clean nodes", &|| {
        let objects = cluster.kubectl("-n kube-system get pods,daemonsets,jobs,roles,clusterroles -o name")?;
        ensure!(!objects.contains("remuda"), "{objects}");
        let left = leftovers(cluster, "n1")? + &leftovers(cluster, "n2")?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })
}

fn install_manifest(cluster: &Cluster) -> Result<()> {
    let manifest = std::fs::read_to_string(MANIFEST)?.replace(API_PLACEHOLDER, "https://192.168.211.1:6443");
    let image = concat!("localhost/remuda:", env!("CARGO_PKG_VERSION"));
    cluster.submit("apply", &manifest.replace(image, "localhost/remuda:lab"))?;
    cluster.kubectl("-n kube-system rollout status daemonset/remuda --timeout=180s")?;
    deploy_services(cluster)
}

#[test]
#[ignore = "needs --full"]
fn uninstalling_cleans_the_nodes_and_the_plain_manifest_installs_again() {
    on_remuda(&["cleanupOnUninstall=true"], &[&uninstall, &install_manifest, &services::matrix]);
}

fn render(values: &str) -> Option<Result<String>> {
    render_with(values, &[])
}

fn render_with(values: &str, more: &[&str]) -> Option<Result<String>> {
    let mut helm = Command::new(programs::find("helm")?);
    helm.args(["template", "remuda", CHART, "--namespace", "kube-system", "--set", values]).args(more);
    Some(output(&mut helm, ""))
}

#[test]
fn the_plain_manifest_is_the_chart_with_its_default_values() {
    let Some(rendered) = render(&format!("apiServer={API_PLACEHOLDER}")) else {
        return remuda_lab::skip("Kubernetes programs are not installed: helm");
    };
    let (manifest, rendered) = (std::fs::read_to_string(MANIFEST).unwrap(), rendered.unwrap());
    let lines = |text: &str| -> Vec<String> {
        text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
    };
    assert_eq!(lines(&manifest), lines(&rendered), "regenerate it as deploy/README.md describes");
    assert!(manifest.contains("imagePullPolicy: Never"));
    assert!(render("apiServer={https://a,https://b}").unwrap().unwrap().contains("--api-server=https://a,https://b\n"));
    for mistake in [
        "dns.egress=true",
        "routing=native,encryption=wireguard",
        "encryption=ipsec",
        "clusterCidr=10.0.0.0/8",
        "apiServer=192.0.2.1",
        "loadBalancer.pool={2001:db8::/120}",
        "loadBalancer.class=remuda.io/pool",
        "dualStack.serviceCIDR=fd00:96::/112",
        "dualStack.enabled=true,dualStack.serviceCIDR=10.96.0.0/16",
    ] {
        assert!(render(&format!("apiServer=https://a,{mistake}")).unwrap().is_err(), "{mistake} was accepted");
    }
}

#[test]
fn a_pool_adds_a_key_and_the_right_to_write_the_status_of_services() {
    let values = "apiServer=https://a,loadBalancer.pool={192.0.2.8/30,192.0.2.20-192.0.2.29}";
    let Some(rendered) = render(values) else {
        return remuda_lab::skip("Kubernetes programs are not installed: helm");
    };
    let (rendered, manifest) = (rendered.unwrap(), std::fs::read_to_string(MANIFEST).unwrap());
    for part in ["--load-balancer-pool=192.0.2.8/30,192.0.2.20-192.0.2.29\n", "services/status", "kind: Secret"] {
        assert!(rendered.contains(part) && !manifest.contains(part), "{part}");
    }
    let rendered = render(&format!("{values},loadBalancer.existingSecret=mine")).unwrap().unwrap();
    assert!(rendered.contains("{name: \"mine\", key: key}") && !rendered.contains("kind: Secret"));
    // `helm upgrade --reuse-values` from an older chart has no such section.
    assert!(render("apiServer=https://a,loadBalancer=null").unwrap().is_ok());
}

#[test]
fn the_agent_advertises_the_ipv4_address_and_serves_probes_at_the_first_address() {
    let manifest = std::fs::read_to_string(MANIFEST).unwrap();
    let (script, _) = manifest.split_once("- |\n").unwrap().1.split_once("- sh\n").unwrap();
    // It prints the command line instead of starting the agent.
    let script = script.replace("exec ", "echo ");
    let start = |ips: &str| output(Command::new("sh").args(["-c", &script, "sh", "agent"]).env("NODE_IPS", ips), "");
    for (ips, probed) in
        [("192.0.2.1", "192.0.2.1"), ("192.0.2.1,2001:db8::1", "192.0.2.1"), ("2001:db8::1,192.0.2.1", "[2001:db8::1]")]
    {
        assert_eq!(start(ips).unwrap(), format!("remuda agent --advertise=192.0.2.1 --metrics-listen={probed}:8444\n"));
    }
    assert!(start("2001:db8::1").unwrap_err().to_string().contains("has only 2001:db8::1"));
}

#[test]
fn the_values_for_k3s_set_its_ranges_and_keep_the_default_directories() {
    let Some(rendered) = render_with("apiServer=https://a", &["--values", &format!("{CHART}/values-k3s.yaml")]) else {
        return remuda_lab::skip("Kubernetes programs are not installed: helm");
    };
    let rendered = rendered.unwrap();
    for part in [
        "--cluster-cidr=10.42.0.0/16",
        "--service-cidr=10.43.0.0/16",
        "--cluster-dns=10.43.0.10",
        "path: \"/opt/cni/bin\"",
    ] {
        assert!(rendered.contains(part), "{part}");
    }
}

//! `remuda cni`, and the agent's flags for the CNI plugin and for Kubernetes.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use remuda_agent::admin;
use remuda_agent::kubernetes::{MARKER_FILE, await_daemon_set, clean_node};
use remuda_agent::options::{CniOptions, ExtraOptions, KubernetesOptions};
use remuda_cni::config::DEFAULT_DATA_DIR;
use remuda_cni::install::{DEFAULT_BIN_DIR, DEFAULT_CONF_DIR, Directories};

use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::out;

pub const EXAMPLES: &str = "Examples:
  kubectl -n kube-system exec POD -- remuda cni uninstall
                                   remove Remuda from the Kubernetes node of that agent pod
  sudo remuda cni uninstall        on a fleet's host, remove only the plugin and its configuration

The agent installs the plugin when it runs with --cni or --kubernetes.";

/// An agent that has removed its dataplane cleans its data directory within this time.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Remove the CNI plugin; on a Kubernetes node, also remove the pod network
    #[command(after_help = EXAMPLES)]
    Uninstall(UninstallArgs),
    /// Wait until every pod of a DaemonSet is ready, for the Helm chart's cleanup (internal)
    #[command(hide = true)]
    AwaitDaemonSet {
        /// Name of the DaemonSet, in this pod's namespace
        name: String,
        /// URL of the Kubernetes API server
        #[arg(long, value_name = "URL")]
        api_server: String,
    },
}

#[derive(clap::Args)]
pub struct UninstallArgs {
    /// Directory of the CNI plugins
    #[arg(long, value_name = "DIR", default_value = DEFAULT_BIN_DIR)]
    cni_bin_dir: PathBuf,
    /// Directory of the CNI configurations
    #[arg(long, value_name = "DIR", default_value = DEFAULT_CONF_DIR)]
    cni_conf_dir: PathBuf,
    /// The agent's data directory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    data_dir: PathBuf,
}

/// The agent's settings from `--cni`, `--cni-bin-dir` and `--cni-conf-dir`.
pub fn options(is_on: bool, bin_dir: Option<&Path>, conf_dir: Option<&Path>) -> Result<Option<CniOptions>, Failure> {
    if !is_on && bin_dir.or(conf_dir).is_some() {
        return Err(Failure::usage("--cni-bin-dir and --cni-conf-dir require --cni or --kubernetes"));
    }
    Ok(is_on.then(|| CniOptions {
        bin_dir: bin_dir.unwrap_or(Path::new(DEFAULT_BIN_DIR)).into(),
        conf_dir: conf_dir.unwrap_or(Path::new(DEFAULT_CONF_DIR)).into(),
    }))
}

#[derive(Clone, Debug, clap::Args)]
pub struct KubernetesArgs {
    /// Provide the pod network and the services of a Kubernetes node, without a server
    #[arg(long, conflicts_with_all = ["server", "token_file", "assignment", "hollow", "labels", "cpu", "memory", "docker"])]
    kubernetes: bool,
    /// Name of this node's Node object [default: NODE_NAME, or else --name]
    #[arg(long, value_name = "NAME", requires = "kubernetes")]
    node_name: Option<String>,
    /// URL of the Kubernetes API server, at an address that works without kube-proxy; separate several with commas
    #[arg(long, value_name = "URL", requires = "kubernetes")]
    api_server: Option<String>,
    /// Range that contains the pod CIDRs of all nodes; repeatable [default: 10.244.0.0/16]
    #[arg(long, value_name = "CIDR", requires = "kubernetes", value_delimiter = ',')]
    cluster_cidr: Vec<Ipv4Network>,
    /// First range of the cluster's ClusterIPs [default: from the ServiceCIDR objects, or else 10.96.0.0/12]
    #[arg(long, value_name = "CIDR", requires = "kubernetes")]
    service_cidr: Option<Ipv4Network>,
    /// Give pods and Services IPv6 as well, in a dual-stack Kubernetes cluster
    #[arg(long, requires = "kubernetes")]
    dual_stack: bool,
    /// First range of the cluster's IPv6 ClusterIPs [default: from the ServiceCIDR objects]
    #[arg(long, value_name = "CIDR", requires = "dual_stack")]
    service_cidr6: Option<ipnetwork::Ipv6Network>,
    /// The cluster's DNS domain [default: cluster.local]
    #[arg(long, value_name = "DOMAIN", requires = "kubernetes")]
    cluster_domain: Option<String>,
    /// Address of the DNS server that the kubelet gives to pods [default: 10.96.0.10]
    #[arg(long, value_name = "IP", requires = "kubernetes")]
    cluster_dns: Option<Ipv4Addr>,
    /// Encryption of pod traffic between Kubernetes nodes; `transition` works beside both other modes [default: off]
    #[arg(long, value_name = "MODE", requires = "kubernetes", value_parser = ["off", "transition", "wireguard"])]
    encryption: Option<String>,
    /// Range of clients that may route to pods and cluster IPs through any node; repeatable
    #[arg(long, value_name = "CIDR", requires = "kubernetes", value_delimiter = ',')]
    routed_clients: Vec<Ipv4Network>,
    /// If identity, NetworkPolicy treats a pod that connects to a node port as if it had connected directly [default: either]
    #[arg(long, value_name = "MODE", requires = "kubernetes", value_parser = ["either", "identity"])]
    published_policy: Option<String>,
    /// If enforce, a pod whose egress is isolated needs a NetworkPolicy rule for DNS [default: exempt]
    #[arg(long, value_name = "MODE", requires = "kubernetes", value_parser = ["exempt", "enforce"])]
    dns_egress: Option<String>,
    /// Where the connections of pods to services are translated; sidecar meshes need per-packet [default: socket]
    #[arg(long, value_name = "MODE", requires = "kubernetes", value_parser = ["socket", "per-packet"])]
    service_translation: Option<String>,
    /// If native, pod traffic between Kubernetes nodes on one subnet is sent without the tunnel [default: vxlan]
    #[arg(long, value_name = "MODE", requires = "kubernetes", value_parser = ["vxlan", "native"])]
    routing: Option<String>,
    /// Use direct server return for Services without the annotation remuda.io/dsr
    #[arg(long, requires = "kubernetes")]
    dsr: bool,
    /// Addresses for LoadBalancer Services, as CIDR or FIRST-LAST; repeatable; needs REMUDA_GOSSIP_KEY
    #[arg(long, value_name = "RANGE", requires = "kubernetes", value_delimiter = ',', value_parser = address_range)]
    load_balancer_pool: Vec<RangeInclusive<Ipv4Addr>>,
    /// loadBalancerClass of the Services that use the pool [default: Services without a class]
    #[arg(long, value_name = "CLASS", requires = "load_balancer_pool")]
    load_balancer_class: Option<String>,
}

fn address_range(text: &str) -> Result<RangeInclusive<Ipv4Addr>, String> {
    let range = match text.split_once('-') {
        Some((first, last)) => first.parse().ok().zip(last.parse().ok()).map(|(first, last)| first..=last),
        None => {
            let block = text.parse::<Ipv4Network>().ok().filter(|block| block.ip() == block.network());
            block.map(|block| block.network()..=block.broadcast())
        }
    };
    let help = "expected an ascending IPv4 range such as 192.0.2.200-192.0.2.220, or a CIDR without host bits";
    range.filter(|range| !range.is_empty()).ok_or_else(|| help.to_owned())
}

impl KubernetesArgs {
    /// `None` without `--kubernetes`.
    pub fn options(&self) -> Option<KubernetesOptions> {
        self.kubernetes.then(|| KubernetesOptions {
            api_server: self.api_server.clone(),
            cluster_cidrs: self.cluster_cidr.clone(),
            service_cidr: self.service_cidr,
            is_dual_stack: self.dual_stack,
            service_cidr6: self.service_cidr6,
            cluster_domain: self.cluster_domain.clone().unwrap_or_else(|| "cluster.local".to_owned()),
            cluster_dns: self.cluster_dns.unwrap_or(Ipv4Addr::new(10, 96, 0, 10)),
            wireguard: matches!(self.encryption.as_deref(), Some("wireguard" | "transition")),
            routed_clients: self.routed_clients.clone(),
            is_published_by_identity: self.published_policy.as_deref() == Some("identity"),
            is_dns_restricted: self.dns_egress.as_deref() == Some("enforce"),
            is_per_packet: self.service_translation.as_deref() == Some("per-packet"),
            routes_natively: self.routing.as_deref() == Some("native"),
            has_dsr: self.dsr,
            balancer_pool: self.load_balancer_pool.clone(),
            balancer_class: self.load_balancer_class.clone().unwrap_or_default(),
        })
    }

    pub(super) fn extra_options(&self) -> ExtraOptions {
        let mut extra = ExtraOptions::default();
        extra.is_encryption_optional = self.encryption.as_deref() == Some("transition");
        extra
    }

    /// Unlike the name of a fleet's host, it may contain dots.
    pub fn node_name(&self) -> Option<String> {
        let of_environment = || std::env::var("NODE_NAME").ok().filter(|name| self.kubernetes && !name.is_empty());
        self.node_name.clone().or_else(of_environment)
    }
}

/// Runs the CNI plugin, if a container runtime has started this process as that.
pub fn run_as_plugin() -> Option<ExitCode> {
    remuda_cni::plugin::is_invoked().then(|| remuda_cni::plugin::main(&remuda_agent::kernel::raise_loopback))
}

pub async fn run(command: Command) -> Outcome {
    match command {
        Command::Uninstall(args) => uninstall(args).await,
        Command::AwaitDaemonSet { name, api_server } => {
            let awaited = await_daemon_set(&name, &api_server).await;
            awaited.map(|()| ExitCode::SUCCESS).map_err(|error| Failure::multiline(&format!("{error:#}")))
        }
    }
}

async fn uninstall(UninstallArgs { cni_bin_dir, cni_conf_dir, data_dir }: UninstallArgs) -> Outcome {
    let is_node = data_dir.join(MARKER_FILE).exists();
    // The configuration goes first, so that the runtime starts no further pod on this network.
    let removed = Directories { bin: &cni_bin_dir, conf: &cni_conf_dir }.uninstall().cannot("remove the CNI plugin")?;
    for path in &removed {
        out(&format!("Removed {}\n", path.display()))?;
    }
    if is_node {
        clean(&data_dir).await?;
        out("Removed the pod network. Restart this node's pods once another network plugin is installed.\n")?;
    } else if removed.is_empty() {
        out("The CNI plugin is not installed.\n")?;
    } else {
        errln!("an agent that runs with --cni installs the plugin again when it starts");
    }
    Ok(ExitCode::SUCCESS)
}

async fn clean(data_dir: &Path) -> Result<(), Failure> {
    let failed = |why: &str| {
        Failure::multiline(&format!("cannot remove the pod network: {why}"))
            .advice("fix the cause and run `remuda cni uninstall` again; it continues where it stopped")
    };
    let Ok(answer) = admin::ask(&data_dir.join(admin::SOCKET), "leave").await else {
        return clean_node(data_dir).await.map_err(|error| failed(&format!("{error:#}")));
    };
    if let Some(error) = answer["error"].as_str() {
        return Err(failed(error));
    }
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    while data_dir.join(MARKER_FILE).exists() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_a_block_a_range_or_one_address() {
        let ip = |last| Ipv4Addr::new(192, 0, 2, last);
        for (text, first, last) in [("192.0.2.8/30", 8, 11), ("192.0.2.3-192.0.2.9", 3, 9), ("192.0.2.7", 7, 7)] {
            assert_eq!(address_range(text), Ok(ip(first)..=ip(last)));
        }
        for text in ["192.0.2.9/30", "192.0.2.9-192.0.2.3", "192.0.2.3-9", "2001:db8::/120", ""] {
            assert!(address_range(text).is_err(), "{text}");
        }
    }
}

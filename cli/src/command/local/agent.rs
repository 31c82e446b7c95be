//! `remuda agent`: this host's part of the fleet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use ipnetwork::IpNetwork;
use remuda_agent::kernel::{ARENA_BYTES_MAX, ARENA_BYTES_MIN};
use remuda_agent::{AgentOptions, AssignmentSource, FlowRates, Xdp, hollow};

use crate::command::local::cni::{self, KubernetesArgs};
use crate::command::local::logging;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;

pub const EXAMPLES: &str = "Examples:
  echo TOKEN | remuda agent --server 192.0.2.1:8443 --token-file -
                                            the line that `remuda server` and `remuda token create` print
  remuda agent --server 192.0.2.1:8443      a host that has already joined needs no token
  remuda agent --server 192.0.2.1:8443 --token-file token --label zone=a --cpu 4 --memory 8G
  remuda agent --server 192.0.2.1:8443 --token-file token --advertise 203.0.113.7
                                            join from behind 1:1 NAT, as on a cloud instance
  remuda agent --server 192.0.2.1:8443 --dns-listen 0.0.0.0:53 --dns-allow 192.0.2.0/24
                                            let an office resolver query remuda.internal
  remuda agent --assignment host.yaml       run without a server; the file is reloaded when it changes
  remuda agent --server 192.0.2.1:8443 --cni
                                            let podman and containerd attach containers to the fleet
  remuda agent --kubernetes --api-server https://192.0.2.1:6443
                                            run in a DaemonSet, as the cluster's pod network and kube-proxy
  remuda agent --hollow 250 --name rack1 --data-dir /tmp/rack1 --server 192.0.2.1:8443 --token-file token
                                            simulate the hosts rack1-1 to rack1-250 to load-test a server

To run the agent as a systemd service, use `remuda join`.";

pub const DEFAULT_DATA_DIR: &str = "/var/lib/remuda/agent";

/// What a host says of itself; the same for an agent on its own and beside a server.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct HostArgs {
    /// Name of this host in the fleet [default: its hostname]
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    pub name: Option<String>,
    /// Address at which other hosts reach this one, for the tunnel and the API. Behind 1:1 NAT, give the public
    /// address. With an IPv6 address, the host uses only IPv6 to reach other hosts [default: the address of the
    /// interface with the default route, IPv4 if there is one]
    #[arg(long, value_name = "IP")]
    pub advertise: Option<IpAddr>,
    /// Local address that 1:1 NAT translates to --advertise [default: if --advertise is a public address on no
    /// interface, the address of the interface with the default route]
    #[arg(long, value_name = "IP", requires = "advertise")]
    pub private_ip: Option<Ipv4Addr>,
    /// Interface that serves published ports; repeatable. The tunnel and outbound traffic use other interfaces too
    /// [default: every interface with an address, except Docker's bridges]
    #[arg(long = "uplink", value_name = "INTERFACE")]
    pub uplinks: Vec<String>,
    /// MTU of the network between hosts, if it is smaller than that of the interface. Containers get 50 bytes less
    /// than the smallest MTU in the fleet [default: the interface's MTU]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(MTU_MIN_BYTES..=65_535))]
    pub mtu: Option<u32>,
    /// UDP port of the tunnel. The server sets it for the whole fleet and stores it; on other hosts, the flag only
    /// selects the port to check. `init` chooses a free port, and `join` learns the fleet's [default: 4789]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub tunnel_port: Option<u16>,
    /// XDP mode for published ports: `native` runs in the driver, `generic` in the network stack, `off` uses only tc,
    /// and `auto` selects native XDP at a boot if it keeps the interface's offloads, and otherwise tc
    #[arg(long, value_name = "MODE", value_enum, env = "REMUDA_XDP", default_value_t)]
    pub xdp: XdpMode,
    /// Host label for placement constraints; repeatable
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = quantity::label)]
    pub labels: Vec<(String, String)>,
    /// CPU cores that the scheduler may allocate on this host [default: all]
    #[arg(long, value_name = "N", value_parser = quantity::cpu_cores)]
    pub cpu: Option<f64>,
    /// Memory that the scheduler may allocate on this host [default: all]
    #[arg(long, value_name = "SIZE", value_parser = quantity::memory_bytes)]
    pub memory: Option<u64>,
    /// Memory for the Maglev tables of all published ports, from 1M to 1G, allocated at once [default: as needed,
    /// up to 1/128 of the host's memory; that limit is at least 8M and at most 64M]
    #[arg(long, value_name = "SIZE", value_parser = ring_arena)]
    pub ring_arena: Option<u64>,
    /// Docker socket, or `none` to run without Docker [default: DOCKER_HOST if it is a unix:// address, otherwise
    /// /var/run/docker.sock]
    #[arg(long, value_name = "SOCKET|none", value_parser = docker_socket)]
    pub docker: Option<String>,
    /// Size of each connection tracking table. External connections and those of virtual machines in containers have
    /// separate tables, as do IPv4 and IPv6. A full table evicts closed, half-open and abandoned connections and UDP
    /// flows. As a last resort, it evicts connections whose entry was recovered, and idle or half-closed ones of
    /// virtual machines [default: 16384 per GiB of memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1024..=16_777_216))]
    pub conntrack_max: Option<u32>,
    /// Rate limit for new external connections to one published port, per second and CPU core; excess connections are
    /// dropped, and 0 disables the limit [default: 100000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=FLOW_RATE_MAX))]
    pub port_rate: Option<u32>,
    /// Rate limit for new connections from one container to VIPs, per second and CPU core. It applies only to traffic
    /// that is translated per packet (connected UDP sockets, raw sockets, virtual machines in containers); 0 disables it
    /// [default: 2000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=FLOW_RATE_MAX))]
    pub container_rate: Option<u32>,
    /// Address on which the agent serves /metrics, /healthz and /readyz, without authentication [default:
    /// 127.0.0.1:8444]
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub metrics_listen: Option<SocketAddr>,
    /// Serve the zone remuda.internal on this address, over UDP and TCP, to clients outside the overlay; may be
    /// repeated. 0.0.0.0 and `::` mean the loopback and uplink addresses
    #[arg(long, value_name = "ADDR:PORT")]
    pub dns_listen: Vec<SocketAddr>,
    /// Range of clients that may query --dns-listen; may be repeated. All others get REFUSED [default: only this host]
    #[arg(long, value_name = "CIDR", requires = "dns_listen")]
    pub dns_allow: Vec<IpNetwork>,
    /// Log each dataplane decision with its hook, verdict, drop reason and addresses. For debugging; it slows traffic
    #[arg(long)]
    pub bpf_log: bool,
    /// Install and serve the CNI plugin, with which podman and containerd attach containers to the fleet's network
    #[arg(long)]
    pub cni: bool,
    /// Directory in which the container runtime looks for CNI plugins [default: /opt/cni/bin]
    #[arg(long, value_name = "DIR")]
    pub cni_bin_dir: Option<PathBuf>,
    /// Directory in which the container runtime looks for CNI configurations [default: /etc/cni/net.d]
    #[arg(long, value_name = "DIR")]
    pub cni_conf_dir: Option<PathBuf>,
}

/// IPv4's minimum of 576 bytes, plus the tunnel's headers.
const MTU_MIN_BYTES: i64 = 626;
/// More than a core can begin.
const FLOW_RATE_MAX: i64 = 10_000_000;

/// What `--xdp` takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum XdpMode {
    #[default]
    Auto,
    Native,
    Generic,
    Off,
}

/// The flags that `remuda join` passes on to the agent's service.
#[derive(Clone, Debug, clap::Args)]
pub struct ServiceArgs {
    #[command(flatten)]
    pub host: HostArgs,
    /// Directory for the agent's identity and state
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    pub data_dir: PathBuf,
    /// Log filter in RUST_LOG syntax, for example `debug` [default: info]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Address of a server, or of several separated by commas; the agent learns the others
    #[arg(long, value_name = "ADDRESS:PORT", conflicts_with = "assignment")]
    pub server: Option<String>,
    /// File that contains the join token, or `-` for standard input; needed only at the first start
    #[arg(long, value_name = "FILE", conflicts_with = "assignment")]
    pub token_file: Option<PathBuf>,
    #[command(flatten)]
    pub service: ServiceArgs,
    /// Read the assignment from this YAML or JSON file instead of a server
    #[arg(long, value_name = "FILE")]
    pub assignment: Option<PathBuf>,
    /// Simulate this many hosts, named NAME-1, NAME-2 and so on. They join and receive assignments, but load no eBPF
    /// programs and run no containers. `--advertise` sets the first host's address (by default 198.18.0.1)
    #[arg(long, value_name = "HOSTS", conflicts_with = "assignment",
        value_parser = clap::value_parser!(u16).range(1..=i64::from(hollow::HOSTS_MAX)))]
    pub hollow: Option<u16>,
    #[command(flatten)]
    pub cluster: KubernetesArgs,
}

/// Of the first hollow host, where none is given: for measurements, and in nobody's network (RFC 2544).
const HOLLOW_IP: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

pub fn run(args: Args) -> Outcome {
    let options = args.options()?;
    logging::start(args.service.log.as_deref());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().cannot("start")?;
    let ended = match args.hollow {
        Some(count) => runtime.block_on(hollow::run(options, count, first_hollow_ip(args.service.host.advertise)?)),
        None => runtime.block_on(remuda_agent::run_with_extra(options, args.cluster.extra_options())),
    };
    runtime.shutdown_background();
    ended.map(|()| ExitCode::SUCCESS).map_err(|error| Failure::multiline(&format!("{error:#}")))
}

fn first_hollow_ip(advertise: Option<IpAddr>) -> Result<Ipv4Addr, Failure> {
    match advertise.unwrap_or(HOLLOW_IP.into()) {
        IpAddr::V4(ip) => Ok(ip),
        IpAddr::V6(ip) => Err(Failure::usage(format!("--advertise {ip}: simulated hosts need IPv4 addresses"))),
    }
}

impl Args {
    fn options(&self) -> Result<AgentOptions, Failure> {
        if let Some(cluster) = self.cluster.options() {
            let name = self.cluster.node_name().or_else(|| self.service.host.name.clone());
            let host = HostArgs { name, cni: true, docker: Some(NO_ENGINE.into()), ..self.service.host.clone() };
            return host.options(self.service.data_dir.clone(), AssignmentSource::Kubernetes(cluster));
        }
        let source = match (&self.server, &self.assignment) {
            (Some(address), _) => {
                let addresses: Vec<String> = address.split(',').map(server_address).collect::<Result<_, _>>()?;
                AssignmentSource::Server { address: addresses.join(","), token_file: self.token_file.clone() }
            }
            (None, Some(file)) => AssignmentSource::File(file.clone()),
            (None, None) => {
                return Err(Failure::usage("the agent needs the address of a server")
                    .advice("give it with --server ADDRESS:8443, or run without a server with --assignment FILE"));
            }
        };
        self.service.host.options(self.service.data_dir.clone(), source)
    }
}

impl HostArgs {
    /// What an agent with these words on its command line does; the name is this machine's where none is given.
    pub fn options(&self, data_dir: PathBuf, source: AssignmentSource) -> Result<AgentOptions, Failure> {
        Ok(AgentOptions {
            name: self.name.clone().map_or_else(machine_name, Ok)?,
            data_dir,
            advertise: self.advertise,
            private_ip: self.private_ip,
            mtu_bytes: self.mtu,
            tunnel_port: self.tunnel_port,
            uplinks: self.uplinks.clone(),
            labels: self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect(),
            // Both are positive and far below 2^53, so nothing is lost.
            cpu_milli: self.cpu.map(|cores| (cores * 1000.0).round().max(1.0) as u64),
            memory_bytes: self.memory,
            ring_arena_bytes: self.ring_arena,
            docker: self.docker_socket(|name| std::env::var(name).ok()),
            xdp: match self.xdp {
                XdpMode::Auto => Xdp::Auto,
                XdpMode::Native => Xdp::Native,
                XdpMode::Generic => Xdp::Generic,
                XdpMode::Off => Xdp::Off,
            },
            conntrack_max: self.conntrack_max,
            flow_rates: self.flow_rates(),
            metrics_listen: self.metrics_listen,
            bpf_log: self.bpf_log,
            dns_listen: self.dns_listen.clone(),
            dns_allow: self.dns_allow.clone(),
            cni: cni::options(self.cni, self.cni_bin_dir.as_deref(), self.cni_conf_dir.as_deref())?,
            source,
        })
    }

    fn flow_rates(&self) -> FlowRates {
        let usual = FlowRates::default();
        FlowRates {
            port: self.port_rate.unwrap_or(usual.port),
            container: self.container_rate.unwrap_or(usual.container),
        }
    }

    /// None = no engine is used.
    fn docker_socket(&self, variable: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
        if let Some(told) = self.docker.as_deref() {
            return (told != NO_ENGINE).then(|| told.into());
        }
        let of_environment =
            variable("DOCKER_HOST").and_then(|host| Some(PathBuf::from(host.strip_prefix("unix://")?)));
        // An engine may be installed later.
        of_environment.or_else(|| Some(DOCKER_SOCKET.into()))
    }
}

/// Where Docker listens unless it was told otherwise.
pub const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Said instead of a socket.
const NO_ENGINE: &str = "none";

/// An absolute path, with or without `unix://` before it; `none` stays.
fn docker_socket(text: &str) -> Result<String, String> {
    let path = text.strip_prefix("unix://").unwrap_or(text);
    if path == NO_ENGINE || path.starts_with('/') {
        return Ok(path.to_owned());
    }
    Err(format!("expected the absolute path of a Unix socket, such as {DOCKER_SOCKET}, or `none`"))
}

/// 32 KiB for each published port with up to 40 containers.
fn ring_arena(text: &str) -> Result<u64, String> {
    let bytes = quantity::memory_bytes(text)?;
    if (ARENA_BYTES_MIN..=ARENA_BYTES_MAX).contains(&bytes) {
        Ok(bytes)
    } else {
        Err("expected a size from 1M to 1G".into())
    }
}

/// `h1` of `h1.example.org`.
fn machine_name() -> Result<String, Failure> {
    let full = nix::unistd::gethostname().cannot("read the hostname")?;
    let full = full.to_string_lossy().into_owned();
    let name = full.split('.').next().unwrap_or_default();
    match remuda_api::names::check_label(name) {
        Ok(()) => Ok(name.to_owned()),
        Err(why) => {
            Err(Failure::usage(format!("the hostname {full:?} {why}")).advice("choose a name with --name NAME"))
        }
    }
}

/// `192.0.2.1` means `192.0.2.1:8443`.
pub fn server_address(text: &str) -> Result<String, Failure> {
    let in_brackets = |host: &str| host.strip_prefix('[')?.strip_suffix(']')?.parse::<Ipv6Addr>().ok();
    if let Some(ip) = text.parse().ok().or_else(|| in_brackets(text)) {
        return Ok(format!("[{ip}]:8443"));
    }
    let (host, port) = text.rsplit_once(':').unwrap_or((text, "8443"));
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    let is_host = is_name || in_brackets(host).is_some();
    match port.parse::<u16>() {
        Ok(port) if port > 0 && is_host => Ok(format!("{host}:{port}")),
        _ => Err(Failure::usage(format!("{text:?} is not a valid server address"))
            .advice("use ADDRESS:PORT, for example 192.0.2.1:8443 or [2001:db8::1]:8443")),
    }
}

/// A host's name, by the rule of DESIGN.md section 5.
fn host_name(text: &str) -> Result<String, String> {
    remuda_api::names::check_label(text).map_err(|why| format!("the name {why}"))?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_without_a_port_is_at_8443() {
        assert_eq!(server_address("192.0.2.1").unwrap(), "192.0.2.1:8443");
        assert_eq!(server_address("h1.example:9000").unwrap(), "h1.example:9000");
        for text in ["2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:8443"] {
            assert_eq!(server_address(text).unwrap(), "[2001:db8::1]:8443");
        }
        for text in ["", "[h1]:8443", "[2001:db8::1", ":8443", "h1:0", "h1:http", "h1:8443/x", "https://h1:8443"] {
            assert!(server_address(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_engine_is_where_it_is_told_to_be_else_where_docker_host_says_else_where_it_usually_is() {
        let socket = |told: Option<&str>, host: Option<&str>| {
            let args = HostArgs { docker: told.map(str::to_owned), ..HostArgs::default() };
            let found = args.docker_socket(|_| host.map(str::to_owned));
            found.map(|path| path.display().to_string()).unwrap_or_default()
        };
        assert_eq!(socket(Some("none"), Some("unix:///a")), "");
        assert_eq!(socket(Some("/b"), Some("unix:///a")), "/b");
        assert_eq!(socket(None, Some("unix:///a")), "/a");
        assert_eq!(socket(None, Some("tcp://a:2375")), DOCKER_SOCKET);
        assert_eq!(socket(None, None), DOCKER_SOCKET);
        assert!(docker_socket("unix:///run/d.sock").is_ok_and(|path| path == "/run/d.sock"));
        assert!(docker_socket("tcp://a:2375").is_err() && docker_socket("none").is_ok());
    }

    #[test]
    fn cores_become_thousandths() {
        let host = HostArgs {
            name: Some("h1".into()),
            advertise: None,
            uplinks: Vec::new(),
            labels: vec![("zone".into(), "a".into())],
            cpu: Some(0.5),
            memory: None,
            ring_arena: None,
            docker: None,
            xdp: XdpMode::Auto,
            conntrack_max: None,
            port_rate: Some(0),
            ..HostArgs::default()
        };
        let options = host.options("/tmp/x".into(), AssignmentSource::File("/tmp/y".into())).unwrap();
        assert_eq!((options.cpu_milli, options.labels), (Some(500), vec!["zone=a".to_owned()]));
        assert_eq!(
            options.flow_rates,
            FlowRates { port: 0, ..FlowRates::default() },
            "0 is no limit, nothing the usual one"
        );
    }
}

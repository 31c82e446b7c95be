//! Services whose replicas queue their requests and can be slowed, and clients with a fixed arrival rate. The tests, the
//! benchmark and the demo of adaptive balancing use them.

mod replica;
mod traffic;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

pub use self::replica::{PORT, Replica, WORK};
pub use self::traffic::{Answers, Connection, Mix, TIMEOUT, Traffic};
use self::traffic::{Source, Target};
use crate::underlay::EXTERNAL;
use crate::{Lab, wait_for};

pub const STACK: &str = "load";
/// The published port of a stack's first service. The others follow.
const FIRST_PUBLISHED: u16 = 8100;
const START_LIMIT: Duration = Duration::from_secs(60);

/// How clients reach a service. The first two start in a container on each host, and the others outside, to each host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    Name,
    Vip,
    PublishedPort,
    /// The published port at the lab's external address.
    External,
    Route,
    /// Another balancer, which listens on this port of each host.
    Peer(u16),
}

impl Path {
    pub const OURS: [Path; 4] = [Path::Name, Path::Vip, Path::PublishedPort, Path::Route];

    pub fn name(self) -> &'static str {
        match self {
            Path::Name => "name",
            Path::Vip => "VIP",
            Path::PublishedPort => "published port",
            Path::External => "external address",
            Path::Route => "route",
            Path::Peer(_) => "peer",
        }
    }
}

/// The Compose file of services with their names and further keys of `x-remuda`. The containers only lend their namespaces.
pub fn compose(services: &[(&str, &str)], replicas: usize) -> String {
    let sleeper = "command: [sleep, '86400'], stop_grace_period: 1s";
    let mut text = format!("services:\n  client: {{{sleeper}, deploy: {{mode: global}}}}\n");
    for (port, (name, keys)) in (FIRST_PUBLISHED..).zip(services) {
        let route = format!("http: [{{host: {name}.test, port: {PORT}, tls: false}}]");
        let rest = format!("deploy: {{replicas: {replicas}}}, x-remuda: {{{route}, {keys}}}");
        text += &format!("  {name}: {{{sleeper}, ports: ['{port}:{PORT}'], {rest}}}\n");
    }
    text
}

/// Deploys [`compose`], and starts a replica in each container.
pub fn deploy(lab: &Lab, services: &[(&str, &str)], replicas: usize) -> Result<Vec<Service>> {
    let file = lab.dir().join(format!("{STACK}.yml"));
    std::fs::write(&file, compose(services, replicas))?;
    remuda(lab, &["up", "-f", &file.display().to_string(), "-s", STACK])?;
    (FIRST_PUBLISHED..).zip(services).map(|(port, (name, _))| Service::start(lab, name, port, replicas)).collect()
}

pub struct Service {
    name: String,
    /// In the order of their numbers.
    pub replicas: Vec<Replica>,
    vip: SocketAddr,
    /// The network namespace of the client container on each host, in the order of the hosts.
    clients: Vec<String>,
    published: u16,
    outside: String,
    external: IpAddr,
    hosts: Vec<IpAddr>,
}

impl Service {
    fn start(lab: &Lab, name: &str, published: u16, replicas: usize) -> Result<Service> {
        let vip = vip(lab, name)?;
        let clients = lab.host_names().into_iter().map(|host| client(lab, host)).collect::<Result<_>>()?;
        let hosts = lab.state.hosts.iter().map(|host| host.underlay_ip.parse()).collect::<Result<_, _>>()?;
        let (name, outside) = (name.to_owned(), lab.netns("client")?);
        let mut service = Service {
            name,
            replicas: Vec::new(),
            vip,
            clients,
            published,
            outside,
            external: EXTERNAL.parse()?,
            hosts,
        };
        (0..replicas).try_for_each(|_| service.add_replica(lab))?;
        Ok(service)
    }

    /// Starts a replica in the container with the next number, when that runs.
    pub fn add_replica(&mut self, lab: &Lab) -> Result<()> {
        let name = format!("{STACK}-{}-{}", self.name, self.replicas.len() + 1);
        let (namespace, container) = running(lab, |one| one["name"] == name.as_str())?;
        self.replicas.push(Replica::start(&namespace, self.replicas.len(), &container)?);
        Ok(())
    }

    /// Starts clients that together open this many connections per second.
    pub fn traffic(&self, path: Path, per_second: f64, mix: Mix) -> Traffic {
        self.traffic_from(0..self.hosts.len(), path, per_second, mix)
    }

    /// The same from, or through, some of the hosts.
    pub fn traffic_from(&self, hosts: std::ops::Range<usize>, path: Path, per_second: f64, mix: Mix) -> Traffic {
        Traffic::start(hosts.map(|host| self.source(host, path)).collect(), per_second, mix)
    }

    /// Opens a connection that stays open.
    pub fn connect(&self, host: usize, path: Path) -> Result<Connection> {
        let source = self.source(host, path);
        Ok(crate::netns::inside(&source.namespace, || source.connect())??)
    }

    /// Waits until a request succeeds on each host.
    pub fn wait_until_served(&self, path: Path) -> Result<()> {
        (0..self.hosts.len()).try_for_each(|host| {
            let what = format!("{} is served by {}", self.name, path.name());
            wait_for(&what, START_LIMIT, || Ok(Some(self.connect(host, path)?.request(0)?))).map(drop)
        })
    }

    fn source(&self, host: usize, path: Path) -> Source {
        let at = |port: u16| (self.outside.clone(), Target::Address(SocketAddr::new(self.hosts[host], port)));
        let (namespace, target) = match path {
            Path::Name => (self.clients[host].clone(), Target::Name(self.name.clone())),
            Path::Vip => (self.clients[host].clone(), Target::Address(self.vip)),
            Path::PublishedPort => at(self.published),
            Path::External => (self.outside.clone(), Target::Address(SocketAddr::new(self.external, self.published))),
            Path::Route => at(80),
            Path::Peer(port) => at(port),
        };
        Source { namespace, target, host: format!("{}.test", self.name) }
    }
}

pub fn vip(lab: &Lab, service: &str) -> Result<SocketAddr> {
    let found: Value = serde_json::from_str(&remuda(lab, &["inspect", &format!("{STACK}/{service}")])?)?;
    Ok(SocketAddr::new(found["vip"].as_str().context("the service has no VIP")?.parse()?, PORT))
}

/// The network namespace of a host's client container.
pub fn client(lab: &Lab, host: &str) -> Result<String> {
    Ok(running(lab, |one| one["service"] == "client" && one["host"] == host)?.0)
}

/// The network namespace and the listing of a container of the stack, when it runs.
fn running(lab: &Lab, is_wanted: impl Fn(&Value) -> bool) -> Result<(String, Value)> {
    wait_for("a container runs", START_LIMIT, || {
        let all: Vec<Value> = serde_json::from_str(&remuda(lab, &["ps", "-o", "json"])?)?;
        let found = all.into_iter().find(|one| one["stack"] == STACK && one["state"] == "running" && is_wanted(one));
        Ok(found.and_then(|one| Some((format!("/proc/{}/ns/net", one["pid"].as_u64()?), one))))
    })
}

/// The output of a command that must succeed.
pub fn remuda(lab: &Lab, args: &[&str]) -> Result<String> {
    let output = lab.remuda(args)?;
    ensure!(output.status.success(), "remuda {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

//! Services as their names tell them: VIP, members, ports.

use std::net::IpAddr;
use std::sync::Arc;

use remuda_api::assignment::{Endpoint, Service as ServiceRecord};
use remuda_api::names::container_name;
use remuda_api::spec::Protocol;

use super::links::is_alias;
use super::{Label, Link, Local, View, label};
use crate::view::manner::Manner;

#[derive(Debug, Default)]
pub(crate) struct Service {
    pub(crate) id: u32,
    /// Lower case, as its stack.
    name: Box<str>,
    stack: Box<str>,
    pub(crate) vip: Option<Member>,
    pub(crate) answers_vip: bool,
    /// It has `endpoint_mode: dnsrr`, so its name lists the containers in a fleet with IPv6 too.
    pub(crate) insists_on_list: bool,
    /// Those that serve, each address once, in endpoint order; of an external service, what it leads to.
    pub(crate) members: Vec<Member>,
    /// Where it has a last resort: those that do not serve and run, as far as the fleet's records say. What this host knows
    /// sooner ([`Local::gone`]) may be a bad check as well as an end.
    pub(crate) spare: Vec<Member>,
    has_last_resort: bool,
    /// Containers that run but are not among `members`.
    unready_ips: Vec<IpAddr>,
    /// Whether `tasks.` and container names also resolve to containers that run but do not serve.
    includes_unhealthy: bool,
    /// Replica number and name of each container. Empty if the server is too old to send the numbers.
    replicas: Vec<(u32, Label)>,
    pub(crate) manner: Manner,
    pub(crate) ports: Vec<Port>,
    /// Where web clients go that know its name alone.
    pub(crate) web: Option<Web>,
    /// Services found below its name, or in its place.
    pub(super) links: Vec<Link>,
    /// It is nothing but a name for others.
    pub(super) is_alias: bool,
    /// The name outside of the fleet that an external service leads to, without the final dot.
    pub(crate) alias: Option<String>,
}

/// An address behind a service's name.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) ip: IpAddr,
    /// Full name that leads there, without the final dot.
    pub(crate) name: Arc<str>,
    /// A container of this host.
    pub(crate) is_near: bool,
}

/// Where members are connected to.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) number: u16,
    pub(crate) protocol: Protocol,
    /// Lower case; empty = none.
    name: Label,
    speaks: Option<Speaks>,
}

/// What web clients speak, by the words that Compose files and Kubernetes have for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speaks {
    Http,
    Https,
    /// HTTP/2 over TLS.
    Http2,
}

/// A port for web clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Web {
    pub(crate) port: u16,
    pub(crate) speaks: Speaks,
}

impl Speaks {
    /// A port that does not say what is spoken there may be called by it.
    fn read(name: &str, app_protocol: &str) -> Option<Speaks> {
        let word = if app_protocol.is_empty() { name } else { app_protocol };
        let words = [("http", Speaks::Http), ("https", Speaks::Https), ("h2", Speaks::Http2)];
        words.into_iter().find(|(known, _)| word.eq_ignore_ascii_case(known)).map(|(_, speaks)| speaks)
    }

    pub(crate) fn has_tls(self) -> bool {
        self != Speaks::Http
    }

    /// The port of a URL that names none.
    pub(crate) fn default_port(self) -> u16 {
        if self.has_tls() { 443 } else { 80 }
    }
}

impl Port {
    /// By its number or its name; `called` is in lower case.
    pub(crate) fn is(&self, called: &[u8], protocol: Protocol) -> bool {
        let is_called = || *self.name == *called || self.number.to_string().as_bytes() == called;
        self.protocol == protocol && !called.is_empty() && is_called()
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.web().is_some_and(|web| web.speaks.has_tls())
    }

    pub(crate) fn web(&self) -> Option<Web> {
        let speaks = self.speaks.filter(|_| self.protocol == Protocol::Tcp)?;
        Some(Web { port: self.number, speaks })
    }
}

/// With TLS before those without, then at the default port, then the first.
fn web(ports: &[Port]) -> Option<Web> {
    let ports = ports.iter().filter_map(Port::web);
    ports.min_by_key(|web| (!web.speaks.has_tls(), web.port != web.speaks.default_port()))
}

impl Service {
    /// Its stack and its name, in lower case.
    pub(crate) fn names(&self) -> (&str, &str) {
        (&self.stack, &self.name)
    }

    /// What the plain name leads to.
    pub(crate) fn plain(&self) -> &[Member] {
        match self.vip {
            Some(_) if self.answers_vip => self.vip.as_slice(),
            _ => &self.members,
        }
    }

    /// The addresses behind `peers.`: all running containers, whatever their health.
    pub(crate) fn peers(&self) -> impl Iterator<Item = IpAddr> {
        self.members.iter().map(|member| member.ip).chain(self.unready_ips.iter().copied())
    }

    /// The addresses behind `tasks.`.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = IpAddr> {
        self.peers().take(if self.includes_unhealthy { usize::MAX } else { self.members.len() })
    }
}

impl View {
    /// The address of the `n`th replica while it serves (inner), if there is one (outer).
    pub(crate) fn replica(&self, service: &Service, n: u32) -> Option<Option<IpAddr>> {
        self.container_of(&self.replica_name(service, n)?, service.stack.as_bytes())
    }

    /// The name of the container that stands for replica `n`. A replica has two during a start-first update: one with an
    /// address is preferred, and then the one without a suffix.
    pub(crate) fn replica_name(&self, service: &Service, n: u32) -> Option<Label> {
        if service.replicas.is_empty() {
            return Some(label(&container_name(&service.stack, &service.name, n)));
        }
        let names = service.replicas.iter().filter(|(replica, _)| *replica == n).map(|(_, name)| name);
        names.min_by_key(|name| (self.container(name).flatten().is_none(), name.len())).cloned()
    }

    pub(super) fn take_services(&mut self, records: &[ServiceRecord]) {
        for record in records {
            let service = self.read_service(record);
            if let Some(vip) = &service.vip {
                self.reverse.insert(vip.ip, (Arc::clone(&vip.name), record.id));
            }
            let at = self.place(service);
            self.positions.insert(record.id, at);
            self.stacks.entry(label(&record.stack)).or_default().services.insert(label(&record.name), at);
            for attachment in &record.networks {
                let names = self.networks.entry(label(&attachment.network)).or_default();
                for name in attachment.aliases.iter().chain([&record.name]) {
                    names.entry(label(name)).or_default().push(at);
                }
            }
        }
    }

    /// Without the members that are containers: these come with the endpoints.
    fn read_service(&mut self, record: &ServiceRecord) -> Service {
        // The name goes before what it leads to.
        let vip = if record.leaving { "" } else { &record.vip };
        let vip = self.read(format_args!("VIP of {}/{}", record.stack, record.name), vip);
        let vip_name = || self.full_name(&format!("vip.{}", record.name), &record.stack).into();
        let vip = vip.map(|ip| Member { ip, name: vip_name(), is_near: false });
        let name: Arc<str> = self.full_name(&record.name, &record.stack).into();
        let mut members: Vec<Member> = Vec::new();
        for text in &record.addresses {
            let ip = self.read(format_args!("address of {}/{}", record.stack, record.name), text);
            let ip = ip.filter(|ip| members.iter().all(|member| member.ip != *ip));
            members.extend(ip.map(|ip| Member { ip, name: Arc::clone(&name), is_near: false }));
        }
        let ports = ports(record);
        let alias = Some(record.hostname.trim_end_matches('.').to_owned()).filter(|name| !name.is_empty());
        Service {
            id: record.id,
            name: record.name.to_ascii_lowercase().into(),
            stack: record.stack.to_ascii_lowercase().into(),
            vip,
            answers_vip: record.endpoint_mode == "vip",
            insists_on_list: record.dns.as_ref().is_some_and(|asked| !asked.order.is_empty()),
            members,
            spare: Vec::new(),
            // Those of a service that leaves are on their way out.
            has_last_resort: !record.leaving && record.dns.as_ref().is_some_and(|asked| asked.last_resort),
            unready_ips: Vec::new(),
            includes_unhealthy: record.dns.as_ref().is_some_and(|asked| asked.include_unhealthy),
            replicas: Vec::new(),
            manner: record.dns.as_ref().map(Manner::read).unwrap_or_default(),
            web: web(&ports),
            ports,
            links: Link::read(&record.links),
            is_alias: is_alias(record),
            alias,
        }
    }

    fn place(&mut self, service: Service) -> usize {
        let at = self.free.pop().unwrap_or_else(|| {
            self.services.push(Service::default());
            self.services.len() - 1
        });
        self.services[at] = service;
        at
    }

    /// `stack`: the one of its service; none if that is not known.
    pub(super) fn take_endpoint(&mut self, endpoint: &Endpoint, stack: Option<&str>, local: &Local) {
        let ip = self.read(format_args!("address of container {}", endpoint.name), &endpoint.ip);
        let is_reachable = !self.unreachable_nodes.contains(&endpoint.node_id);
        let serves = endpoint.serving && !endpoint.draining && is_reachable && !local.gone.contains(&endpoint.id);
        self.containers.insert(label(&endpoint.name), (ip.filter(|_| serves), endpoint.service_id));
        let (Some(&at), Some(stack)) = (self.positions.get(&endpoint.service_id), stack) else {
            let (name, service) = (&endpoint.name, endpoint.service_id);
            self.complaints.push(format!("container {name}: its service id {service} is not in the assignment"));
            return;
        };
        self.stacks.entry(label(stack)).or_default().containers.insert(label(&endpoint.name));
        self.index_container(endpoint, at, ip.filter(|_| is_reachable), serves);
        let Some(ip) = ip else { return };
        let name: Arc<str> = self.full_name(&endpoint.name, stack).into();
        if !endpoint.host_network {
            self.reverse.insert(ip, (Arc::clone(&name), endpoint.service_id));
        }
        let is_near = endpoint.node_id == self.node_id;
        let service = &mut self.services[at];
        let list = match serves {
            true => &mut service.members,
            false if !is_reachable => return,
            // One that runs and is unhealthy is told as draining, like one that is about to stop.
            false if service.has_last_resort && (endpoint.serving || endpoint.draining && !endpoint.silent) => {
                &mut service.spare
            }
            false => return,
        };
        // Overlay addresses are unique; only members on their host's network may share one.
        if !endpoint.host_network || list.iter().all(|member| member.ip != ip) {
            list.push(Member { ip, name, is_near });
        }
    }

    /// Adds a container to its replica number, its host name and the peers of its service.
    fn index_container(&mut self, endpoint: &Endpoint, service_index: usize, ip: Option<IpAddr>, is_serving: bool) {
        let service = &mut self.services[service_index];
        let ip = ip.filter(|_| is_serving || endpoint.is_running && !endpoint.silent);
        if endpoint.replica != 0 {
            service.replicas.push((endpoint.replica, label(&endpoint.name)));
        }
        if !is_serving {
            service.unready_ips.extend(ip);
            if service.includes_unhealthy {
                self.containers.insert(label(&endpoint.name), (ip, endpoint.service_id));
            }
        }
        self.hostnames.add(endpoint, service_index, ip, is_serving);
    }
}

/// Those a member, or a balancer's VIP, is connected to. What is no port is left out: the agent refuses such records.
fn ports(record: &ServiceRecord) -> Vec<Port> {
    let is_balancer = record.kind == "balancer";
    let port = |port: &remuda_api::assignment::ServicePort| {
        let number = u16::try_from(if is_balancer { port.source } else { port.target }).ok()?;
        let protocol = [Protocol::Tcp, Protocol::Udp].into_iter().find(|known| known.name() == port.protocol)?;
        let speaks = Speaks::read(&port.name, &port.app_protocol);
        (number != 0).then(|| Port { number, protocol, name: label(&port.name), speaks })
    };
    record.ports.iter().filter_map(port).collect()
}

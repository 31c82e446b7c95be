//! Builds the records of one Service.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use remuda_api::assignment::{self, Endpoint};
use remuda_ring::SIZES;

use super::backends::{Backend, Group, candidates};
use super::checks::{self, AFFINITY_MAX_S};
use super::frontends::{Frontends, Outside, node_port_ranges, source_ranges};
use super::names::cluster_names;
use super::table::Member;
use crate::objects::{Key, Readiness, Service, ServicePort, Slice, split};
use crate::translate::common::Context;
use crate::translate::common::claims::{Address, Claims};
use crate::translate::common::ids::{Renewal, digest};
use crate::translate::common::output::{Findings, HealthCheck, Reason};
use crate::translate::common::prefix::short;

/// The input of a Maglev table, which is computed only if this has changed.
pub(super) struct TablePlan {
    pub(super) frontend_ids: Vec<u32>,
    pub(super) slot_count: u32,
    pub(super) members: Vec<Member>,
}

#[derive(Default)]
pub(super) struct Built {
    /// A record has one VIP, so an IPv6 cluster IP has a second record.
    pub(super) services: Vec<assignment::Service>,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) tables: Vec<TablePlan>,
    /// The pods on whose readiness the tables depend.
    pub(super) pods: BTreeSet<Key>,
    pub(super) health_check: Option<HealthCheck>,
    pub(super) findings: Findings,
}

pub(super) struct Builder<'a, 'b> {
    pub(super) at: Context<'a>,
    pub(super) key: &'a Key,
    pub(super) service: &'a Service,
    pub(super) claims: &'a Claims,
    pub(super) ids: &'a mut Renewal<'b>,
    pub(super) backend_ids: &'a mut Renewal<'b>,
    /// The backends of each group so far, with the group's ID.
    pub(super) groups: Vec<(Vec<Backend<'a>>, u32)>,
    pub(super) built: Built,
}

impl<'a> Builder<'a, '_> {
    pub(super) fn build(mut self) -> Built {
        let (service, slices) = (self.service, self.at.store.slices_of(self.key));
        let Frontends { cluster_ip, cluster_ip6, mut outside, findings } = Frontends::of(service, self.at);
        self.built.findings = findings;
        let [cluster_ip, cluster_ip6] =
            [cluster_ip, cluster_ip6].map(|ip| ip.filter(|ip| self.has_won(Address::Ip(*ip))));
        // A backend serves outside clients of both families, so the endpoints of one are enough.
        let is_ipv6_only = service.cluster_ips.iter().all(|ip| ip.is_ipv6());
        outside.retain(|one| one.yields_to.is_none_or(|port| self.has_won(port)) && self.has_won(one.claim.0));
        let with_departed: Vec<&Slice> = slices.iter().copied().chain(self.at.store.departures.of(self.key)).collect();
        let (mut ports, mut ports6, mut local) = (Vec::new(), Vec::new(), BTreeSet::<Ipv4Addr>::new());
        for (index, port) in service.ports.iter().enumerate().filter(|(_, port)| port.protocol.is_supported()) {
            let outside: Vec<&Outside> = outside.iter().filter(|one| one.port_index == index).collect();
            let all = candidates(port, &with_departed, is_ipv6_only, self.at);
            local.extend(
                all.iter().filter(|one| one.is_serving && one.node_id == self.at.topology.own_id).map(|one| one.ip),
            );
            if !outside.is_empty() {
                ports.extend(self.outside_ports(port, &outside, Group::of(all.clone())));
            }
            if let Some(ip) = cluster_ip.filter(|_| port.port != 0) {
                checks::range(ip, &all, self.at, &mut self.built.findings);
                ports.push(self.cluster_port(port, all));
            }
            if cluster_ip6.is_some() && port.port != 0 {
                ports6.push(self.cluster_port(port, candidates(port, &with_departed, true, self.at)));
            }
        }
        ports.shrink_to_fit();
        let has_health_check = service.health_check_port != 0 && !service.has_other_proxy;
        self.built.health_check =
            has_health_check.then_some(HealthCheck { port: service.health_check_port, local_endpoints: local.len() });
        checks::settings(service, &slices, self.at, &mut self.built.findings);
        let eject = checks::ejects(service, cluster_ip, &self.built.endpoints, self.at, &mut self.built.findings);
        let adaptive = checks::adaptive(service, cluster_ip, self.at, &mut self.built.findings).map(Box::new);
        let balance = match () {
            () if service.affinity_s != 0 => "source",
            () if adaptive.is_some() => "adaptive",
            () => "",
        };
        let (namespace, name) = split(self.key);
        let common = assignment::Service {
            stack: namespace.into(),
            name: name.into(),
            kind: "balancer".into(),
            balance: balance.into(),
            adaptive,
            affinity_s: service.affinity_s.min(AFFINITY_MAX_S),
            ..Default::default()
        };
        if let Some(ip) = cluster_ip6 {
            checks::ipv6_endpoints(&slices, self.at, &mut self.built.findings);
            let id = self.id(digest(&(self.key, "IPv6")));
            self.built.services.push(assignment::Service { id, vip: ip.to_string(), ports: ports6, ..common.clone() });
        }
        let id = self.group_id(0);
        self.built.services.push(assignment::Service {
            id,
            vip: cluster_ip.map(|ip| ip.to_string()).unwrap_or_default(),
            ports,
            dsr: service.dsr.clone().and_then(Result::ok).unwrap_or(self.at.options.has_dsr),
            eject,
            cluster_names: Some(Box::new(cluster_names(service, &slices))),
            ..common
        });
        self.built
    }

    fn cluster_port(&mut self, port: &ServicePort, backends: Vec<Backend<'a>>) -> assignment::ServicePort {
        let is_local = self.service.is_internal_local;
        let group = Group::for_cluster_ip(backends, is_local, self.at);
        assignment::ServicePort { source: port.port.into(), is_local, ..self.port(port, &group) }
    }

    fn has_won(&mut self, address: Address) -> bool {
        let Some(winner) = self.claims.winner(address).filter(|winner| *winner != self.key) else { return true };
        let what = match address {
            Address::Ip(ip) => self.cluster_ip_name(ip),
            Address::NodePort(protocol, port) => format!("port {port}/{} on node addresses", protocol.name()),
            Address::External(ip, protocol, port) => format!("{ip}:{port}/{}", protocol.name()),
        };
        self.warn(Reason::AddressConflict, format!("{what} is in use by Service {winner}"));
        false
    }

    fn cluster_ip_name(&self, short_form: Ipv4Addr) -> String {
        let ip = self.service.cluster_ips.iter().find(|ip| short(self.at.topology.prefix, **ip) == Some(short_form));
        format!("cluster IP {}", ip.unwrap_or(&short_form.into()))
    }

    fn outside_ports(
        &mut self,
        port: &ServicePort,
        outside: &[&Outside],
        group: Group<'a>,
    ) -> Vec<assignment::ServicePort> {
        let common = assignment::ServicePort { is_local: self.service.is_external_local, ..self.port(port, &group) };
        let ranges = source_ranges(self.service, self.at, &mut self.built.findings);
        let mut ports = Vec::new();
        for one in outside {
            let ip = one.ip.map(|ip| ip.to_string()).unwrap_or_default();
            let host_ip = if one.yields_to.is_some() { ip.clone() } else { String::new() };
            ports.push(assignment::ServicePort {
                published: one.number.into(),
                mode: "ingress".into(),
                frontend_id: self.id(digest(&(self.key, one.claim.0))),
                external_ip: ip,
                host_ip,
                source_ranges: match one.ip {
                    None => node_port_ranges(self.service, self.at),
                    Some(_) if one.is_balancer => ranges.clone(),
                    Some(_) => Vec::new(),
                },
                ..common.clone()
            });
        }
        if !group.backends.iter().all(|backend| self.serves_outside(backend)) {
            let message =
                "outside clients reach no endpoint that is a cluster IP, and with dual stack none outside the cluster";
            self.warn(Reason::UnsupportedBackend, message.into());
        }
        // With the policy `Local`, no other node needs to agree, and the dataplane keeps a table of its own.
        if !common.is_local {
            self.plan_table(&group, common.backend_services[0], ports.iter().map(|port| port.frontend_id).collect());
        }
        ports
    }

    /// Both families use one table, and IPv6 clients cannot reach an endpoint outside the cluster. A cluster IP must not
    /// become public through another Service.
    fn serves_outside(&self, backend: &Backend) -> bool {
        let has_ipv6 = || self.service.cluster_ips.iter().any(|ip| ip.is_ipv6());
        backend.node_id != 0 || !(has_ipv6() || self.at.topology.is_service_address(backend.ip))
    }

    fn plan_table(&mut self, group: &Group, group_id: u32, frontend_ids: Vec<u32>) {
        let mut members = Vec::new();
        for backend in &group.backends {
            if !self.serves_outside(backend) {
                continue;
            }
            self.built.pods.extend(backend.source.pod.clone());
            let pod = backend.source.pod.as_ref().and_then(|key| self.at.store.pods.get(key));
            let readiness = pod.map_or(Readiness::Lost, |pod| pod.readiness);
            // A pod that has never been ready has no flows, and would only displace a previous owner that has.
            let is_idle = readiness == Readiness::Starting && !backend.is_serving && !backend.source.is_finishing;
            let Some(id) = self.backend_id(group_id, backend).filter(|_| !is_idle) else { continue };
            let (created_s, ready_since_s) = match (pod, readiness) {
                // Its successors can be older pods. It had the slots before all of them.
                _ if backend.source.has_left => (0, Some(0)),
                (Some(pod), Readiness::Since(time_s)) => (pod.created_s, Some(time_s)),
                _ => (pod.map_or(0, |pod| pod.created_s), None),
            };
            members.push(Member {
                id,
                address: SocketAddrV4::new(backend.ip, backend.port.max(group.target)),
                node_id: backend.node_id,
                is_serving: backend.is_serving,
                created_s,
                ready_since_s,
            });
        }
        let slot_count = self.slot_count();
        if !members.is_empty() {
            self.built.tables.push(TablePlan { frontend_ids, slot_count, members });
        }
    }

    /// The size cannot follow the number of backends, because a change of size moves every flow.
    fn slot_count(&mut self) -> u32 {
        let Some(text) = &self.service.table_slots else { return SIZES[0] };
        text.parse().ok().filter(|count| SIZES.contains(count)).unwrap_or_else(|| {
            self.warn(Reason::UnsupportedSetting, format!("remuda.io/table-slots must be one of {SIZES:?}"));
            SIZES[0]
        })
    }

    /// A port without a frontend. It adds the records of the group unless another port has the same.
    fn port(&mut self, port: &ServicePort, group: &Group<'a>) -> assignment::ServicePort {
        let known = self.groups.iter().find(|(backends, _)| *backends == group.backends).map(|(_, id)| *id);
        let group_id = known.unwrap_or_else(|| self.add_group(group));
        assignment::ServicePort {
            protocol: port.protocol.name().into(),
            target: if group.backends.is_empty() { port.port } else { group.target }.into(),
            backend_services: vec![group_id],
            ..Default::default()
        }
    }

    fn add_group(&mut self, group: &Group<'a>) -> u32 {
        let group_id = self.group_id(self.groups.len());
        self.groups.push((group.backends.clone(), group_id));
        for backend in &group.backends {
            let Some(id) = self.backend_id(group_id, backend) else {
                self.warn(Reason::UnsupportedBackend, "some endpoints are ignored: the backend map is full".into());
                continue;
            };
            self.built.endpoints.push(Endpoint {
                id,
                name: format!("{}#{id}", backend.source.pod.as_ref().unwrap_or(self.key)),
                service_id: group_id,
                node_id: backend.node_id,
                ip: backend.ip.to_string(),
                port: backend.port.into(),
                serving: backend.is_serving,
                draining: !backend.is_serving,
                is_running: backend.source.is_ready || backend.source.is_finishing,
                host_network: backend.is_host_network,
                is_backend_only: true,
                ..Default::default()
            });
        }
        group_id
    }

    /// The first group has the ID of the service.
    fn group_id(&mut self, index: usize) -> u32 {
        self.id(digest(&(self.key, index)))
    }

    fn id(&mut self, digest: u64) -> u32 {
        // The pool has more IDs than the memory has room for services.
        self.ids.id(digest, None).unwrap_or_default()
    }

    fn backend_id(&mut self, group_id: u32, backend: &Backend) -> Option<u32> {
        let address = SocketAddrV4::new(backend.ip, backend.port);
        self.backend_ids.id(digest(&(group_id, address)), Some(address))
    }

    fn warn(&mut self, reason: Reason, message: String) {
        self.built.findings.push((reason, message));
    }
}

//! Assembles the proxy's configuration from the parts and endpoints of the assignment.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use remuda_agent_balance::load;
use remuda_api::assignment::{Assignment, Blob, Endpoint, Service, TargetPort};
use remuda_api::ingress::BLOB_PREFIX;
use remuda_api::traffic::WEIGHT_DEFAULT;
use remuda_routes::part::{Part, Target, Targets};
use remuda_routes::{AdaptiveBackend, Backend, BackendProtocol, Config, Touched, Upstream};

use crate::told::Told;

#[derive(Default)]
pub(super) struct Assembly {
    pub(super) config: Config,
    /// The keys of `config` that were written since the caller last took them.
    pub(super) touched: Touched,
    /// Set if a part could not be read.
    pub(super) error: Option<serde_json::Error>,
    /// The assignment that was followed last.
    assignment: Told,
    /// By blob ID.
    parts: BTreeMap<String, Added>,
    settings_count: usize,
    /// By the name of the upstream.
    targets: HashMap<String, Targets>,
    /// The names of the upstreams that lead to each service.
    users: BTreeSet<(u32, String)>,
}

/// What one part has added to the configuration.
struct Added {
    has_settings: bool,
    keys: Touched,
}

impl Assembly {
    /// Whether there is a configuration to apply. An assignment that was read from disk has none.
    pub(super) fn is_complete(&self) -> bool {
        self.settings_count > 0
    }

    /// Reads the parts that are new, and rebuilds the upstreams whose targets or endpoints changed.
    pub(super) fn follow(&mut self, assignment: &Told) {
        let mut stale = BTreeSet::new();
        if !Arc::ptr_eq(assignment.rest(), self.assignment.rest()) {
            self.error = self.set_parts(&assignment.rest().blobs, &mut stale).err();
        }
        if !load::have_same_zones(assignment.rest(), self.assignment.rest()) {
            stale.extend(self.targets.keys().cloned());
        }
        for id in assignment.touched(&self.assignment, []) {
            let users = self.users.range((id, String::new())..).take_while(|(service_id, _)| *service_id == id);
            stale.extend(users.map(|(_, name)| name.clone()));
        }
        self.assignment = assignment.clone();
        self.set_backends(stale);
    }

    /// `blobs` are sorted by ID. If one cannot be read, the routes stay as they were, because leaving out a route could
    /// send its requests to a broader one. Adds the new upstreams to `stale`.
    fn set_parts(&mut self, blobs: &[Blob], stale: &mut BTreeSet<String>) -> Result<(), serde_json::Error> {
        let (mut known, mut removed, mut new) = (self.parts.keys().peekable(), Vec::new(), Vec::new());
        for blob in blobs.iter().filter(|blob| blob.id.starts_with(BLOB_PREFIX)) {
            removed.extend(std::iter::from_fn(|| known.next_if(|id| **id < blob.id)).cloned());
            if known.next_if(|id| **id == blob.id).is_none() {
                new.push((blob.id.clone(), serde_json::from_slice::<Part>(&blob.content)?));
            }
        }
        removed.extend(known.cloned());
        removed.iter().for_each(|id| self.remove(id));
        for (id, part) in new {
            stale.extend(part.upstreams.keys().cloned());
            self.add(id, part);
        }
        Ok(())
    }

    fn remove(&mut self, id: &str) {
        let Some(Added { has_settings, keys }) = self.parts.remove(id) else { return };
        self.settings_count -= usize::from(has_settings);
        keys.routes.iter().for_each(|name| drop(self.config.routes.remove(name)));
        keys.certificates.iter().for_each(|name| drop(self.config.certificates.remove(name)));
        keys.challenges.iter().for_each(|token| drop(self.config.challenges.remove(token)));
        for name in &keys.upstreams {
            self.config.upstreams.remove(name);
            for target in self.targets.remove(name).unwrap_or_default().services {
                self.users.remove(&(target.service_id, name.clone()));
            }
        }
        self.touched.extend(&keys);
    }

    fn add(&mut self, id: String, part: Part) {
        let keys = Touched {
            routes: part.routes.iter().map(|route| route.name.clone()).collect(),
            upstreams: part.upstreams.keys().cloned().collect(),
            certificates: part.certificates.keys().cloned().collect(),
            challenges: part.challenges.keys().cloned().collect(),
        };
        self.touched.extend(&keys);
        self.parts.insert(id, Added { has_settings: part.settings.is_some(), keys });
        if let Some(settings) = part.settings {
            self.config.settings = settings;
            self.settings_count += 1;
        }
        self.config.routes.extend(part.routes.into_iter().map(|route| (route.name.clone(), route)));
        self.config.certificates.extend(part.certificates);
        self.config.challenges.extend(part.challenges);
        for (name, targets) in part.upstreams {
            self.users.extend(targets.services.iter().map(|target| (target.service_id, name.clone())));
            self.targets.insert(name, targets);
        }
    }

    /// Makes the serving containers the backends. A draining one is left out, so the proxy closes its connections.
    fn set_backends(&mut self, upstreams: BTreeSet<String>) {
        let targets = upstreams.iter().filter_map(|name| self.targets.get(name)).flat_map(|targets| &targets.services);
        let services = self.assignment.alone(&targets.map(|target| target.service_id).collect());
        let mut serving: HashMap<u32, Vec<IpAddr>> = HashMap::new();
        for endpoint in services.endpoints.iter().filter(|endpoint| endpoint.serving) {
            serving.entry(endpoint.service_id).or_default().extend(endpoint.ip.parse::<IpAddr>().ok());
        }
        // A connection to the VIP of a sleeping service starts it, and succeeds when a container is ready.
        let sleeping = services.services.iter().filter(|one| one.wakes && !serving.contains_key(&one.id));
        let vips: HashMap<u32, IpAddr> = sleeping.filter_map(|one| Some((one.id, one.vip.parse().ok()?))).collect();
        serving.extend(vips.iter().map(|(id, vip)| (*id, vec![*vip])));
        let earlier = earlier_targets(&services.endpoints);
        let members = |target: &Target, protocol: BackendProtocol| {
            let (Target { service_id, port, weight }, earlier) = (*target, &earlier);
            serving.get(&service_id).into_iter().flatten().map(move |ip| {
                let mut moved = earlier.get(&(service_id, *ip)).into_iter().flatten();
                let own = moved.find(|(target, _)| *target == (port, protocol)).map(|(_, own)| own);
                let address = SocketAddr::new(*ip, own.map_or(port, |(port, _)| *port));
                (Backend { address, weight }, own.map(|(_, protocol)| *protocol))
            })
        };
        let weighted = services.endpoints.iter().filter(|endpoint| endpoint.serving && endpoint.weight != 0);
        let weights: HashMap<IpAddr, u32> =
            weighted.filter_map(|one| Some((one.ip.parse().ok()?, one.weight))).collect();
        let by_load = adaptive_backends(self.assignment.rest(), &services);
        for name in upstreams {
            let Some(targets) = self.targets.get(&name) else { continue };
            let fixed = targets.addresses.iter().copied();
            let all = || targets.services.iter().flat_map(|target| members(target, targets.protocol));
            let mut backends: Vec<Backend> = all().map(|(backend, _)| backend).chain(fixed).collect();
            let other_protocols = all().filter_map(|(backend, own)| Some((backend.address, own?)));
            let other_protocols = other_protocols.filter(|(_, own)| *own != targets.protocol).collect();
            let mut names = targets.names.clone();
            if backends.iter().any(|backend| weights.contains_key(&backend.address.ip())) {
                for backend in &mut backends {
                    let own = weights.get(&backend.address.ip()).unwrap_or(&WEIGHT_DEFAULT);
                    backend.weight = backend.weight.saturating_mul(*own);
                }
                names.iter_mut().for_each(|named| named.weight = named.weight.saturating_mul(WEIGHT_DEFAULT));
            }
            let sleeping = targets.services.iter().filter_map(|one| vips.get(&one.service_id).copied()).collect();
            let (protocol, tls) = (targets.protocol, targets.tls.clone());
            let adaptive =
                targets.services.iter().filter_map(|one| by_load.get(&one.service_id)).flatten().copied().collect();
            let upstream = Upstream { backends, protocol, sleeping, names, tls, other_protocols, adaptive };
            self.config.upstreams.insert(name.clone(), upstream);
            self.touched.upstreams.insert(name);
        }
    }
}

/// The serving containers of the adaptive services in `part`, by service ID.
fn adaptive_backends(hosts: &Assignment, part: &Assignment) -> HashMap<u32, Vec<AdaptiveBackend>> {
    let mut by_service: HashMap<u32, Vec<&Endpoint>> = HashMap::new();
    for endpoint in part.endpoints.iter().filter(|endpoint| endpoint.serving) {
        by_service.entry(endpoint.service_id).or_default().push(endpoint);
    }
    let of = |service: &Service| {
        let serving = || by_service.get(&service.id).into_iter().flatten().copied();
        let backends = serving().zip(load::members(hosts, service, serving())).filter_map(|(endpoint, member)| {
            Some(AdaptiveBackend::new(
                endpoint.ip.parse().ok()?,
                member.id,
                (service.id, member.is_canary),
                member.resting,
            ))
        });
        (service.id, backends.collect())
    };
    part.services.iter().filter(|service| load::is_adaptive(service)).map(of).collect()
}

/// A container port, and what the proxy speaks there.
type Port = (u16, BackendProtocol);

/// For each container whose revision has other route targets, by service ID and address: each target and its own.
fn earlier_targets(endpoints: &[Endpoint]) -> HashMap<(u32, IpAddr), Vec<(Port, Port)>> {
    let port = |target: &TargetPort| {
        let protocol = match target.scheme.as_str() {
            "h2c" => BackendProtocol::H2c,
            "https" => BackendProtocol::Https,
            _ => BackendProtocol::Http,
        };
        Some((target.port.try_into().ok()?, protocol))
    };
    let of = |endpoint: &Endpoint| {
        let routes = endpoint.ports.as_ref()?.routes.iter().filter_map(|one| port(&one.target).zip(port(&one.own)));
        Some(((endpoint.service_id, endpoint.ip.parse().ok()?), routes.collect()))
    };
    endpoints.iter().filter(|one| one.serving).filter_map(of).collect()
}

#[cfg(test)]
mod ingress_control {
    use remuda_api::assignment::{Delta, EndpointPorts, RoutePort};
    use remuda_routes::{Route, Settings};

    use super::*;

    fn blob(id: &str, part: &Part) -> Blob {
        Blob { id: format!("{BLOB_PREFIX}{id}"), content: serde_json::to_vec(part).unwrap() }
    }

    fn site(name: &str, service_id: u32, port: u16) -> Part {
        let targets = Targets { services: vec![Target { service_id, port, weight: 2 }], ..Targets::default() };
        let routes = vec![Route { name: name.into(), upstream: name.into(), ..Route::default() }];
        Part { routes, upstreams: [(name.to_owned(), targets)].into(), ..Part::default() }
    }

    fn endpoint(id: u32, service_id: u32, serving: bool) -> Endpoint {
        Endpoint { id, service_id, ip: format!("10.42.0.{id}"), serving, ..Endpoint::default() }
    }

    /// Applies a delta, and returns the upstreams that it touched.
    fn apply(assembly: &mut Assembly, delta: Delta) -> Vec<String> {
        assembly.touched = Touched::default();
        assembly.follow(&assembly.assignment.after(delta).unwrap());
        assembly.touched.upstreams.iter().cloned().collect()
    }

    #[test]
    fn an_old_container_is_reached_at_the_port_and_with_the_protocol_of_its_revision() {
        let ports = EndpointPorts::of(
            Vec::new(),
            vec![RoutePort::new(TargetPort::new(3000, "http"), TargetPort::new(80, "h2c"))],
        );
        let endpoints = vec![Endpoint { ports, ..endpoint(2, 7, true) }, endpoint(3, 7, true)];
        let (mut assembly, blobs) = (Assembly::default(), vec![blob("a", &site("web", 7, 3000))]);
        assembly.follow(&Assignment { blobs, endpoints, ..Assignment::default() }.into());
        let upstream = &assembly.config.upstreams["web"];
        let addresses: Vec<String> = upstream.backends.iter().map(|backend| backend.address.to_string()).collect();
        assert_eq!(addresses, ["10.42.0.2:80", "10.42.0.3:3000"]);
        assert_eq!(upstream.other_protocols, [(upstream.backends[0].address, BackendProtocol::H2c)]);
    }

    #[test]
    fn a_change_touches_only_its_own_upstreams_and_only_serving_containers_are_backends() {
        let settings = Part { settings: Some(Settings::default()), ..Part::default() };
        let blobs = vec![blob("a", &settings), blob("b", &site("web", 7, 80)), blob("e", &site("api", 8, 80))];
        let endpoints = vec![endpoint(2, 7, true), endpoint(3, 7, false), endpoint(4, 8, true)];
        let mut assembly = Assembly::default();
        assembly.follow(&Assignment { blobs, endpoints, ..Assignment::default() }.into());
        let backend = |address: &str| Backend { address: address.parse().unwrap(), weight: 2 };

        let (blobs, removed_blobs) = (vec![blob("c", &site("web", 7, 81))], vec![format!("{BLOB_PREFIX}b")]);
        assert_eq!(apply(&mut assembly, Delta { blobs, removed_blobs, ..Delta::default() }), ["web"]);
        assert_eq!(assembly.config.upstreams["web"].backends, [backend("10.42.0.2:81")]);

        let blobs = vec![Blob { id: format!("{BLOB_PREFIX}d"), content: b"{".to_vec() }];
        let (endpoints, removed_blobs) = (vec![endpoint(5, 8, true)], vec![format!("{BLOB_PREFIX}c")]);
        let delta = Delta { blobs, removed_blobs, endpoints, removed_endpoints: vec![4], ..Delta::default() };
        assert_eq!(apply(&mut assembly, delta), ["api"]);
        assert_eq!(assembly.config.upstreams["api"].backends, [backend("10.42.0.5:80")]);
        assert!(assembly.error.is_some() && assembly.is_complete() && assembly.config.routes.contains_key("web"));

        assembly.follow(&Told::default());
        assert!(!assembly.is_complete() && assembly.config.routes.is_empty() && assembly.config.upstreams.is_empty());
        assert!(assembly.error.is_none() && assembly.users.is_empty());
    }
}

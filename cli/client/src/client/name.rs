//! What a typed name means: a container, a service, or the beginning of exactly one of them.

mod like;
mod prefix;

use remuda_api::resource::{Container, Host, Service};

use crate::client::{Client, Refusal};
use crate::common::failure::Failure;
use like::ambiguous;
pub use like::{instead, unknown};
pub use prefix::Meant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Container(String),
    Service { stack: String, service: String },
}

/// What exists, as far as names go.
#[derive(Default)]
pub struct Known {
    pub containers: Vec<Container>,
    pub services: Vec<Service>,
}

impl Known {
    pub async fn ask(client: &Client) -> Result<Self, Failure> {
        let (containers, services) = tokio::try_join!(client.get(&["containers"]), client.get(&["services"]))?;
        Ok(Self { containers, services })
    }

    /// A container's or service's name, or the unambiguous beginning of one.
    pub fn target(&self, name: &str) -> Result<Target, Failure> {
        let (exact, begun) = self.matches(name);
        match (exact.as_slice(), begun.as_slice()) {
            // Two stacks can write a service alike in Swarm's spelling: `a_b` + `c`, `a` + `b_c`.
            ([Target::Service { .. }, Target::Service { .. }, ..], _) => {
                Err(ambiguous(name, exact.iter().map(Target::name).collect()))
            }
            ([target, ..], _) | ([], [target]) => Ok(target.clone()),
            ([], []) => Err(self.unknown(name)),
            ([], many) => Err(ambiguous(name, many.iter().map(Target::name).collect())),
        }
    }

    /// One container: the named one, or the first running one of the named service.
    pub fn container(&self, name: &str) -> Result<String, Failure> {
        match self.target(name)? {
            Target::Container(name) => Ok(name),
            Target::Service { stack, service } => self.first_running(&stack, &service),
        }
    }

    /// Exact names first, then beginnings; of equal names a service wins over a container. Both are known by Swarm's spelling,
    /// too, containers by all of it: `shop_a` begins a service, not also its containers.
    fn matches(&self, name: &str) -> (Vec<Target>, Vec<Target>) {
        let services = self.services.iter().map(|s| {
            let target = Target::Service { stack: s.stack.clone(), service: s.name.clone() };
            ([target.name(), format!("{}_{}", s.stack, s.name)], 2, target)
        });
        let containers = self.containers.iter().map(|c| {
            // While a replica has two containers, only the one whose name ends in the number has this spelling.
            let number = c.name.rsplit('-').next().unwrap_or_default();
            ([c.name.clone(), format!("{}_{}.{number}", c.stack, c.service)], 1, Target::Container(c.name.clone()))
        });
        let (typed, mut exact, mut begun) = (name.to_ascii_lowercase(), Vec::new(), Vec::new());
        for (spellings, to_begin, target) in services.chain(containers) {
            let spellings = spellings.map(|spelling| spelling.to_ascii_lowercase());
            if spellings.contains(&typed) {
                exact.push(target.clone());
            }
            if spellings[..to_begin].iter().any(|spelling| spelling.starts_with(&typed)) {
                begun.push(target);
            }
        }
        if !prefix::is_enabled() {
            begun.clear();
        }
        (exact, begun)
    }

    fn first_running(&self, stack: &str, service: &str) -> Result<String, Failure> {
        let mut own: Vec<&Container> =
            self.containers.iter().filter(|c| c.stack == stack && c.service == service).collect();
        own.sort_by_key(|container| (container.pid.is_none(), container.name.len(), container.name.clone()));
        match own.first() {
            Some(container) => Ok(container.name.clone()),
            None => {
                let failure = Failure::new(format!("service {stack}/{service} has no containers"));
                Err(failure.advice(self.instead_of_container(stack, service)))
            }
        }
    }

    /// What to do about a service that has no container: some never have any.
    fn instead_of_container(&self, stack: &str, service: &str) -> String {
        let known = self.services.iter().find(|s| s.stack == stack && s.name == service);
        match known.map(|service| service.kind.as_str()) {
            Some("balancer") => "it is a load balancer; use one of its target services instead".into(),
            Some("external") => "it is an external service, which runs outside the fleet".into(),
            Some("alias") => "it is an alias; use one of its target services instead".into(),
            _ => format!("start one with `remuda scale {stack}/{service}=1`"),
        }
    }

    fn unknown(&self, name: &str) -> Failure {
        let names: Vec<String> = self.services.iter().map(|s| format!("{}/{}", s.stack, s.name)).collect();
        if self.containers.is_empty() {
            return unknown("service", name, names, "remuda services");
        }
        let containers = self.containers.iter().map(|c| c.name.clone());
        unknown("container or service", name, names.into_iter().chain(containers).collect(), "remuda ps")
    }

    /// Something is called exactly so.
    pub fn has(&self, name: &str) -> bool {
        !self.matches(name).0.is_empty()
    }
}

impl Target {
    /// As people type it: `shop-web-1`, `shop/web`.
    pub fn name(&self) -> String {
        match self {
            Self::Container(name) => name.clone(),
            Self::Service { stack, service } => format!("{stack}/{service}"),
        }
    }
}

/// A service as it was typed: `shop/web` says which stack, `shop_web` has to be looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceName {
    Ours { stack: String, service: String },
    Swarm(String),
}

impl ServiceName {
    /// Errors say the form.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        match service_of(text) {
            Ok((stack, service)) => Ok(Self::Ours { stack: stack.to_owned(), service: service.to_owned() }),
            Err(_) if !text.contains('/') && inner_underscore(text) => Ok(Self::Swarm(text.to_owned())),
            Err(failure) => Err(failure),
        }
    }

    /// Stack and service; `services` are those that exist.
    pub fn resolve(&self, services: &[Service]) -> Result<(String, String), Failure> {
        let typed = match self {
            Self::Ours { stack, service } => return Ok((stack.clone(), service.clone())),
            Self::Swarm(typed) => typed,
        };
        match swarm_spelled(services, typed)? {
            Some(found) => Ok((found.stack.clone(), found.name.clone())),
            None => Err(unknown("service", typed, swarm_names(services), "remuda services")),
        }
    }
}

/// Stack and name of the service that a word means: its name in either spelling, or the beginning of no other.
pub fn service_named(services: &[Service], typed: &str) -> Result<(String, String), Failure> {
    let known = Known { containers: Vec::new(), services: services.to_vec() };
    match known.target(typed)? {
        Target::Service { stack, service } => Ok((stack, service)),
        Target::Container(name) => Err(Failure::new(format!("`{name}` is a container, not a service"))),
    }
}

/// Like [`service_named`], but asks the server. An exact `STACK/SERVICE` needs no listing, which is slow in a large fleet.
pub async fn find_service(client: &Client, typed: &str) -> Result<(String, String), Failure> {
    if let Ok((stack, service)) = service_of(typed) {
        match client.look_up::<Service>(&["services", stack, service]).await {
            Ok(found) => return Ok((found.stack, found.name)),
            Err(Refusal::Unreachable(failure) | Refusal::Lost(failure)) => return Err(failure),
            // A prefix is unknown, or forbidden to a key that is limited to some stacks.
            Err(_) => {}
        }
    }
    service_named(&client.get::<Vec<Service>>(&["services"]).await?, typed)
}

/// Like [`find_service`], for a command that changes the service. See [`Meant::confirm`].
pub async fn service_to_change(client: &Client, typed: &str) -> Result<(String, String), Failure> {
    let (stack, service) = find_service(client, typed).await?;
    Meant::workload(typed, &format!("{stack}/{service}")).confirm(client, true).await?;
    Ok((stack, service))
}

/// Like [`find_service`], for a Docker command that changes the service. A prefix is an error.
pub async fn exact_service(client: &Client, typed: &str) -> Result<(String, String), Failure> {
    let (stack, service) = find_service(client, typed).await?;
    Meant::workload(typed, &format!("{stack}/{service}")).require_exact()?;
    Ok((stack, service))
}

/// The host that a word means: its name, its id, or the beginning of no other name.
pub fn host_of(hosts: &[Host], typed: &str) -> Result<String, Failure> {
    let is_named = hosts.iter().any(|host| host.name.eq_ignore_ascii_case(typed));
    if let Some(host) = hosts.iter().find(|host| !is_named && host.node_id.to_string() == typed) {
        return Ok(host.name.clone());
    }
    let names: Vec<String> = hosts.iter().map(|host| host.name.clone()).collect();
    one_of("host", typed, &names, "remuda hosts").cloned()
}

/// What a word for a stack or a service of it means: `shop`, `shop/web` or `shop_web`, or the beginnings of their names. A
/// stack of that very name wins; then a service in Swarm's spelling; then the only stack that begins so.
pub fn scope_of(stacks: &[String], services: &[Service], typed: &str) -> Result<(String, Option<String>), Failure> {
    let stack_named = |typed: &str| one_of("stack", typed, stacks, "remuda stacks").cloned();
    if let Some((stack, service)) = typed.split_once('/') {
        let stack = stack_named(stack)?;
        let own: Vec<String> = services.iter().filter(|s| s.stack == stack).map(|s| s.name.clone()).collect();
        let service = one_of("service", service, &own, "remuda services")?.clone();
        return Ok((stack, Some(service)));
    }
    let is_stack = stacks.iter().any(|stack| stack.eq_ignore_ascii_case(typed));
    match swarm_spelled(services, typed)? {
        Some(service) if !is_stack => Ok((service.stack.clone(), Some(service.name.clone()))),
        _ => Ok((stack_named(typed)?, None)),
    }
}

/// The service whose `STACK_SERVICE` this is, if there is one; errors when there are two.
pub fn swarm_spelled<'a>(services: &'a [Service], typed: &str) -> Result<Option<&'a Service>, Failure> {
    let is_typed = |s: &&Service| format!("{}_{}", s.stack, s.name).eq_ignore_ascii_case(typed);
    match services.iter().filter(is_typed).collect::<Vec<_>>().as_slice() {
        [] => Ok(None),
        [only] => Ok(Some(only)),
        many => Err(ambiguous(typed, many.iter().map(|s| format!("{}/{}", s.stack, s.name)).collect())),
    }
}

fn swarm_names(services: &[Service]) -> Vec<String> {
    services.iter().map(|s| format!("{}_{}", s.stack, s.name)).collect()
}

/// An underscore with something on both sides.
fn inner_underscore(text: &str) -> bool {
    text.trim_matches('_').contains('_')
}

/// `shop/web` -> (`shop`, `web`).
pub fn service_of(text: &str) -> Result<(&str, &str), Failure> {
    match text.split_once('/') {
        Some((stack, service)) if !stack.is_empty() && !service.is_empty() && !service.contains('/') => {
            Ok((stack, service))
        }
        _ => Err(Failure::usage(format!("invalid service name `{text}`"))
            .advice("use STACK/SERVICE or STACK_SERVICE, such as shop/web")),
    }
}

/// The one of `names` that `typed` means: itself, or the only one that begins so.
pub fn one_of<'a>(kind: &str, typed: &str, names: &'a [String], list: &str) -> Result<&'a String, Failure> {
    if let Some(exact) = names.iter().find(|name| name.eq_ignore_ascii_case(typed)) {
        return Ok(exact);
    }
    let lower = typed.to_ascii_lowercase();
    let candidates = if prefix::is_enabled() { names } else { &[] };
    let begun: Vec<&String> = candidates.iter().filter(|name| name.to_ascii_lowercase().starts_with(&lower)).collect();
    match begun.as_slice() {
        [only] => Ok(only),
        [] => Err(unknown(kind, typed, names.to_vec(), list)),
        many => Err(ambiguous(typed, many.iter().map(|name| (*name).clone()).collect())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_api::resource::{ContainerState, Health, ServiceState};

    fn service(stack: &str, name: &str) -> Service {
        Service {
            name: name.into(),
            stack: stack.into(),
            kind: "replicated".into(),
            vip: None,
            ports: Vec::new(),
            desired: 2,
            running: 2,
            completed: None,
            healthy: 2,
            state: ServiceState::Active,
            image: None,
            generation: 1,
            health: Health::Healthy,
            reason: None,
            change: None,
            labels: Default::default(),
            scaling: None,
            anonymous_volumes: Vec::new(),
            port_handover: None,
            port_error: None,
        }
    }

    fn known() -> Known {
        let service = |name: &str| service("shop", name);
        let container = |service: &str, n: u32, pid| Container {
            name: format!("shop-{service}-{n}"),
            stack: "shop".into(),
            service: service.into(),
            host: None,
            ip: None,
            state: ContainerState::Running,
            health: Health::Healthy,
            reason: None,
            pid,
            restarts: 0,
            created: String::new(),
            started: None,
        };
        Known {
            services: vec![service("web"), service("worker"), service("api")],
            containers: vec![container("web", 1, None), container("web", 2, Some(7)), container("api", 1, Some(8))],
        }
    }

    #[test]
    fn exact_names_win_over_beginnings() {
        assert_eq!(known().target("shop-web-1").unwrap(), Target::Container("shop-web-1".into()));
        assert_eq!(known().target("shop/web").unwrap().name(), "shop/web");
    }

    #[test]
    fn a_beginning_is_enough_when_only_one_thing_begins_so() {
        assert_eq!(known().target("shop-a").unwrap().name(), "shop-api-1");
        assert_eq!(known().target("shop/wo").unwrap().name(), "shop/worker");
        assert!(format!("{:?}", known().target("shop-w")).contains("type more"));
    }

    #[test]
    fn a_service_may_be_written_as_swarm_does_and_two_that_are_written_alike_are_told_apart() {
        assert_eq!(known().target("shop_web").unwrap().name(), "shop/web");
        assert_eq!(known().target("Shop_Wo").unwrap().name(), "shop/worker");
        assert_eq!(known().target("shop_web.2").unwrap().name(), "shop-web-2");
        let twins = Known { services: vec![service("a_b", "c"), service("a", "b_c")], ..Known::default() };
        assert!(format!("{:?}", twins.target("a_b_c")).contains("could be `a_b/c`, `a/b_c`"));
        assert_eq!(twins.target("a/b_c").unwrap().name(), "a/b_c");
        let name = ServiceName::parse("shop_web").unwrap();
        assert_eq!(name.resolve(&known().services).unwrap(), ("shop".to_owned(), "web".to_owned()));
        assert!(ServiceName::parse("_web").is_err() && ServiceName::parse("web").is_err());
    }

    #[test]
    fn a_service_or_host_is_known_by_the_beginning_of_its_name_and_a_host_by_its_id() {
        let services = known().services;
        assert_eq!(service_named(&services, "shop/a").unwrap(), ("shop".to_owned(), "api".to_owned()));
        assert!(format!("{:?}", service_named(&services, "shop_w")).contains("could be `shop/web`, `shop/worker`"));
        let bare = r#"{"name":"","node_id":1,"underlay_ip":"","cidrs":[],"state":"ready","availability":"active","labels":{},
            "cpu":1.0,"memory":1,"containers":0,"generation":0,"version":"","reason":null,"problems":[]}"#;
        let bare: Host = serde_json::from_str(bare).unwrap();
        let hosts =
            [("h1", 7), ("h2", 8), ("8", 9)].map(|(name, node_id)| Host { name: name.into(), node_id, ..bare.clone() });
        let meant = ["7", "8", "h2", "9"].map(|typed| host_of(&hosts, typed).unwrap());
        assert_eq!(meant, ["h1", "8", "h2", "8"]);
        assert!(host_of(&hosts, "h").is_err());
    }

    #[test]
    fn a_stack_of_that_very_name_wins_over_a_service_in_swarms_spelling() {
        let (stacks, services) = (["shop", "shop_web"].map(String::from), known().services);
        let scope = |typed| scope_of(&stacks, &services, typed).unwrap();
        assert_eq!(scope("shop_web"), ("shop_web".to_owned(), None));
        assert_eq!(scope("shop_api"), ("shop".to_owned(), Some("api".to_owned())));
        assert_eq!(scope("shop/api"), ("shop".to_owned(), Some("api".to_owned())));
        assert_eq!(scope("shop_"), ("shop_web".to_owned(), None));
        assert!(scope_of(&stacks, &services, "shop_wep").is_err());
    }

    #[test]
    fn a_service_stands_for_its_first_running_container() {
        assert_eq!(known().container("shop/web").unwrap(), "shop-web-2");
        assert!(known().container("shop/worker").is_err());
    }

    #[test]
    fn a_service_is_written_with_one_slash() {
        assert_eq!(service_of("shop/web").unwrap(), ("shop", "web"));
        for text in ["shop", "/web", "shop/", "a/b/c"] {
            assert!(service_of(text).is_err(), "{text}");
        }
    }
}

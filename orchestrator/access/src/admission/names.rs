//! The DNS names that services have on the networks that several stacks share.

use std::collections::BTreeMap;

use remuda_api::spec::{NetworkSpec, ServiceSpec};
use remuda_decide::ownership::{Kind, Target};
use remuda_decide::state::{Service, State};

/// The templates whose values the author of a spec cannot turn into a domain name.
const PLAIN_TEMPLATES: [&str; 6] =
    ["{{.Service.Name}}", "{{.Node.Hostname}}", "{{.Node.ID}}", "{{.Task.ID}}", "{{.Task.Name}}", "{{.Task.Slot}}"];

/// The full name of each network of a service, with its aliases there.
pub(super) fn attachments<'a>(
    stack: &str,
    declared: Option<&BTreeMap<String, NetworkSpec>>,
    spec: &'a ServiceSpec,
) -> Vec<(String, &'a [String])> {
    let named = spec.networks.iter().map(|(key, attachment)| (key.as_str(), &attachment.aliases[..]));
    let full_name = |key: &str| {
        let shared = declared.and_then(|all| all.get(key)?.external.clone());
        shared.unwrap_or_else(|| format!("{stack}_{key}"))
    };
    let all = named.chain(spec.networks.is_empty().then_some(("default", &[][..])));
    all.map(|(key, aliases)| (full_name(key), aliases)).collect()
}

/// Whether the name can replace a public name for every client on the network.
fn is_domain(name: &str) -> bool {
    name.contains(['.', '{'])
}

/// What a service is called on one network, in lower case.
struct Names {
    service: String,
    /// Its aliases and its host name, unless they repeat `service`.
    others: Vec<String>,
}

impl Names {
    fn of(name: &str, spec: &ServiceSpec, aliases: &[String]) -> Names {
        let hostname = spec.hostname.iter().filter(|hostname| !hostname.is_empty()).flat_map(|hostname| {
            let hostname = PLAIN_TEMPLATES.iter().fold(hostname.clone(), |text, plain| text.replace(plain, "*"));
            let domain = &spec.engine.domainname;
            let qualified = (!domain.is_empty()).then(|| format!("{hostname}.{domain}"));
            // A host name from a template is a different one for each container.
            Some(hostname).filter(|name| is_domain(name) || !name.contains('*')).into_iter().chain(qualified)
        });
        let service = name.to_ascii_lowercase();
        let others = aliases.iter().cloned().chain(hostname).map(|name| name.to_ascii_lowercase());
        Names { others: others.filter(|other| *other != service).collect(), service }
    }

    fn all(&self) -> impl Iterator<Item = &String> {
        [&self.service].into_iter().chain(&self.others)
    }

    /// Whether `name`, which is one of these, takes traffic from a neighbour. Two services can have the same name,
    /// because a stack's clients find their own one first.
    fn takes(&self, name: &String, neighbour: &Names) -> bool {
        is_domain(name) || neighbour.others.contains(name) || (*name == neighbour.service && *name != self.service)
    }
}

/// Whether `name` is `STACK_SERVICE` or the name of a container of the service. An alias takes precedence over both.
fn is_full_name(service: &Service, name: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    name.eq_ignore_ascii_case(&format!("{}_{}", service.stack, service.name))
        || name.strip_prefix(&service.container_prefix().to_ascii_lowercase()).is_some_and(is_number)
}

pub(super) struct Networks<'a> {
    state: &'a State,
    /// By the network's name in lower case.
    members: BTreeMap<String, Vec<(&'a Service, Names)>>,
}

impl<'a> Networks<'a> {
    pub(super) fn of(state: &'a State) -> Networks<'a> {
        let mut members: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for service in state.services.values().filter(|service| !service.removing) {
            let declared = state.stacks.get(&service.stack).map(|stack| &stack.networks);
            for (network, aliases) in attachments(&service.stack, declared, &service.spec) {
                let names = Names::of(&service.name, &service.spec, aliases);
                members.entry(network.to_ascii_lowercase()).or_default().push((&**service, names));
            }
        }
        Networks { state, members }
    }

    /// The names that the service `name` would take from other stacks. It keeps those that it has against newer services.
    pub(super) fn taken(
        &self,
        network: &str,
        stack: &str,
        name: &str,
        spec: &ServiceSpec,
        aliases: &[String],
    ) -> Vec<Target> {
        let members = self.members.get(&network.to_ascii_lowercase()).map_or(&[][..], Vec::as_slice);
        if members.iter().all(|(other, _)| other.stack == stack) {
            return Vec::new();
        }
        let stored = members.iter().find(|(one, _)| one.stack == stack && one.name == name);
        let (wanted, mut targets) = (Names::of(name, spec, aliases), Vec::new());
        for one in wanted.all() {
            let owned_since = stored.filter(|(_, names)| names.all().any(|own| own == one)).map(|(own, _)| own.id);
            let is_senior = |other: &&Service| other.stack != stack && owned_since.is_none_or(|id| other.id < id);
            let neighbours = members.iter().filter(|(_, names)| wanted.takes(one, names)).map(|(other, _)| *other);
            let all = self.state.services.values().map(|other| &**other);
            let named = all.filter(|other| one.contains(['_', '-']) && is_full_name(other, one));
            let owners = neighbours.chain(named).filter(is_senior);
            targets.extend(owners.map(|other| Target::owned(Kind::Alias, one, &other.stack)));
        }
        targets
    }

    /// For each service of `stack` and network: a name there that a limited key's service of another stack answers for.
    pub(super) fn contested(&self, stack: &str) -> Vec<(&'a Service, &str, &str, &'a Service)> {
        let mut found = Vec::new();
        for (network, members) in &self.members {
            let is_limited = |other: &Service| other.confined_to.as_ref().is_some_and(|stacks| !stacks.contains(stack));
            for (own, own_names) in members.iter().filter(|(own, _)| own.stack == stack) {
                let is_contested = |name: &&String| {
                    is_domain(name) || is_full_name(own, name) || own_names.all().any(|own| own == *name)
                };
                found.extend(members.iter().filter(|(other, _)| is_limited(other)).find_map(|(other, names)| {
                    Some((*own, network.as_str(), names.all().find(is_contested)?.as_str(), *other))
                }));
            }
        }
        found
    }
}

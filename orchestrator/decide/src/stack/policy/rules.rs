//! Derives policy changes from connections: the rules that allow one connection, and those that a stack's traffic needs.

use std::net::IpAddr;
use std::sync::Arc;

use remuda_api::policy::{Action, Connection, EnvironmentRule, Member, PolicyMode, PortRange, ServiceRule};
use remuda_api::spec::NetworkMode;
use remuda_policy::check::SERVICE_SELECTOR;
use remuda_policy::record::Edge;
use remuda_policy::{Compiled, Index};
use serde_json::json;

use crate::publish::policy::{compile, workload};
use crate::state::{Service, State};

/// The client's egress list, the environment and the server's ingress list can each need a rule.
const RULES_ADDED_MAX: usize = 3;

/// Keeps the connections that hosts denied or audited, and that no rule allows by now. Each gets the rule that denies it.
pub fn retain_denied(state: &State, connections: &mut Vec<Connection>) {
    let compiled = enforced(state);
    let index = Index::new(&compiled.identities, &compiled.policies);
    connections.retain(|connection| connection.denied > 0 || connection.audited > 0);
    connections.retain_mut(|connection| {
        // One that cannot be evaluated keeps the rule that its host reported.
        let Ok((edge, _)) = edge(state, connection) else { return true };
        connection.rule = edge.denied_by(&index, connection.dns_name.as_deref().unwrap_or_default()).map(Into::into);
        connection.rule.is_some()
    });
}

/// Adds a rule to each policy of `draft` that denies or audits the connection, and returns one line for each.
/// The error explains why no rule can allow it.
pub fn allow(draft: &mut State, connection: &Connection) -> Result<Vec<String>, String> {
    let (edge, port) = edge(draft, connection)?;
    let (client, server) = (draft.services[&edge.client].clone(), draft.services.get(&edge.server).cloned());
    if server.is_none() && workload(draft, &client).networks.iter().all(|network| network.is_internal) {
        return Err(format!("all networks of `{}` are internal: add it to one that is not", client.path()));
    }
    let base = ServiceRule { ports: vec![port], ..ServiceRule::default() };
    let rule_for = |own: &Service, peer: &Service| {
        let name = if own.stack == peer.stack { peer.name.clone() } else { peer.path() };
        ServiceRule { service: Some(name), ..base.clone() }
    };
    let mut added = Vec::new();
    for _ in 0..=RULES_ADDED_MAX {
        let compiled = enforced(draft);
        let index = Index::new(&compiled.identities, &compiled.policies);
        let Some(denying) = edge.denied_by(&index, connection.dns_name.as_deref().unwrap_or_default()) else {
            return Ok(added);
        };
        added.push(match server.as_deref() {
            None => {
                let dns = connection.dns_name.clone();
                let cidr = connection.address.clone().filter(|_| dns.is_none());
                add_to_service(draft, &client, true, ServiceRule { dns, cidr, ..base.clone() })
            }
            Some(server) if denying == format!("{}/egress", client.path()) => {
                add_to_service(draft, &client, true, rule_for(&client, server))
            }
            Some(server) if denying == format!("{}/ingress", server.path()) => {
                add_to_service(draft, server, false, rule_for(server, &client))
            }
            Some(server) if denying.starts_with("environment") => add_to_environment(draft, &client, server, port)?,
            Some(server) => return Err(no_shared_network(draft, &client, server)),
        });
    }
    Err("a rule for this peer and port does not match the connection: check its name and address".into())
}

/// Replaces the policies of a stack's services with the suggested ones, and returns one line for each that changes.
pub fn adopt_suggestion(draft: &mut State, stack: &str, connections: &[Connection], mode: PolicyMode) -> Vec<String> {
    let services = draft.services_of(stack).filter(|service| !service.removing);
    let services = services.map(|service| (service.name.clone(), service.spec.clone())).collect();
    let spec = remuda_api::spec::StackSpec { name: stack.into(), services, ..Default::default() };
    let (mut suggested, mut lines) = (remuda_policy::suggest(&spec, connections), Vec::new());
    for service in draft.services.values_mut().filter(|service| service.stack == stack) {
        let Some(mut policy) = suggested.remove(&service.name) else { continue };
        policy.mode = mode;
        if service.spec.policy != policy {
            lines.push(format!("{}: set `x-remuda.policy` to `{}`", service.path(), json!(policy)));
            Arc::make_mut(service).spec.policy = policy;
        }
    }
    lines
}

/// The policies as they would be without audit mode.
fn enforced(state: &State) -> Compiled {
    let mut compiled = compile(state);
    compiled.policies.iter_mut().for_each(|policy| policy.is_audit = false);
    compiled
}

fn edge(state: &State, connection: &Connection) -> Result<(Edge, PortRange), String> {
    let Connection { protocol, port, .. } = connection;
    let id = |path: &str| {
        let found = path.split_once('/').and_then(|(stack, name)| state.service(stack, name));
        let has_address = |one: &Service| one.spec.has_containers() && one.spec.network_mode == NetworkMode::Managed;
        let found = found.filter(|service| !service.removing && has_address(service)).map(|service| service.id);
        found.ok_or_else(|| format!("`{path}` is not a service whose containers have their own addresses"))
    };
    let client = id(connection.client.as_deref().ok_or(
        "the client is outside the fleet, and its address is not recorded: add an ingress rule with its `cidr` to the \
         server's Compose file",
    )?)?;
    let (server, address) = match (&connection.server, connection.address.as_deref().map(str::parse::<IpAddr>)) {
        (Some(server), None) if connection.dns_name.is_none() => (id(server)?, None),
        (None, Some(Ok(address))) => (0, Some(address)),
        _ => return Err("the destination must be either a service or an IP address".into()),
    };
    let number = PortRange::protocol_number(protocol).and_then(|number| u8::try_from(number).ok());
    let number = number.ok_or_else(|| format!("rules cannot name protocol {protocol}: write one without `ports`"))?;
    let range = if protocol == "icmp" { protocol.clone() } else { format!("{port}/{protocol}") };
    Ok((Edge { client, server, address, protocol: number, port: *port }, range.parse()?))
}

fn add_to_service(draft: &mut State, service: &Service, is_egress: bool, rule: ServiceRule) -> String {
    let direction = if is_egress { "egress" } else { "ingress" };
    let line = format!("{}: add `{}` to `x-remuda.policy.{direction}`", service.path(), json!(rule));
    if let Some(service) = draft.services.get_mut(&service.id) {
        let policy = &mut Arc::make_mut(service).spec.policy;
        let rules = if is_egress { &mut policy.egress } else { &mut policy.ingress };
        rules.get_or_insert_default().push(rule);
    }
    line
}

/// The rule comes first, so that it precedes every deny rule. It matches nothing but this connection.
fn add_to_environment(draft: &mut State, from: &Service, to: &Service, port: PortRange) -> Result<String, String> {
    let line = format!("environment: allow `{}` to `{}` on `{port}`, before all other rules", from.path(), to.path());
    let member = |service: &Service| match format!("{SERVICE_SELECTOR}{}", service.path()).parse() {
        Ok(selector) => Ok(Some(Member { selector })),
        Err(_) => Err(format!("no selector can name `{}`", service.path())),
    };
    let (from, to) = (member(from)?, member(to)?);
    let rule = EnvironmentRule { from, to, ports: vec![port], action: Action::Allow, ..EnvironmentRule::default() };
    Arc::make_mut(Arc::make_mut(&mut draft.fleet).policy.get_or_insert_default()).rules.insert(0, rule);
    Ok(line)
}

fn no_shared_network(state: &State, client: &Service, server: &Service) -> String {
    let [client, server] = [client, server].map(|service| {
        let networks: Vec<String> = workload(state, service).networks.into_iter().map(|one| one.network).collect();
        format!("`{}` (on {})", service.path(), networks.join(", "))
    });
    format!(
        "{client} and {server} share no network, and no rule overrides that: list a common one under their `networks`"
    )
}

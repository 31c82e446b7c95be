//! Quotas: what the services of an environment or stack claim, and whether a change exceeds a limit.
//!
//! Use is computed from the declared scale, not from running containers, so a plan and a deployment get the same result.

mod totals;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::access::{Quota, QuotaLimits, QuotaUsage};
use remuda_api::resource::FieldError;
use remuda_api::{ingress, units};
use remuda_decide::state::{ENVIRONMENT_QUOTA, Service, State};

/// One kind of resource.
struct Kind {
    name: &'static str,
    limit: fn(&QuotaLimits) -> Option<u64>,
    used: fn(&QuotaUsage) -> u64,
    format: fn(u64) -> String,
    /// The Compose key that declares it. Without it, a container could use any amount.
    setting: Option<&'static str>,
}

fn number(count: u64) -> String {
    count.to_string()
}

const KINDS: [Kind; 4] = [
    Kind { name: "CPU", limit: |l| l.cpu_millis, used: |u| u.cpu_millis, format: units::cpu, setting: Some("cpus") },
    Kind {
        name: "memory",
        limit: |l| l.memory_bytes,
        used: |u| u.memory_bytes,
        format: units::bytes_rounded_up,
        setting: Some("memory"),
    },
    Kind { name: "containers", limit: |l| l.containers, used: |u| u.containers, format: number, setting: None },
    Kind { name: "published ports", limit: |l| l.ports, used: |u| u.ports, format: number, setting: None },
];

/// `primary` is the service itself, unless that is a sidekick.
fn claim(state: &State, service: &Service, primary: &Service) -> QuotaUsage {
    let containers = match primary.is_global() {
        _ if !service.is_active() || !service.spec.has_containers() => 0,
        true => state.nodes.len().max(1) as u64,
        false => u64::from(primary.scale_max()),
    };
    let resources = &service.spec.resources;
    let published = service.spec.ports.iter().filter(|port| port.published.is_some() || port.auto_publish);
    QuotaUsage {
        cpu_millis: resources.limit_cpu_milli.max(resources.reserve_cpu_milli).saturating_mul(containers),
        memory_bytes: resources.limit_memory_bytes.max(resources.reserve_memory_bytes).saturating_mul(containers),
        containers,
        ports: published.count() as u64,
    }
}

/// The services that count towards the quota with this key.
fn counted<'a>(state: &'a State, key: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
    let services = state.services.values().filter(|service| !service.removing && service.stack != ingress::STACK);
    services.filter(move |service| key == ENVIRONMENT_QUOTA || service.stack == key)
}

/// The primary of each sidekick, by stack and name. It is read from the specs, because a change is checked before the
/// reconciler sets `sidekick_of`.
fn primaries(state: &State) -> BTreeMap<(&str, &str), &Service> {
    let services = state.services.values().filter(|service| !service.removing);
    let pairs = services.flat_map(|service| service.spec.sidekicks.iter().map(move |name| (name, service.as_ref())));
    pairs.map(|(name, primary)| ((primary.stack.as_str(), name.as_str()), primary)).collect()
}

fn usage(state: &State, key: &str) -> QuotaUsage {
    let primaries = primaries(state);
    let primary = |service: &Service| primaries.get(&(service.stack.as_str(), service.name.as_str())).copied();
    let claims = counted(state, key).map(|service| claim(state, service, primary(service).unwrap_or(service)));
    claims.fold(QuotaUsage::default(), |sum, one| QuotaUsage {
        cpu_millis: sum.cpu_millis.saturating_add(one.cpu_millis),
        memory_bytes: sum.memory_bytes.saturating_add(one.memory_bytes),
        containers: sum.containers + one.containers,
        ports: sum.ports + one.ports,
    })
}

/// The quota with this key, which is a stack's name or [`ENVIRONMENT_QUOTA`].
pub fn view(state: &State, key: &str) -> Quota {
    let limits = state.access.quotas.get(key).map(|limits| **limits).unwrap_or_default();
    Quota { stack: (key != ENVIRONMENT_QUOTA).then(|| key.to_owned()), limits, used: usage(state, key) }
}

/// The limits in words, for events.
pub fn describe(limits: &QuotaLimits) -> String {
    let set = KINDS.iter().filter_map(|kind| Some(format!("{} {}", kind.name, (kind.format)((kind.limit)(limits)?))));
    let set: Vec<String> = set.collect();
    if set.is_empty() { "no limits".to_owned() } else { set.join(", ") }
}

/// Every limit that the change from `before` to `after` exceeds. Use that is above a limit may stay or shrink.
///
/// The built-in limits on the totals of an environment apply even if no quota is set.
pub fn check(before: &State, after: &State) -> Vec<FieldError> {
    let mut errors = Vec::from_iter(totals::check(before, after));
    for (key, limits) in &after.access.quotas {
        let owner = match key.as_str() {
            ENVIRONMENT_QUOTA => format!("environment {}", after.fleet.environment),
            stack => format!("stack {stack}"),
        };
        let (old, new) = (usage(before, key), usage(after, key));
        for kind in &KINDS {
            let Some(limit) = (kind.limit)(limits) else { continue };
            let (old, new) = ((kind.used)(&old), (kind.used)(&new));
            if new > limit && new > old {
                let [limit, old, new] = [limit, old, new].map(kind.format);
                let message = format!(
                    "{owner} would exceed its quota for {}: {new} requested in total, {old} in use, limit {limit}",
                    kind.name
                );
                errors.push(FieldError { field: "quota".into(), message });
            }
            let Some(setting) = kind.setting else { continue };
            for service in counted(after, key).filter(|service| adds_unlimited(kind, before, after, service)) {
                let message = format!(
                    "{owner} has a quota for {}, so the service must set `deploy.resources.limits.{setting}` or a \
                     reservation",
                    kind.name
                );
                errors.push(FieldError { field: format!("services.{}.resources", service.name), message });
            }
        }
    }
    errors
}

/// Whether the change adds containers to `service` that declare no amount of this resource.
fn adds_unlimited(kind: &Kind, before: &State, after: &State, service: &Service) -> bool {
    let unlimited = |state: &State, service: &Service| {
        let claim = claim(state, service, state.services.get(&service.sidekick_of).map_or(service, Arc::as_ref));
        if (kind.used)(&claim) == 0 { claim.containers } else { 0 }
    };
    unlimited(after, service) > before.services.get(&service.id).map_or(0, |old| unlimited(before, old))
}

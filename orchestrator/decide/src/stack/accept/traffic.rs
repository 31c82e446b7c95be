//! How connections to a service are spread, answered and allowed.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ipnetwork::IpNetwork;
use remuda_api::spec::{EndpointMode, NetworkMode, ServiceMode, ServiceSpec};
use remuda_api::traffic::{AFFINITY_MAX_S, Balance, CANARY_STEPS_MAX, CLIENT_RATE_MAX, SOURCE_RANGES_MAX, TrafficSpec};
use remuda_api::units;
use remuda_api::update::DELAY_MAX_MS;

use super::service::At;
use super::{Faults, shown};
use crate::state::State;

pub(super) fn check(service: &ServiceSpec, at: &At, faults: &mut Faults) {
    let traffic = &service.traffic;
    if service.external.is_some() && *traffic != TrafficSpec::default() {
        faults.add(at("traffic"), "cannot be set on an external service or alias, which is not load balanced");
    }
    if let Some(seconds) = traffic.affinity_timeout_s {
        if traffic.balance != Balance::Source {
            faults.add(at("traffic.affinity_timeout_s"), "requires balance `source`");
        }
        if seconds > AFFINITY_MAX_S {
            let [time, limit] = [seconds, AFFINITY_MAX_S].map(|seconds| units::duration_ms(u64::from(seconds) * 1_000));
            let message = format!("{time} is too long: the limit is {limit}");
            faults.add(at("traffic.affinity_timeout_s"), message);
        }
    }
    ranges(&traffic.source_ranges, at, faults);
    if traffic.client_rate.is_some_and(|rate| !(1..=CLIENT_RATE_MAX).contains(&rate)) {
        faults.add(at("traffic.client_rate"), format!("must be from 1 to {CLIENT_RATE_MAX} connections per second"));
    }
    super::balance::check(service, at, faults);
    let has_backends = service.has_containers() && !service.job && service.network_mode == NetworkMode::Managed;
    for (field, is_set) in [("traffic.eject", traffic.eject), ("traffic.canary", !traffic.canary.is_empty())] {
        if is_set && !has_backends && service.external.is_none() {
            faults.add(at(field), "requires long-running containers that have addresses of their own");
        }
    }
    if let Some(problem) = canary_problem(service) {
        faults.add(at("traffic.canary"), problem);
    }
}

/// Drops the replica count of a service with canary steps that has already been scaled to one replica.
///
/// Rollbacks and exports state the current scale of every service, and must not fail because of it.
pub(super) fn without_kept_scale<'a>(
    state: &State,
    stack: &str,
    name: &str,
    service: &'a ServiceSpec,
) -> Cow<'a, ServiceSpec> {
    let steps = &service.traffic.canary;
    let is_kept = !steps.is_empty()
        && service.mode == (ServiceMode::Replicated { replicas: Some(1) })
        && state.service(stack, name).is_some_and(|held| held.scale == 1 && held.spec.traffic.canary == *steps);
    if !is_kept {
        return Cow::Borrowed(service);
    }
    Cow::Owned(ServiceSpec { mode: ServiceMode::Replicated { replicas: None }, ..service.clone() })
}

fn canary_problem(service: &ServiceSpec) -> Option<String> {
    let (steps, balance) = (&service.traffic.canary, service.traffic.balance);
    Some(match steps.len() {
        0 => return None,
        count if count > CANARY_STEPS_MAX => format!("has {count} steps: the limit is {CANARY_STEPS_MAX}"),
        _ if steps.iter().any(|step| !(1..=99).contains(&step.weight)) => "each weight must be from 1 to 99".into(),
        _ if steps.iter().any(|step| step.pause_ms > DELAY_MAX_MS) => "a pause can last one day at most".into(),
        _ if !steps.is_sorted_by(|a, b| a.weight < b.weight) => "each weight must be above the one before".into(),
        _ if service.mode == (ServiceMode::Replicated { replicas: Some(1) }) => {
            "requires at least 2 replicas, so that an old container serves beside a new one".into()
        }
        _ if service.endpoint_mode == EndpointMode::List => {
            "cannot be used with `endpoint_mode: dnsrr`, because a list of addresses has no weights".into()
        }
        _ if matches!(balance, Balance::Least | Balance::Local | Balance::PreferLocal) => {
            format!("cannot be used with `balance: {}`, which does not follow weights", balance.name())
        }
        _ => return None,
    })
}

fn ranges(ranges: &[String], at: &At, faults: &mut Faults) {
    if ranges.len() > SOURCE_RANGES_MAX {
        faults
            .add(at("traffic.source_ranges"), format!("has {} ranges; the limit is {SOURCE_RANGES_MAX}", ranges.len()));
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, text) in ranges.iter().enumerate() {
        let field = at(&format!("traffic.source_ranges[{index}]"));
        match text.parse::<IpNetwork>() {
            Ok(range) if text.contains('/') && range.network() == range.ip() => {
                if !seen.insert(range) {
                    faults.add(field, format!("{range} is listed twice"));
                }
            }
            _ => {
                let text = shown(text);
                let message = format!(
                    "`{text}` is not a CIDR range: use a network address such as 192.0.2.0/24 or 2001:db8::/32"
                );
                faults.add(field, message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::spec::ExternalSpec;

    use super::*;

    fn faults(traffic: TrafficSpec) -> Vec<String> {
        let mut faults = Faults::default();
        let service = ServiceSpec { traffic, ..ServiceSpec::default() };
        check(&service, &|field| field.to_owned(), &mut faults);
        faults.list.into_iter().map(|fault| format!("{}: {}", fault.field, fault.message)).collect()
    }

    #[test]
    fn affinity_goes_with_the_balance_that_keeps_clients() {
        let with =
            |balance, seconds| faults(TrafficSpec { balance, affinity_timeout_s: seconds, ..Default::default() });
        assert!(with(Balance::Source, Some(AFFINITY_MAX_S)).is_empty());
        assert!(with(Balance::Least, None).is_empty());
        assert_eq!(with(Balance::Source, Some(AFFINITY_MAX_S + 1)).len(), 1);
        assert_eq!(with(Balance::Random, Some(5)).len(), 1);
    }

    #[test]
    fn ranges_are_blocks_each_once() {
        let with = |ranges: &[&str]| {
            faults(TrafficSpec {
                source_ranges: ranges.iter().map(ToString::to_string).collect(),
                ..Default::default()
            })
        };
        assert!(with(&["203.0.113.0/24", "0.0.0.0/0", "198.51.100.7/32", "2001:db8::/32", "::/0"]).is_empty());
        for wrong in ["203.0.113.1/24", "203.0.113.7", "2001:db8::1/32", "2001:db8::1", "2001:db8::/129", "all", ""] {
            assert_eq!(with(&[wrong]).len(), 1, "{wrong}");
        }
        assert!(with(&["203.0.113.0/24", "203.0.113.0/24"])[0].contains("twice"));
        assert!(with(&["2001:db8::/32", "2001:DB8:0::/32"])[0].contains("twice"));
        let many: Vec<String> = (0..=SOURCE_RANGES_MAX).map(|n| format!("10.{}.{}.0/24", n / 256, n % 256)).collect();
        assert_eq!(faults(TrafficSpec { source_ranges: many, ..Default::default() }).len(), 1);
    }

    #[test]
    fn what_lies_outside_has_nobody_to_choose_from() {
        let mut found = Faults::default();
        let traffic = TrafficSpec { balance: Balance::Least, ..TrafficSpec::default() };
        let service = ServiceSpec { traffic, external: Some(ExternalSpec::default()), ..ServiceSpec::default() };
        check(&service, &|field| field.to_owned(), &mut found);
        assert_eq!(found.list.len(), 1);
    }
}

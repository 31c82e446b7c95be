//! The leader's part of adaptive balancing: it sums the hosts' measurements, and weights the Maglev tables.
//!
//! Nothing here is stored. A new leader begins with even weights.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::spec::{EndpointMode, NetworkMode, ServiceSpec};
use remuda_api::traffic::{BackendLoad, Balance, LOAD_ENTRIES_MAX, LoadReport, SlowBackends, WARMUP_DEFAULT_MS};
use remuda_load::{Assessment, COARSE_FULL, Member, Pace, Pool, Spill, Verdict, coarse, weights};

use super::canary;
use crate::standing::{reachable_services, standing};
use crate::state::{Container, Service, State, TableWeight};
use crate::table::Map;

/// Load changes the Maglev tables at most this often, because each change is a message to every host.
const TABLE_STEP_MS: u64 = 3_000;
const STALE_MS: u64 = 5_000;
/// No host counts more for one backend in one report. A larger number would outweigh all other hosts for minutes.
const SUM_MAX: [u64; 5] = [1 << 22, 1 << 22, 1 << 36, 1 << 50, 1 << 22];

/// Whether the service is balanced adaptively, by its own settings or the environment's.
///
/// The proxies of the ingress are left out, because their response times are those of the applications behind them.
pub fn applies(state: &State, stack: &str, spec: &ServiceSpec) -> bool {
    is_requested(spec)
        || (state.fleet.settings.balance == Balance::Adaptive
            && spec.traffic.balance == Balance::Default
            && stack != remuda_api::ingress::STACK
            && is_possible(spec)
            && !asks_for_list(spec))
}

/// Zones need measurements, so `prefer` implies `balance: adaptive`.
pub(crate) fn is_requested(spec: &ServiceSpec) -> bool {
    spec.traffic.balance == Balance::Adaptive || spec.traffic.prefer.is_some()
}

pub(crate) fn is_possible(spec: &ServiceSpec) -> bool {
    spec.has_containers() && !spec.job && spec.network_mode == NetworkMode::Managed
}

/// Whether it has a setting that needs its name to list its containers.
pub(crate) fn asks_for_list(spec: &ServiceSpec) -> bool {
    let dns = &spec.dns;
    spec.endpoint_mode == EndpointMode::List
        || dns.order != Default::default()
        || dns.limit.is_some()
        || dns.include_unhealthy
}

pub(crate) fn warmup_ms(spec: &ServiceSpec) -> u64 {
    spec.traffic.warmup_ms.unwrap_or(WARMUP_DEFAULT_MS)
}

pub fn is_needed(state: &State) -> bool {
    state.services.values().any(|service| applies(state, &service.stack, &service.spec))
}

#[derive(Default)]
pub struct Loads {
    /// By service ID.
    pools: BTreeMap<u32, Pool>,
    /// The containers that the pools were last given.
    followed: Map<String, Arc<Container>>,
    advanced_ms: Option<u64>,
    stepped_ms: u64,
    slow: Arc<SlowBackends>,
}

impl Loads {
    pub fn report(&mut self, reports: &[LoadReport]) {
        for report in reports.iter().take(LOAD_ENTRIES_MAX) {
            if let Some((pool, samples)) = self.pools.get_mut(&report.service_id).zip(report.samples.first_chunk::<5>())
                && samples.iter().zip(SUM_MAX).all(|(sum, max)| *sum <= max)
            {
                pool.add(report.endpoint_id, &(*samples).into());
            }
        }
    }

    /// It is empty if the leader has stopped assessing them.
    pub fn slow(&self, now_ms: u64) -> Arc<SlowBackends> {
        if self.advanced_ms.is_some_and(|at_ms| now_ms < at_ms + STALE_MS) { self.slow.clone() } else { Arc::default() }
    }

    /// Follows the services and containers. A new container has its low weight before it serves.
    pub fn follow(&mut self, state: &mut State) {
        let adaptive = state.services.values().filter(|service| applies(state, &service.stack, &service.spec));
        let adaptive: BTreeSet<u32> = adaptive.map(|service| service.id).collect();
        self.pools.retain(|id, _| adaptive.contains(id));
        for id in state.table_weights.keys().copied().filter(|id| !adaptive.contains(id)).collect::<Vec<_>>() {
            state.table_weights.remove(&id);
        }
        if adaptive.is_empty() {
            *self = Loads::default();
            return;
        }
        let before = std::mem::replace(&mut self.followed, state.containers.clone());
        let differences = self.followed.differences(&before).into_iter();
        let changed = differences.flat_map(|(_, old, new)| old.into_iter().chain(new));
        let changed: BTreeSet<u32> = changed.map(|container| container.service_id).collect();
        for id in adaptive {
            if changed.contains(&id) || !self.pools.contains_key(&id) || !state.table_weights.contains_key(&id) {
                self.set_backends(state, id);
                self.weigh(state, id, false);
            }
        }
    }

    /// Assesses the backends again. Call it about once a second, after [`Loads::follow`].
    pub fn advance(&mut self, state: &mut State, now_ms: u64) {
        let elapsed_ms = self.advanced_ms.replace(now_ms).map_or(0, |before_ms| now_ms.saturating_sub(before_ms));
        let is_step = now_ms.abs_diff(self.stepped_ms) >= TABLE_STEP_MS;
        let mut slow: Vec<(u32, f32)> = Vec::new();
        let active = self.pools.iter().filter(|(id, pool)| !is_settled(state, **id, pool));
        for id in active.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(pool) = self.set_backends(state, id) else { continue };
            pool.advance(elapsed_ms as f64 / 1000.0, Pace::FLEET);
            let lowered = pool.assessments().filter(|(_, assessment)| assessment.load_factor < 1.0);
            slow.extend(lowered.map(|(id, assessment)| (id, assessment.load_factor as f32)));
            if is_step && self.weigh(state, id, true) {
                self.stepped_ms = now_ms;
            }
        }
        slow.sort_unstable_by(|(_, a), (_, b)| a.total_cmp(b));
        let mut message = SlowBackends::default();
        message.factors.extend(slow.into_iter().take(LOAD_ENTRIES_MAX));
        self.slow = Arc::new(message);
    }

    fn set_backends(&mut self, state: &State, service_id: u32) -> Option<&mut Pool> {
        let (service, pool) = (state.services.get(&service_id)?, self.pools.entry(service_id).or_default());
        let members = members(state, service).into_iter();
        pool.set_backends(members.map(|(one, is_serving)| (one.endpoint_id, is_serving)), warmup_ms(&service.spec));
        Some(pool)
    }

    /// Updates the service's weights in the state, and returns whether they changed. Without `is_step`, only containers
    /// that have no weight or do not serve get a new one.
    fn weigh(&self, state: &mut State, service_id: u32, is_step: bool) -> bool {
        let Some((pool, service)) = self.pools.get(&service_id).zip(state.services.get(&service_id)) else {
            return false;
        };
        let held = state.table_weights.get(&service_id).cloned().unwrap_or_default();
        let assessment = |one: &Container| pool.assessment(one.endpoint_id).unwrap_or(Assessment::EVEN);
        let mut all = members(state, service);
        all.sort_by_key(|(_, is_serving)| !is_serving);
        let serving = all.iter().filter(|(_, is_serving)| *is_serving);
        let serving = serving.map(|(one, _)| Member::new(assessment(one), canary::is_canary(state, one), false));
        let mut wanted = weights(&serving.collect::<Vec<_>>(), Spill::NONE).into_iter();
        let mut next = BTreeMap::new();
        for (container, is_serving) in all {
            let (own, before) = (assessment(container), held.get(&container.endpoint_id).copied());
            let weight = wanted.next().unwrap_or_else(|| own.weight());
            let parts = coarse(weight, before.map_or(COARSE_FULL, |before| before.parts));
            // The step that ends a warm-up needs room too.
            let was_warming_up = before.is_some_and(|before| before.is_new && before.parts != parts);
            let new = TableWeight::new(
                parts,
                own.warmup_factor < 1.0 || was_warming_up || canary::is_canary(state, container),
            );
            next.insert(container.endpoint_id, before.filter(|_| is_serving && !is_step).unwrap_or(new));
        }
        let has_changed = next != *held || !state.table_weights.contains_key(&service_id);
        if has_changed {
            state.table_weights.insert(service_id, Arc::new(next));
        }
        has_changed
    }

    /// `None` unless the container serves a service that is balanced adaptively.
    pub(super) fn view(&self, state: &State, container: &Container) -> Option<BackendLoad> {
        let pool = self
            .pools
            .get(&container.service_id)
            .filter(|pool| container.is_serving() && pool.is_serving(container.endpoint_id))?;
        let assessment = pool.assessment(container.endpoint_id)?;
        let weight = state.table_weights.get(&container.service_id).and_then(|all| all.get(&container.endpoint_id));
        let mut load = BackendLoad::default();
        load.share_percent = assessment.share.map(|share| 100.0 * share);
        load.response_time_us = assessment.response_ns.map(|ns| ns / 1000);
        load.weight_percent =
            f64::from(100 * weight.map_or(COARSE_FULL, |weight| weight.parts)) / f64::from(COARSE_FULL);
        load.condition = assessment.condition().into();
        load.reason = reason(&assessment, pool.typical_ns());
        Some(load)
    }
}

/// Whether the service has no traffic, and all its containers serve with the full weight.
fn is_settled(state: &State, service_id: u32, pool: &Pool) -> bool {
    let mut weights = state.table_weights.get(&service_id).into_iter().flat_map(|weights| weights.iter());
    pool.is_idle()
        && weights.all(|(id, weight)| pool.is_serving(*id) && *weight == TableWeight::new(COARSE_FULL, false))
}

/// The containers that have an endpoint, each with whether it takes new connections.
fn members<'a>(state: &'a State, service: &Service) -> Vec<(&'a Arc<Container>, bool)> {
    let all: Vec<_> = state.containers_of(service.id).filter(|one| one.endpoint_id != 0).collect();
    let reachable = reachable_services(state, &all);
    all.into_iter().map(|one| (one, standing(state, one, &reachable).serving)).collect()
}

fn reason(assessment: &Assessment, typical_ns: Option<u64>) -> Option<String> {
    let ms = |ns: u64| format!("{:.*} ms", usize::from(ns < 10_000_000), ns as f64 / 1e6);
    let times = assessment.response_ns.zip(typical_ns);
    let compared = times.map(|(own, typical)| format!("it responds in {}, and others in {}", ms(own), ms(typical)));
    Some(match (assessment.verdict, compared) {
        (Verdict::Slow, Some(compared)) if times.is_some_and(|(own, typical)| own > typical * 5 / 4) => compared,
        (Verdict::Slow, None) if assessment.share.is_some() => "it does not respond".into(),
        (Verdict::Slow, _) => "it was slow, and is getting its share back".into(),
        (Verdict::Failing, _) => "it fails more connections than others, so it takes over none of theirs".into(),
        (Verdict::Implausible, Some(compared)) => format!("{compared}, so it may be returning errors"),
        _ if assessment.warmup_factor < 1.0 => "it has just begun to serve, and gets its share gradually".into(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;

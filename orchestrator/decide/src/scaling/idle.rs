//! Scales a service to zero when it has no connections, and starts it again.
//!
//! Sleeping takes two steps, because measurements are a few seconds old. First every host holds new connections while
//! the containers keep running. The containers stop only if measurements from after that step still show no connection.

use remuda_api::event::EventKind;
use remuda_api::resource::HostState;
use remuda_api::scaling::WAKE_FEATURE;
use remuda_api::units;

use crate::network::balancer;
use crate::replicas::sidekicks;
use crate::scaling::connections::FRESH_MS;
use crate::scaling::{Action, Load, edit, record};
use crate::state::{Phase, Service, Sleep, State};

/// A host that does not confirm a generation, because an unrelated step keeps failing, is waited for this long.
const CONFIRM_MAX_MS: u64 = 5_000;
/// After this time, the two measurements behind a count are both from after the last host began to hold connections.
const MEASURED_AFTER_MS: u64 = FRESH_MS + 2_000;

/// What the controller keeps in memory about one service. A new leader starts the idle time from zero.
#[derive(Debug, Default)]
pub(crate) struct Timer {
    pub(crate) quiet_since_ms: Option<u64>,
    is_holding: bool,
    /// The revision of the current hold, when it was first seen, and when all hosts had applied it.
    hold: Option<(u64, u64, Option<u64>)>,
    pub(crate) status: String,
}

/// The hosts that keep every service awake, by name. They are looked up once for all services.
#[derive(Clone, Copy)]
pub(crate) struct Hosts<'a> {
    /// It would reject connections to a sleeping service.
    outdated: Option<&'a str>,
    /// Without its agent, a host still forwards connections to the containers that it knows.
    cut_off: Option<&'a str>,
}

impl<'a> Hosts<'a> {
    pub(crate) fn of(state: &'a State) -> Hosts<'a> {
        let first =
            |is: &dyn Fn(u32) -> bool| state.nodes.values().find(|node| is(node.id)).map(|node| node.name.as_str());
        Hosts {
            outdated: first(&|id| !state.is_down(id) && !state.has_feature(id, WAKE_FEATURE)),
            cut_off: first(&|id| state.host_state(id) == HostState::ControlLost && !state.is_lost(id)),
        }
    }
}

impl Timer {
    pub(crate) fn next(
        &mut self,
        state: &State,
        hosts: Hosts,
        service: &Service,
        load: Load,
        now_ms: u64,
    ) -> Option<Action> {
        let (service_id, idle_ms) = (service.id, service.spec.idle_ms.filter(|_| service.wakes())?);
        if service.is_asleep() {
            *self = Timer::default();
            let reason = format!("{} cannot hold connections: upgrade its agent", hosts.outdated?);
            return Some(Action::Wake { service_id, reason });
        }
        let obstacle = obstacle(state, hosts, service, load);
        // A hold that has ended by itself was ended by a connection attempt.
        let was_woken = self.is_holding && service.scaling.sleep.is_none();
        let since_ms = self.quiet_since_ms.filter(|_| obstacle.is_none() && !was_woken).unwrap_or(now_ms);
        let since_ms = since_ms.max(load.traffic.last_active_ms);
        self.quiet_since_ms = Some(since_ms);
        let (quiet_ms, limit) = (now_ms.saturating_sub(since_ms), units::duration_ms(idle_ms));
        self.status = match obstacle {
            Some(obstacle) => format!("idle: stays awake because {obstacle}"),
            None => format!("idle: no connection for {}; sleeps after {limit}", whole_seconds(quiet_ms)),
        };
        self.is_holding = quiet_ms >= idle_ms;
        match service.scaling.sleep {
            None => self.is_holding.then_some(Action::Hold { service_id }),
            Some(_) if !self.is_holding => Some(Action::Wake { service_id, reason: String::new() }),
            Some(Sleep { revision, .. }) => {
                self.is_measured(state, revision, now_ms).then_some(Action::Sleep { service_id, revision })
            }
        }
    }

    fn is_measured(&mut self, state: &State, revision: u64, now_ms: u64) -> bool {
        let (_, since_ms, confirmed_ms) = self.hold.filter(|hold| hold.0 == revision).unwrap_or((0, now_ms, None));
        let mut hosts = state.live.values().filter(|live| matches!(live.state, HostState::Ready | HostState::Suspect));
        let is_confirmed = hosts.all(|live| live.generation >= revision) || since_ms + CONFIRM_MAX_MS <= now_ms;
        let confirmed_ms = confirmed_ms.or(is_confirmed.then_some(now_ms));
        self.hold = Some((revision, since_ms, confirmed_ms));
        confirmed_ms.is_some_and(|confirmed_ms| confirmed_ms + MEASURED_AFTER_MS <= now_ms)
    }
}

pub(crate) fn whole_seconds(ms: u64) -> String {
    units::duration_ms(ms / 1_000 * 1_000)
}

/// Why the service must not sleep now, as the end of a sentence.
fn obstacle(state: &State, hosts: Hosts, service: &Service, load: Load) -> Option<String> {
    if let Some(host) = hosts.outdated {
        return Some(format!("the agent of {host} is too old to wake it"));
    }
    if let Some(host) = hosts.cut_off {
        return Some(format!("the agent of {host} is not connected"));
    }
    if service.rollout.phase != Phase::Settled {
        return Some("its update has not finished".to_owned());
    }
    if let Some(sidekick) = sidekicks::of(state, service).find(|one| one.is_active() && one.rollout.is_under_way()) {
        return Some(format!("the update of its sidekick {} has not finished", sidekick.name));
    }
    // Sleeping would hide a failure.
    if !state.containers_of(service.id).any(|container| container.is_serving()) {
        return Some("none of its containers is healthy".to_owned());
    }
    match load.open.map(|open| open.lasting) {
        None => Some("a host has not reported its connections".to_owned()),
        Some(0) => None,
        Some(open) => Some(format!("it has {}", units::counted(open.into(), "open connection"))),
    }
}

pub(crate) fn hold(state: &mut State, service_id: u32) {
    let revision = state.revision;
    if state.services.get(&service_id).is_some_and(|service| service.wakes() && service.scaling.sleep.is_none()) {
        edit(state, service_id, |service| {
            service.scaling.sleep = Some(Sleep { revision, generation: service.generation, is_asleep: false });
        });
    }
}

pub(crate) fn sleep(state: &mut State, service_id: u32, revision: u64, now_ms: u64) {
    let Some(service) = state.services.get(&service_id) else { return };
    let Some(held) = service.scaling.sleep.filter(|sleep| sleep.revision == revision && !sleep.is_asleep) else {
        return;
    };
    let (from, idle) = (service.scale, units::duration_ms(service.spec.idle_ms.unwrap_or_default()));
    edit(state, service_id, |service| {
        service.scaling.sleep = Some(Sleep { is_asleep: true, ..held });
        service.scale = service.spec.autoscale.as_ref().map_or(service.scale, |autoscale| autoscale.min);
    });
    record(state, service_id, EventKind::ServiceAsleep, (from, 0), &format!("no connection for {idle}"), now_ms);
}

/// Ends a sleep or a hold. It does nothing if the service is awake.
pub fn wake(state: &mut State, service_id: u32, reason: &str, now_ms: u64) {
    let Some(service) = state.services.get(&service_id).filter(|service| service.scaling.sleep.is_some()) else {
        return;
    };
    let (starts, to) = (service.is_asleep() && service.is_active() && service.scale > 0, service.scale);
    edit(state, service_id, |service| service.scaling.sleep = None);
    if starts {
        record(state, service_id, EventKind::ServiceWoken, (0, to), reason, now_ms);
    }
}

/// Wakes the services that a user has changed, so that a broken deployment fails now and not at the next connection.
pub fn follow(state: &mut State, now_ms: u64) {
    let is_changed = |service: &Service| {
        service.scaling.sleep.is_some_and(|sleep| {
            sleep.generation != service.generation
                || !service.wakes()
                || sidekicks::of(state, service).any(|one| one.is_active() && one.generation > sleep.revision)
        })
    };
    let changed: Vec<u32> = state.services.values().filter(|service| is_changed(service)).map(|s| s.id).collect();
    changed.into_iter().for_each(|service_id| wake(state, service_id, "a user changed or started it", now_ms));
}

/// Whether hosts hold connections to the frontends of `service`. A load balancer does so for its targets.
pub fn holds_connections(state: &State, service: &Service) -> bool {
    let wakes = |id: &u32| state.services.get(id).is_some_and(|target| target.wakes());
    let is_open_balancer = service.spec.balancer.is_some() && service.is_active();
    service.wakes() || (is_open_balancer && balancer::targets(state, service).iter().any(wakes))
}

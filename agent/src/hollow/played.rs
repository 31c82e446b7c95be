//! Kernel and runtimes of a hollow host: what each step would have made, as data. Pure.

use std::collections::BTreeMap;

use super::script::Script;
use crate::action::{Action, UnitSpec};
use crate::observed::{Health, Observed, ObservedKernel, Plugged, Unit, UnitState, Verdict};

/// As a shell shows SIGTERM.
const TERMINATED: i32 = 143;

/// Everything there is on the host.
#[derive(Debug, Default)]
pub struct Played {
    kernel: ObservedKernel,
    units: BTreeMap<String, Actor>,
    names_generation: u64,
}

/// A container and what it does next by itself.
#[derive(Debug)]
struct Actor {
    unit: Unit,
    script: Script,
    /// Unix milliseconds.
    next: Option<(u64, UnitState)>,
}

impl Played {
    /// Does one step of the plan.
    pub fn apply(&mut self, action: &Action, now_ms: u64) {
        let kernel = &mut self.kernel;
        match action {
            Action::SetHost(host) => kernel.host = Some(host.clone()),
            Action::PutRoute(prefix, route) => kernel.routes.extend([(*prefix, *route)]),
            Action::RemoveRoute(prefix) => kernel.routes.retain(|held, _| held != prefix),
            Action::PutNode(node) => kernel.nodes.extend([(node.id, *node)]),
            Action::RemoveNode(node) => kernel.nodes.retain(|id, _| *id != node.id),
            Action::PutBackend(backend) => drop(kernel.backends.insert(backend.id, backend.clone())),
            Action::RemoveBackend { id } => drop(kernel.backends.remove(id)),
            Action::PutFrontend(frontend) => drop(kernel.frontends.insert(frontend.key, frontend.clone())),
            Action::RemoveFrontend(key) => drop(kernel.frontends.remove(key)),
            Action::PutRescue(rescue) => kernel.rescues.extend([(rescue.ip, *rescue)]),
            Action::RemoveRescue(ip) => kernel.rescues.retain(|held, _| held != ip),
            // There are none.
            Action::BreakFlows { .. } | Action::MoveDatagrams(_) => {}
            Action::PublishNames { generation } => self.names_generation = *generation,
            Action::PlugEndpoint(plug) => {
                let plugged = Plugged {
                    name: plug.name.clone(),
                    endpoint_id: plug.endpoint_id,
                    has_ipv6: plug.ip6.is_some(),
                    mtu: plug.mtu,
                    no_egress: plug.no_egress,
                    link_local: plug.link_local,
                    reaches_api: plug.reaches_api,
                    has_full_mtu: plug.has_full_mtu,
                    is_per_packet: plug.is_per_packet,
                };
                kernel.endpoints.insert(plug.ip, plugged);
                self.units.get_mut(&plug.name).into_iter().for_each(|actor| actor.unit.plugged = true);
            }
            Action::UnplugEndpoint { name, ip } => {
                kernel.endpoints.remove(ip);
                self.units.get_mut(name).into_iter().for_each(|actor| actor.unit.plugged = false);
            }
            Action::CreateUnit(spec) => drop(self.units.insert(spec.name.clone(), Actor::of(spec))),
            Action::StartUnit(name) => self.units.get_mut(name).into_iter().for_each(|actor| actor.start(now_ms)),
            Action::StopUnit { name, .. } => self.units.get_mut(name).into_iter().for_each(|actor| actor.stop(now_ms)),
            Action::RemoveUnit(name) => drop(self.units.remove(name)),
        }
    }

    /// What is there at this time. Nobody has a flow.
    pub fn observe(&mut self, now_ms: u64) -> Observed {
        self.units.values_mut().for_each(|actor| actor.go_on(now_ms));
        Observed {
            kernel: self.kernel.clone(),
            units: self.units.iter().map(|(name, actor)| (name.clone(), actor.unit.clone())).collect(),
            flows: self.units.keys().map(|name| (name.clone(), 0)).collect(),
            names_generation: self.names_generation,
        }
    }

    /// When something changes by itself, Unix milliseconds.
    pub fn next_ms(&self) -> Option<u64> {
        self.units.values().filter_map(|actor| actor.next.as_ref()).map(|(due_ms, _)| *due_ms).min()
    }
}

impl Actor {
    fn of(spec: &UnitSpec) -> Actor {
        let unit = Unit {
            name: spec.name.clone(),
            spec_revision: spec.spec_revision,
            ip: spec.ip,
            state: UnitState::Created,
            restarts: 0,
            started_ms: 0,
            exited_ms: 0,
            can_start: true,
            plugged: false,
            health: Health { verdict: Verdict::Healthy, reason: String::new() },
            image_health: None,
            image_port: 0,
            gate: Default::default(),
        };
        Actor { unit, script: Script::of(&spec.labels), next: None }
    }

    fn start(&mut self, now_ms: u64) {
        self.unit.restarts += u32::from(self.unit.started_ms != 0);
        let failed = self.script.failure.clone().map(|reason| UnitState::Failed { reason });
        self.unit.state = UnitState::Working { what: "starting".into() };
        self.next = Some((now_ms + self.script.start_ms, failed.unwrap_or(UnitState::Running { pid: 0 })));
    }

    fn stop(&mut self, now_ms: u64) {
        self.unit.state = UnitState::Stopping { pid: 0 };
        self.next = Some((now_ms, ended(TERMINATED)));
    }

    /// Becomes what it is by `now_ms`.
    fn go_on(&mut self, now_ms: u64) {
        while let Some((at_ms, state)) = self.next.take_if(|(due_ms, _)| *due_ms <= now_ms) {
            match &state {
                UnitState::Running { .. } => {
                    self.unit.started_ms = at_ms;
                    self.next = self.script.exit.map(|(code, after_ms)| (at_ms + after_ms, ended(code)));
                }
                _ => self.unit.exited_ms = at_ms,
            }
            self.unit.state = state;
        }
    }
}

fn ended(code: i32) -> UnitState {
    UnitState::Exited { code, reason: String::new(), lines: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::desired;
    use crate::plan::{History, plan};
    use remuda_agent_model::desired::fixtures::two_hosts;

    const WEB: &str = "shop-web-1";

    /// Plays a host with these labels on its containers, looking when something changes; its states and when they began.
    fn states(labels: &[&str], until_ms: u64) -> Vec<(u64, &'static str)> {
        let mut assignment = two_hosts();
        assignment.containers[0].labels = labels.iter().map(|label| (*label).to_owned()).collect();
        let desired = desired(&assignment, &[]).expect("valid");
        let (mut played, mut history, mut seen) = (Played::default(), History::default(), Vec::new());
        let mut now_ms = 1_000;
        while now_ms <= until_ms {
            let observed = played.observe(now_ms);
            history.note(&desired.units, &observed.units, now_ms);
            let state = match observed.units.get(WEB).map(|unit| &unit.state) {
                None => "none",
                Some(UnitState::Working { .. }) => "starting",
                Some(UnitState::Running { .. }) => "running",
                Some(UnitState::Exited { .. }) => "ended",
                Some(UnitState::Failed { .. }) => "failed",
                Some(other) => panic!("{other:?}"),
            };
            if seen.last().is_none_or(|(_, last)| *last != state) {
                seen.push((now_ms, state));
            }
            let plan = plan(&desired, &observed, &history, true, now_ms);
            plan.actions.iter().for_each(|action| played.apply(action, now_ms));
            if plan.actions.is_empty() {
                now_ms = [plan.again_ms, played.next_ms()].into_iter().flatten().min().unwrap_or(u64::MAX);
            }
        }
        seen
    }

    #[test]
    fn the_agents_own_plan_comes_to_rest_with_what_it_wanted_there() {
        assert_eq!(states(&[], u64::MAX - 1), [(1_000, "none"), (1_000, "starting"), (1_100, "running")]);
    }

    #[test]
    fn a_container_that_ends_is_started_again_later_and_later() {
        let seen = states(&["hollow.start_ms=10", "hollow.exit_code=3", "hollow.exit_after_ms=50"], 1_400);
        let began: Vec<u64> = seen.iter().filter(|(_, state)| *state == "running").map(|(at_ms, _)| *at_ms).collect();
        assert_eq!(began, [1_010, 1_070, 1_230]);
    }

    #[test]
    fn one_that_cannot_start_has_failed() {
        let seen = states(&["hollow.fail=no such image"], 1_150);
        assert_eq!(seen, [(1_000, "none"), (1_000, "starting"), (1_100, "failed"), (1_100, "starting")]);
    }
}

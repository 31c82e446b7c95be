//! Chooses the next step of an import or an undo, from what Swarm and the fleet show now.

use remuda_api::traffic::PortHandover;

use crate::record::Kind;

/// One service of the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub kind: Kind,
    pub has_ports: bool,
    pub has_health_check: bool,
    pub is_parked: bool,
    pub has_swarm_containers: bool,
    /// It leaves a forwarder in Swarm, and none is running.
    pub lacks_forwarder: bool,
    /// As many of Swarm's tasks are running as before the import.
    pub is_up_in_swarm: bool,
    pub ours: Ours,
    pub ports: Option<PortHandover>,
}

/// The service in the fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ours {
    #[default]
    Absent,
    Stopped,
    /// Some containers have never run, and their images may be missing.
    Starting,
    /// Every container has run.
    Launched,
    Healthy,
    Stopping,
    Removing,
}

/// The pauses of this command. After an interruption they are repeated.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paused {
    pub has_settled: bool,
    pub has_drained: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Start,
    Stop,
    Remove,
    Park,
    Restore,
    Ports(Option<PortHandover>),
    /// Gives containers without a health check time to open their ports.
    Settle,
    Drain,
    /// Completes "waiting for SERVICES …".
    Wait(&'static str),
    /// Someone has removed the services from the fleet.
    Missing,
}

/// An action and the positions of the services that it applies to.
pub type Step = (Action, Vec<usize>);

type Rule<'a> = (Action, &'a dyn Fn(&Seen) -> bool);

/// The first rule that applies to a service. None means done.
fn first(group: &[Seen], rules: &[Rule]) -> Option<Step> {
    let step =
        |(action, applies): &Rule| (*action, (0..group.len()).filter(|at| applies(&group[*at])).collect::<Vec<_>>());
    rules.iter().map(step).find(|(_, services)| !services.is_empty())
}

impl Seen {
    fn is_stateless(&self) -> bool {
        self.kind == Kind::Stateless
    }

    fn is_stateful(&self) -> bool {
        self.kind == Kind::Stateful
    }

    fn is_held(&self) -> bool {
        matches!(self.ports, Some(PortHandover::Held | PortHandover::Releasing))
    }

    fn is_started(&self) -> bool {
        matches!(self.ours, Ours::Starting | Ours::Launched | Ours::Healthy)
    }
}

pub fn import(group: &[Seen], paused: Paused) -> Option<Step> {
    let has_stateful = group.iter().any(Seen::is_stateful);
    let stops_stateful = group.iter().any(|one| one.is_stateful() && !one.is_parked);
    // A pause would prolong the time in which Swarm's stateless services lack their database.
    let settles = !has_stateful && !paused.has_settled;
    first(
        group,
        &[
            // Someone has started it in Swarm again.
            (Action::Park, &|one| one.is_stateful() && !one.is_parked && one.is_started()),
            (Action::Missing, &|one| matches!(one.ours, Ours::Absent | Ours::Removing)),
            (Action::Start, &|one| one.is_stateless() && !one.is_started()),
            (Action::Wait("to start"), &|one| stops_stateful && one.is_stateless() && one.ours == Ours::Starting),
            (Action::Park, &|one| one.is_stateful() && !one.is_parked),
            (Action::Start, &|one| one.is_stateful() && !one.is_started() && !one.has_swarm_containers),
            (Action::Ports(Some(PortHandover::Taking)), &|one| one.is_stateful() && one.is_started() && one.is_held()),
            (Action::Wait("to stop in Swarm"), &|one| one.is_stateful() && one.has_swarm_containers),
            (Action::Wait("to become healthy"), &|one| one.kind != Kind::Finished && one.ours != Ours::Healthy),
            (Action::Settle, &|one| {
                settles && one.is_stateless() && one.is_held() && one.has_ports && !one.has_health_check
            }),
            (Action::Ports(Some(PortHandover::Taking)), &|one| one.is_stateless() && one.is_held()),
            (Action::Drain, &|one| !paused.has_drained && one.is_stateless() && !one.is_parked && one.has_ports),
            (Action::Park, &|one| one.is_stateless() && !one.is_parked),
            (Action::Wait("to stop in Swarm"), &|one| one.is_stateless() && one.has_swarm_containers),
            (Action::Wait("to be forwarded from Swarm"), &|one| one.lacks_forwarder),
            (Action::Ports(None), &|one| one.ports.is_some()),
        ],
    )
}

pub fn undo(group: &[Seen], paused: Paused) -> Option<Step> {
    let settles = !group.iter().any(Seen::is_stateful) && !paused.has_settled;
    let exists = |one: &Seen| !matches!(one.ours, Ours::Absent | Ours::Removing);
    let serves = |one: &Seen| one.is_stateless() && exists(one) && !one.is_held();
    let was_serving = |one: &Seen| one.is_started() && one.ports == Some(PortHandover::Releasing);
    first(
        group,
        &[
            (Action::Restore, &|one| one.is_stateless() && one.is_parked),
            // A service that is only stopped could be started again while Swarm writes its data.
            (Action::Remove, &|one| one.is_stateful() && exists(one)),
            (Action::Restore, &|one| {
                one.is_stateful() && one.is_parked && one.ours == Ours::Absent && !one.has_swarm_containers
            }),
            (Action::Wait("to stop"), &|one| one.is_stateful() && (one.is_parked || one.ours == Ours::Removing)),
            (Action::Wait("to run in Swarm"), &|one| !one.is_up_in_swarm && (one.is_stateful() || serves(one))),
            (Action::Settle, &|one| settles && serves(one) && one.has_ports && !one.has_health_check),
            (Action::Ports(Some(PortHandover::Releasing)), &|one| serves(one) && one.has_ports),
            (Action::Drain, &|one| !paused.has_drained && was_serving(one) && one.has_ports),
            (Action::Stop, &Seen::is_started),
            (Action::Wait("to stop"), &|one| one.ours == Ours::Stopping),
            (Action::Remove, &exists),
            (Action::Wait("to be removed"), &|one| one.ours == Ours::Removing),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    type Next = fn(&[Seen], Paused) -> Option<Step>;

    /// A web server, a database and a job, as the preparation leaves them.
    fn prepared() -> Vec<Seen> {
        let one = |kind| {
            let runs = kind != Kind::Finished;
            let (ours, ports) = (Ours::Stopped, Some(PortHandover::Held));
            Seen {
                kind,
                has_ports: runs,
                has_swarm_containers: runs,
                is_up_in_swarm: runs,
                ours,
                ports,
                ..Seen::default()
            }
        };
        [Kind::Stateless, Kind::Stateful, Kind::Finished].map(one).into()
    }

    /// Executes one step. Containers start and stop only while the command waits.
    fn advance(group: &mut [Seen], paused: &mut Paused, (action, services): Step) {
        for at in services {
            let one = &mut group[at];
            match action {
                Action::Start => one.ours = Ours::Starting,
                Action::Stop => one.ours = Ours::Stopping,
                Action::Remove => one.ours = Ours::Removing,
                Action::Park => (one.is_parked, one.is_up_in_swarm) = (true, false),
                Action::Restore => (one.is_parked, one.has_swarm_containers) = (false, true),
                Action::Ports(state) => one.ports = state,
                Action::Settle => paused.has_settled = true,
                Action::Drain => paused.has_drained = true,
                Action::Missing => panic!("no service was removed"),
                Action::Wait(_) => {
                    (one.has_swarm_containers, one.is_up_in_swarm) = (!one.is_parked, !one.is_parked);
                    (one.ours, one.ports) = match one.ours {
                        Ours::Starting => (Ours::Launched, one.ports),
                        Ours::Launched => (Ours::Healthy, one.ports),
                        Ours::Stopping => (Ours::Stopped, one.ports),
                        Ours::Removing => (Ours::Absent, None),
                        same => (same, one.ports),
                    };
                }
            }
        }
    }

    /// Runs at most `limit` steps, checks the invariants after each, and returns whether it is done.
    fn run(group: &mut [Seen], next: Next, limit: usize) -> bool {
        let mut paused = Paused::default();
        for _ in 0..limit {
            let Some(step) = next(group, paused) else { return true };
            let has_written = !matches!(group[1].ours, Ours::Stopped | Ours::Absent);
            advance(group, &mut paused, step);
            let [web, db, job] = [group[0], group[1], group[2]];
            let writes = db.is_started() || (db.ours == Ours::Removing && has_written && db.is_parked);
            assert!(!(writes && db.has_swarm_containers), "two writers: {db:?}");
            let is_ours = web.ours != Ours::Absent && !web.is_held();
            assert!(if is_ours { web.ours == Ours::Healthy } else { web.is_up_in_swarm }, "no server: {web:?}");
            assert!(!job.is_started() && !job.is_parked, "the job runs again: {job:?}");
        }
        false
    }

    #[test]
    fn an_import_that_ends_at_any_step_can_be_resumed_or_undone() {
        for steps in 0..20 {
            let mut group = prepared();
            run(&mut group, import, steps);
            let mut undone = group.clone();
            assert!(run(&mut group, import, 20));
            assert!(group[..2].iter().all(|one| one.ours == Ours::Healthy && !one.has_swarm_containers), "{group:?}");
            assert!(group.iter().all(|one| one.ports.is_none()), "{group:?}");
            run(&mut undone, undo, steps);
            assert!(run(&mut undone, undo, 20));
            assert!(undone.iter().all(|one| one.ours == Ours::Absent && !one.is_parked), "{undone:?}");
        }
    }

    #[test]
    fn a_service_without_ports_has_no_handover_to_wait_for() {
        let worker = Seen { ours: Ours::Healthy, is_up_in_swarm: true, has_swarm_containers: true, ..Seen::default() };
        assert_eq!(import(&[worker], Paused::default()), Some((Action::Park, vec![0])));
        assert_eq!(undo(&[worker], Paused::default()), Some((Action::Stop, vec![0])));
    }

    #[test]
    fn a_database_that_was_started_in_swarm_again_is_stopped_before_anything_else() {
        let mut group = prepared();
        group[1].ours = Ours::Healthy;
        assert_eq!(import(&group, Paused::default()), Some((Action::Park, vec![1])));
    }
}

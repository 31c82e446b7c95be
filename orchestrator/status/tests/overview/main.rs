//! The overview and a host's impact, for states that are hard to reach in a small fleet.

mod causes;
mod data;
mod families;
mod inspections;
mod restarts;
mod volumes;

mod status_ui {
    use std::sync::Arc;

    use remuda_api::engine::Mount;
    use remuda_api::ingress::Certificate;
    use remuda_api::link::ContainerStatus;
    use remuda_api::resource::status::{FleetStatus, ImpactOutcome, Severity};
    use remuda_api::resource::{Availability, Condition, Health, HostState};
    use remuda_api::scaling::{JobRun, RunState, Schedule};
    use remuda_api::servers::{Server, ServerState, ServerStore};
    use remuda_decide::state::{Container, CronRecord, Live, Node, Rest, Service, Stack, State, Verdict, Volume};
    use remuda_status::impact;
    use remuda_status::overview::{self, Backups, Facts, LISTED_MAX, PROBLEMS_MAX, Scope};

    pub const NOW_MS: u64 = 1_800_000_000_000;

    /// Each service has ten healthy containers, and each stack three services.
    pub fn fleet(hosts: u32, services: u32) -> State {
        let mut state = State::default();
        for id in 1..=hosts {
            state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), ..Node::default() }));
            state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
        }
        for id in 1..=services {
            let (stack, name) = (format!("stack{}", id / 3), format!("web{id}"));
            state.stacks.insert(stack.clone(), Arc::new(Stack { name: stack.clone(), ..Stack::default() }));
            let service = Service { id, stack, name, scale: 10, ..Service::default() };
            for replica in 1..=10 {
                let container = Container {
                    name: format!("{}{replica}", service.container_prefix()),
                    service_id: id,
                    node_id: (id * 10 + replica) % hosts + 1,
                    status: Some(ContainerStatus { state: "running".into(), ..ContainerStatus::default() }),
                    verdict: Verdict { health: Health::Healthy, ..Verdict::default() },
                    ..Container::default()
                };
                state.containers.insert(container.name.clone(), Arc::new(container));
            }
            state.services.insert(id, Arc::new(service));
        }
        state
    }

    pub fn server(number: u32, state: ServerState) -> Server {
        let (name, store) = (format!("h{number}"), ServerStore::Etcd);
        Server { host: Some(name.clone()), name, is_leader: number == 1, state, store, ..Server::default() }
    }

    pub fn healthy() -> Facts {
        Facts { servers: vec![server(1, ServerState::Healthy)], ca_expires_ms: 2 * NOW_MS, ..Facts::default() }
    }

    pub fn status(state: &State, facts: Facts) -> FleetStatus {
        overview::status(state, &Scope::Environment(facts), NOW_MS)
    }

    #[test]
    fn the_status_of_a_large_fleet_stays_small() {
        let mut state = fleet(1_000, 3_000);
        let well = status(&state, healthy());
        assert_eq!((well.severity, well.containers.healthy, well.hosts.ready), (Severity::Ok, 30_000, 1_000));
        for live in state.live.values_mut().skip(600) {
            (live.state, live.reason) = (HostState::Dead, "a very long reason ".repeat(500));
        }
        let started = std::time::Instant::now();
        let ill = status(&state, healthy());
        let (elapsed, bytes) = (started.elapsed(), serde_json::to_vec(&ill).unwrap().len());
        println!("status of 1,000 hosts and 30,000 containers: {bytes} bytes in {elapsed:?}");
        assert_eq!((ill.problems.len(), ill.host_list.len(), ill.hosts.dead), (PROBLEMS_MAX, LISTED_MAX, 400));
        assert!(bytes < 50_000 && ill.problems_total > 1_000 && ill.problems[0].area == "hosts");
        assert!(ill.host_list[0].state == HostState::Dead && ill.stack_list[0].severity == Severity::Critical);
    }

    #[test]
    fn every_area_reports_its_problems_with_a_next_step() {
        let mut state = fleet(3, 1);
        let blocked = Condition { kind: "tunnel-blocked-port".into(), message: "blocked".into() };
        state.live.get_mut(&2).unwrap().tunnel_fault = Some(blocked);
        state.live.get_mut(&3).unwrap().state = HostState::ControlLost;
        Arc::make_mut(&mut state.fleet).settings.encryption = remuda_api::encryption::Encryption::Wireguard;
        let facts = Facts {
            servers: vec![server(1, ServerState::Unreachable), server(2, ServerState::Degraded)],
            certificates: vec![Certificate { name: "shop".into(), state: "expiring".into(), ..Default::default() }],
            backups: Backups { are_snapshots_off: true, downloaded_ms: Some(1), ..Backups::default() },
            ..healthy()
        };
        let status = status(&state, facts);
        let (ok, warning, critical) = (Severity::Ok, Severity::Warning, Severity::Critical);
        let severities: Vec<Severity> = status.checks.iter().map(|check| check.severity).collect();
        assert_eq!(severities, [critical, warning, ok, critical, warning, ok, warning, warning], "{status:#?}");
        assert!(status.problems.is_sorted_by(|one, next| one.severity >= next.severity));
        assert!(status.problems[1].fix.contains("allow UDP port") && status.problems.iter().all(|p| !p.fix.is_empty()));
    }

    #[test]
    fn a_service_whose_containers_have_completed_is_not_down() {
        let mut state = fleet(1, 1);
        for container in state.containers.values_mut().map(Arc::make_mut) {
            (container.is_done, container.status) = (true, None);
        }
        let status = status(&state, healthy());
        assert_eq!((status.severity, status.containers.desired), (Severity::Ok, 0), "{status:#?}");
    }

    #[test]
    fn a_job_or_an_update_is_degraded_only_if_a_container_fails_or_takes_too_long_to_start() {
        for is_job in [true, false] {
            let kinds = |container_state: &str, age_ms: u64, host_problem: Option<&str>| -> Vec<String> {
                let mut state = fleet(1, 1);
                state.live.get_mut(&1).unwrap().problems.extend(host_problem.map(str::to_owned));
                let service = Arc::make_mut(state.services.get_mut(&1).unwrap());
                (service.spec.job, service.spec_revision) = (is_job, u64::from(!is_job));
                let container = Arc::make_mut(state.containers.values_mut().next().unwrap());
                let (reported, reason) = (container_state.to_owned(), "creating the container".to_owned());
                container.status = Some(ContainerStatus { state: reported, reason, ..ContainerStatus::default() });
                (container.verdict, container.created_ms) = (Verdict::default(), NOW_MS - age_ms);
                status(&state, healthy()).problems.into_iter().map(|problem| problem.kind).collect()
            };
            assert_eq!(kinds("starting", 500, None), [""; 0]);
            assert!(kinds("starting", 500, Some("disk: full")).contains(&"service-degraded".to_owned()));
            assert_eq!([kinds("starting", 200_000, None), kinds("failed", 500, None)], [["service-degraded"]; 2]);
        }
    }

    #[test]
    fn a_scheduled_job_without_a_next_run_is_a_problem_and_a_stopped_one_is_not() {
        let problems = |next_ms: Option<u64>, last: RunState, rest: Option<Rest>| -> Vec<String> {
            let mut state = fleet(1, 1);
            state.containers.clear();
            let job = Arc::make_mut(state.services.get_mut(&1).unwrap());
            let schedule = Schedule { cron: "@daily".into(), ..Schedule::default() };
            (job.spec.job, job.spec.schedule, job.rest) = (true, Some(Box::new(schedule)), rest);
            let run = JobRun { state: last, started: Some(String::new()), reason: "why".into(), ..JobRun::default() };
            job.scaling.cron = Some(CronRecord { next_ms, runs: vec![run], ..CronRecord::default() });
            status(&state, healthy()).problems.into_iter().map(|problem| problem.message).collect()
        };
        assert!(problems(Some(NOW_MS), RunState::Succeeded, None).is_empty());
        assert_eq!(problems(None, RunState::Succeeded, None), ["no run is planned"]);
        assert_eq!(problems(Some(NOW_MS), RunState::Failed, None), ["its last run failed: why"]);
        assert!(problems(None, RunState::Failed, Some(Rest::Stopped)).is_empty());
    }

    #[test]
    fn a_run_that_makes_later_runs_skip_is_a_problem_until_it_ends() {
        let problems = |first: RunState, started: &str| {
            let mut state = fleet(1, 1);
            state.containers.clear();
            let job = Arc::make_mut(state.services.get_mut(&1).unwrap());
            let schedule = Schedule { cron: "@hourly".into(), ..Schedule::default() };
            (job.spec.job, job.spec.schedule) = (true, Some(Box::new(schedule)));
            let (started, scheduled) = (Some(format!("2027-01-15T{started}:00.250Z")), "2027-01-15T07:00:00Z".into());
            let runs = vec![
                JobRun { number: 1, state: first, started, ..JobRun::default() },
                JobRun { number: 2, state: RunState::Skipped, scheduled, ..JobRun::default() },
            ];
            job.scaling.cron = Some(CronRecord { next_ms: Some(NOW_MS), runs, ..CronRecord::default() });
            status(&state, healthy()).problems
        };
        let hung = problems(RunState::Running, "06:00");
        assert_eq!((hung.len(), hung[0].severity), (1, Severity::Warning), "{hung:#?}");
        assert_eq!(hung[0].message, "run 1 has not ended since 2027-01-15T06:00:00.250Z, so run 2 was skipped");
        assert!(hung[0].fix.contains("`remuda stop stack0/web1`"), "{hung:#?}");
        assert!(problems(RunState::Succeeded, "06:00").is_empty());
        assert!(problems(RunState::Running, "07:30").is_empty(), "it started after the skipped run was due");
    }

    #[test]
    fn a_floating_address_without_a_holder_is_critical() {
        let mut state = fleet(1, 1);
        Arc::make_mut(&mut state.fleet).floating_ips.insert("192.0.2.50".parse().unwrap());
        let status = status(&state, healthy());
        let found: Vec<_> = status.problems.iter().map(|p| (p.severity, p.area.as_str(), p.object.as_str())).collect();
        assert_eq!(found, [(Severity::Critical, "addresses", "192.0.2.50")]);
        assert!(status.checks.iter().any(|check| check.summary == "0 of 1 announced"), "{status:#?}");
    }

    #[test]
    fn a_job_whose_volume_is_on_a_drained_or_dead_host_is_a_problem_between_its_runs() {
        let problems = |availability: Availability, host_state: HostState| -> Vec<String> {
            let mut state = fleet(1, 1);
            state.containers.clear();
            let job = Arc::make_mut(state.services.get_mut(&1).unwrap());
            let schedule = Schedule { cron: "@daily".into(), ..Schedule::default() };
            (job.spec.job, job.spec.schedule) = (true, Some(Box::new(schedule)));
            job.scaling.cron = Some(CronRecord { next_ms: Some(NOW_MS), ..CronRecord::default() });
            job.spec.engine.mounts.push(Mount { kind: "volume".into(), source: "data".into(), ..Mount::default() });
            let volume = Volume { name: "stack0_data".into(), node_id: 1, host: "h1".into(), ..Volume::default() };
            state.volumes.insert(volume.name.clone(), Arc::new(volume));
            Arc::make_mut(state.nodes.get_mut(&1).unwrap()).availability = availability;
            state.live.get_mut(&1).unwrap().state = host_state;
            let affected = impact::of_host(&state, &state.nodes[&1], &[], NOW_MS).services;
            let affected: Vec<_> = affected.iter().map(|one| (one.outcome, one.reason.as_str())).collect();
            assert_eq!(affected, [(ImpactOutcome::Down, "it could not start without volume stack0_data")]);
            let problems = status(&state, healthy()).problems.into_iter();
            problems.filter(|problem| problem.area == "services").map(|problem| problem.message).collect()
        };
        assert!(problems(Availability::Active, HostState::Ready).is_empty());
        let expected = |why: &str| [format!("it cannot start: volume stack0_data is on h1, which {why}")];
        assert_eq!(problems(Availability::Drain, HostState::Ready), expected("takes no new containers"));
        assert_eq!(problems(Availability::Active, HostState::Dead), expected("is down"));
    }

    #[test]
    fn nothing_is_replaced_if_the_host_takes_the_quorum_with_it() {
        let state = fleet(1, 1);
        let servers =
            [server(1, ServerState::Healthy), server(2, ServerState::Healthy), server(3, ServerState::Unreachable)];
        let impact = impact::of_host(&state, &state.nodes[&1], &servers, NOW_MS);
        assert!(impact.notes[0].contains("quorum") && impact.services[0].reason.contains("no server"), "{impact:#?}");
        assert_eq!((impact.services[0].outcome, impact.services[0].healthy_here), (ImpactOutcome::Down, 10));
    }
}

use std::sync::Arc;

use proptest::prelude::*;
use remuda_api::assignment::Assignment;
use remuda_api::link::ContainerStatus;
use remuda_api::resource::{Health, HostState};
use remuda_api::spec::{PortSpec, ServiceSpec};

use super::*;
use crate::persist::{self, Loaded};
use crate::publish::{self, Shared};
use crate::state::{Container, FleetRecord, Live, Node, Service, Stage, Verdict};

const FRONTEND: u32 = 40;
const SERVICE: u32 = 7;

/// Three hosts, and a service with a published port that nobody is behind.
fn fleet() -> State {
    let fleet = Arc::new(FleetRecord { hash_seed: 0x0123_4567_89ab_cdef, ..FleetRecord::default() });
    let mut state = State { fleet, ..State::default() };
    for id in 1..=3 {
        state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), ..Node::default() }));
        state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
    }
    let port = PortSpec { target: 80, published: Some(8080), ..PortSpec::default() };
    let spec = ServiceSpec { ports: vec![port], ..ServiceSpec::default() };
    let service = Service { id: SERVICE, spec, frontend_ids: vec![FRONTEND], ..Service::default() };
    state.services.insert(SERVICE, Arc::new(service));
    state
}

/// What becomes of one container in one generation.
#[derive(Clone, Copy, Debug)]
enum Change {
    Serves,
    Drains,
    Gone,
}

fn key(state: &State, id: u32) -> String {
    format!("{}{id}", state.services[&SERVICE].container_prefix())
}

fn change(state: &mut State, id: u32, change: Change) {
    let name = key(state, id);
    if let Change::Gone = change {
        state.containers.remove(&name);
        return;
    }
    let serves = matches!(change, Change::Serves);
    let stage = if serves { Stage::Wanted } else { Stage::Draining { revision: 1, since_ms: 0 } };
    let container = Container {
        name: name.clone(),
        service_id: SERVICE,
        node_id: id % 3 + 1,
        endpoint_id: id,
        ip: Some([10, 42, 0, id as u8].into()),
        stage,
        status: Some(ContainerStatus { state: "running".into(), ..ContainerStatus::default() }),
        verdict: Verdict { health: Health::Healthy, ..Verdict::default() },
        ..Container::default()
    };
    state.containers.insert(name, Arc::new(container));
}

fn next_generation(state: &mut State, changes: &[(u32, Change)]) {
    state.revision += 1;
    changes.iter().for_each(|(id, what)| self::change(state, *id, *what));
    follow(state);
}

fn ring(state: &State) -> Ring {
    Ring::of_checkpoint(&state.rings[&FRONTEND].checkpoint).expect("a checkpoint")
}

#[test]
fn a_ring_begins_with_the_first_member_and_is_stepped_once_for_each_change() {
    let mut state = fleet();
    next_generation(&mut state, &[]);
    assert!(state.rings.is_empty(), "nobody is behind the port");
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    let first = state.rings[&FRONTEND].clone();
    assert_eq!((first.number, first.before, first.members.as_slice()), (2, 0, [(11, 1), (12, 1)].as_slice()));
    next_generation(&mut state, &[]);
    assert!(Arc::ptr_eq(&first, &state.rings[&FRONTEND]), "nothing changed");
    next_generation(&mut state, &[(12, Change::Drains)]);
    let second = state.rings[&FRONTEND].clone();
    assert_eq!((second.number, second.before, second.members.as_slice()), (4, 2, [(11, 1), (12, 0)].as_slice()));
    assert!(
        ring(&state).slots().iter().all(|slot| slot.owner == 11 && [[0, 0, 0], [12, 0, 0]].contains(&slot.previous))
    );
    next_generation(&mut state, &[(12, Change::Gone)]);
    assert!(ring(&state).slots().iter().all(|slot| slot.previous == [0; 3]), "who is gone is forgotten");
    next_generation(&mut state, &[(11, Change::Gone)]);
    assert!(state.rings.is_empty());
}

#[test]
fn containers_of_a_lost_host_are_forgotten_and_its_return_brings_them_back() {
    let mut state = fleet();
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves), (13, Change::Serves)]);
    state.live.get_mut(&3).expect("h3").is_lost = true;
    next_generation(&mut state, &[]);
    assert_eq!(state.rings[&FRONTEND].members, [(12, 1), (13, 1)]);
    state.live.get_mut(&3).expect("h3").is_lost = false;
    next_generation(&mut state, &[]);
    assert_eq!(state.rings[&FRONTEND].members, [(11, 1), (12, 1), (13, 1)]);
}

#[test]
fn a_service_of_three_times_the_weight_gets_three_times_the_slots_behind_a_balancer() {
    let mut state = fleet();
    let other = Service { id: 8, spec: ServiceSpec { weight: 3, ..ServiceSpec::default() }, ..Service::default() };
    state.services.insert(8, Arc::new(other));
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    state.edit_container(&key(&state, 12), |container| container.service_id = 8);
    let members = behind(&members(&state, [SERVICE, 8].into()), &[SERVICE, 8]);
    assert_eq!(members, [(11, 1), (12, 3)]);
    let step = stepped(&state, FRONTEND, members, None).expect("a ring");
    let ring = Ring::of_checkpoint(&step.checkpoint).expect("a checkpoint");
    let owned = |id| ring.slots().iter().filter(|slot| slot.owner == id).count();
    assert!(owned(12).abs_diff(3 * owned(11)) <= 4, "{} and {}", owned(11), owned(12));
}

#[test]
fn a_server_that_was_restarted_goes_on_from_the_same_ring() {
    let mut state = fleet();
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    next_generation(&mut state, &[(13, Change::Serves)]);
    let restarted = restarted(&state);
    assert_eq!(restarted.rings, state.rings);
    let empty = State { revision: state.revision, rings: Default::default(), ..state.clone() };
    let removed = persist::writes(&state, &empty).expect("records");
    assert_eq!(removed, [persist::Write::Delete(format!("ring/{FRONTEND:08x}"))]);
}

/// Gives the service `count` ports, with the ids from [`FRONTEND`] on.
fn publish_ports(state: &mut State, count: u16) {
    let service = Arc::make_mut(state.services.get_mut(&SERVICE).expect("the service"));
    let port = |n: u16| PortSpec { target: 80, published: Some(8080 + n), ..PortSpec::default() };
    service.spec.ports = (0..count).map(port).collect();
    service.frontend_ids = (FRONTEND..).take(count.into()).collect();
}

fn set_upgraded(state: &mut State, is_upgraded: bool) {
    for id in 1..=3 {
        let feature = is_upgraded.then(|| remuda_api::network::SHARED_TABLES_FEATURE.to_owned());
        Arc::make_mut(state.nodes.get_mut(&id).expect("a host")).facts.features = feature.into_iter().collect();
    }
}

#[test]
fn new_ports_share_a_table_and_an_existing_port_keeps_its_own() {
    let mut state = fleet();
    set_upgraded(&mut state, true);
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    let existing = state.rings[&FRONTEND].clone();
    assert_eq!(state.rings.len(), 1, "a single port has nothing to share");
    publish_ports(&mut state, 10_001);
    next_generation(&mut state, &[]);
    assert!(Arc::ptr_eq(&existing, &state.rings[&FRONTEND]));
    next_generation(&mut state, &[(13, Change::Serves)]);
    let (shared, copy) = (&state.rings[&SERVICE], &state.rings[&(FRONTEND + 1)]);
    assert_eq!((shared.number, shared.before), (3, 2));
    assert_eq!((&copy.checkpoint, copy.before), (&shared.checkpoint, 0));
    assert_eq!(state.rings[&FRONTEND].before, existing.number);
    assert!(state.rings.len() < 64, "{} tables", state.rings.len());
}

#[test]
fn a_few_ports_do_not_share_a_table_while_a_host_has_an_older_agent() {
    let mut state = fleet();
    publish_ports(&mut state, 3);
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    let before = state.rings.clone();
    assert_eq!(before.keys().copied().collect::<Vec<_>>(), [FRONTEND, FRONTEND + 1, FRONTEND + 2]);
    set_upgraded(&mut state, true);
    next_generation(&mut state, &[]);
    assert_eq!(state.rings, before);
}

#[test]
fn an_agent_that_is_rolled_back_gets_the_shared_slots_for_every_port_until_it_is_upgraded() {
    let mut state = fleet();
    set_upgraded(&mut state, true);
    publish_ports(&mut state, 200);
    next_generation(&mut state, &[(11, Change::Serves), (12, Change::Serves)]);
    set_upgraded(&mut state, false);
    next_generation(&mut state, &[]);
    let held = publish::assignment(&state, &Shared::of(&state), 1);
    let mut state = restarted(&state);
    next_generation(&mut state, &[(12, Change::Drains), (13, Change::Serves)]);
    let held = taken(&held, &publish::assignment(&state, &Shared::of(&state), 1), state.fleet.hash_seed);
    let shared = state.rings[&SERVICE].clone();
    assert_eq!(held.rings.iter().filter(|ring| ring.checkpoint == shared.checkpoint).count(), 201);
    set_upgraded(&mut state, true);
    next_generation(&mut state, &[]);
    assert!(state.rings.len() < 64 && state.rings[&SERVICE] == shared);
}

fn restarted(state: &State) -> State {
    let writes = persist::writes(&State::default(), state).expect("records");
    let records = writes.into_iter().filter_map(|write| match write {
        persist::Write::Put(key, value) => Some((key, value)),
        persist::Write::Delete(_) => None,
    });
    let loaded = Loaded { revision: state.revision, records: records.collect() };
    State { live: state.live.clone(), ..persist::read(loaded).expect("readable") }
}

/// What a host does with a delta: the step where it holds the ring before, else the checkpoint.
fn taken(held: &Assignment, next: &Assignment, hash_seed: u64) -> Assignment {
    let mut delta = held.delta_to(next);
    for told in &mut delta.rings {
        if !told.checkpoint.is_empty() {
            continue;
        }
        let before = held.rings.iter().find(|ring| ring.frontend_id == told.frontend_id).expect("it holds one");
        let before = Ring::of_checkpoint(&before.checkpoint).expect("a checkpoint");
        let members: Vec<Member> = told.members.iter().map(|m| Member { id: m.id, weight: m.weight }).collect();
        let seed = remuda_ring::seed(hash_seed, told.frontend_id);
        let ring = remuda_ring::next(seed, Some(&before), &members).ring;
        assert_eq!(ring.digest(), told.digest, "generation {}", next.generation);
        told.checkpoint = ring.checkpoint().into();
    }
    let mut taken = held.clone();
    taken.apply(delta).expect("it chains");
    taken
}

/// What changes, which hosts listen then, and whether the server is restarted.
type Era = (Vec<(u32, Change)>, [bool; 3], bool);

fn history() -> impl Strategy<Value = Vec<Era>> {
    let what = prop_oneof![3 => Just(Change::Serves), 2 => Just(Change::Drains), 1 => Just(Change::Gone)];
    let changes = prop::collection::vec((1..60u32, what), 0..6);
    prop::collection::vec((changes, any::<[bool; 3]>(), prop::bool::weighted(0.2)), 1..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Host 1 joins at once, host 2 after a third of the history and host 3 after two thirds, and each misses what
    /// happens while it does not listen.
    #[test]
    fn hosts_hold_the_same_bytes_whenever_they_joined_and_whatever_they_missed(history in history()) {
        let mut state = fleet();
        let mut hosts: [Option<Assignment>; 3] = [None, None, None];
        let last = history.len() - 1;
        for (at, (changes, listens, is_restarted)) in history.iter().enumerate() {
            if *is_restarted {
                state = restarted(&state);
            }
            next_generation(&mut state, changes);
            let shared = Shared::of(&state);
            for (n, host) in hosts.iter_mut().enumerate() {
                let has_joined = at >= n * history.len() / 3;
                if has_joined && (listens[n] || at == last) {
                    let next = publish::assignment(&state, &shared, 1);
                    *host = Some(match host {
                        Some(held) => taken(held, &next, state.fleet.hash_seed),
                        None => next,
                    });
                }
            }
        }
        let [one, two, three] = hosts.map(|host| host.map(|host| host.rings));
        prop_assert!(one == two && two == three);
        prop_assert_eq!(one.map(|rings| rings.len()), Some(state.rings.len()));
    }
}

//! What a host has put together from messages is what it would be told as one piece.

use std::collections::BTreeMap;

use proptest::prelude::*;
use remuda_api::link::HostFacts;
use remuda_api::resource::HostState;
use remuda_api::spec::{PortSpec, ServiceMode, ServiceSpec, StackSpec};

use super::*;
use crate::hosts::join;
use crate::hosts::report::{self, Standing};
use crate::publish::assignment;
use crate::reconcile::reconcile;
use crate::stack::declare;
use crate::state::{FleetRecord, Live, Loss};

const HOSTS: u32 = 3;

fn fleet() -> State {
    let pool = |text: &str| vec![text.parse().expect("a pool")];
    let record =
        FleetRecord { overlay_pools: pool("10.42.0.0/16"), vip_pools: pool("10.43.0.0/16"), ..FleetRecord::default() };
    let mut state = State { revision: 1, fleet: Arc::new(record), ..State::default() };
    for n in 1..=HOSTS {
        let facts = HostFacts {
            name: format!("h{n}"),
            underlay_ip: format!("192.0.2.{n}"),
            protocol_version: 1,
            cpu_milli: 4000,
            memory_bytes: 4 << 30,
            ..HostFacts::default()
        };
        let id = join::join(&mut state, &facts, 0).expect("joins");
        state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
    }
    state
}

#[derive(Clone, Debug)]
enum Change {
    Declare { service: u32, replicas: u32, version: u32 },
    Remove,
    Stands { node_id: u32, state: HostState },
}

fn change() -> impl Strategy<Value = Change> {
    let states = prop_oneof![Just(HostState::Ready), Just(HostState::Suspect), Just(HostState::Dead)];
    prop_oneof![
        5 => (0..3_u32, 0..5_u32, 0..3_u32)
            .prop_map(|(service, replicas, version)| Change::Declare { service, replicas, version }),
        1 => Just(Change::Remove),
        3 => (1..=HOSTS, states).prop_map(|(node_id, state)| Change::Stands { node_id, state }),
    ]
}

fn apply(state: &mut State, change: &Change, now_ms: u64) {
    state.revision += 1;
    match change {
        Change::Declare { service, replicas, version } => {
            let port = PortSpec { target: 80, published: Some(8000 + *service as u16), ..PortSpec::default() };
            let spec = ServiceSpec {
                mode: ServiceMode::Replicated { replicas: Some(*replicas) },
                command: Some(vec!["x".into()]),
                environment: BTreeMap::from([("VERSION".into(), version.to_string())]),
                ports: vec![port],
                ..ServiceSpec::default()
            };
            let services = BTreeMap::from([(format!("web{service}"), spec)]);
            let stack = StackSpec { name: "s".into(), services, ..StackSpec::default() };
            declare::stack(state, &stack, false).expect("room");
        }
        Change::Remove => {
            state.services.values_mut().take(1).for_each(|service| Arc::make_mut(service).removing = true);
        }
        Change::Stands { node_id, state: to } => {
            let loss = if *to == HostState::Dead { Loss::Lost } else { Loss::None };
            let standing = Standing { state: *to, loss, reason: String::new() };
            report::host_state(state, *node_id, standing, now_ms);
        }
    }
    reconcile(state, now_ms);
}

/// The host reads a message. Rings that came as steps are taken from the whole: crate `ring` steps them elsewhere.
fn read(held: Option<Assignment>, message: &Encoded, whole: &Assignment) -> Assignment {
    let update = Update::decode([&message.own[..], &message.shared[..]].concat().as_slice()).expect("an update");
    match (update.kind.expect("of a kind"), held) {
        (UpdateKind::Full(mut all), _) => {
            all.sort();
            all
        }
        (UpdateKind::Delta(mut delta), Some(mut held)) => {
            for ring in delta.rings.iter_mut().filter(|ring| ring.checkpoint.is_empty()) {
                let before = held.rings.iter().find(|before| before.frontend_id == ring.frontend_id);
                assert_eq!(before.map(|before| before.number), Some(ring.before), "it holds the one before");
                let next = whole.rings.iter().find(|next| next.frontend_id == ring.frontend_id);
                ring.checkpoint = next.expect("told").checkpoint.clone();
            }
            held.apply(delta).expect("it chains");
            held
        }
        (UpdateKind::Delta(_), None) => panic!("a change of nothing"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_host_that_reconnects_to_a_new_leader_gets_the_buckets_that_it_lacks(
        history in prop::collection::vec((change(), any::<bool>()), 1..25),
    ) {
        let (mut state, mut old_leader) = (fleet(), Ledger::default());
        let (mut held, mut digests) = (Assignment::default(), Digests::default());
        for (at, (change, reconnects)) in history.iter().enumerate() {
            apply(&mut state, change, 1_000 * at as u64);
            old_leader.follow(&state);
            let mut leader = Ledger::default();
            leader.follow(&state);
            let changes = digests.changes_to(&leader.digests(1));
            prop_assert_eq!(&changes, &digests.changes_to(&old_leader.digests(1)));
            if *reconnects {
                let (whole, wanted) = (assignment(&state, &Shared::of(&state), 1), changes.bucket_set());
                let mut sent = read(None, &leader.partial(1, &digests, |_| ()).expect("the first").1, &whole);
                prop_assert!(sent.endpoints.iter().all(|endpoint| wanted[endpoint.bucket()]));
                sent.retain_buckets(|bucket| wanted[bucket]);
                sent.complete_from(held, &changes);
                sent.sort();
                prop_assert_eq!(&sent, &whole);
                digests.apply(&changes);
                held = sent;
            }
        }
    }

    #[test]
    fn whatever_a_host_missed_it_comes_to_hold_the_same(
        history in prop::collection::vec((change(), any::<[bool; 3]>()), 1..25),
    ) {
        let (mut state, mut ledger) = (fleet(), Ledger::default());
        let mut hosts: [Option<Assignment>; 3] = [None, None, None];
        for (at, (change, listens)) in history.iter().enumerate() {
            apply(&mut state, change, 1_000 * at as u64);
            ledger.follow(&state);
            let shared = Shared::of(&state);
            for (n, held) in hosts.iter_mut().enumerate().filter(|(n, _)| listens[*n]) {
                let node_id = n as u32 + 1;
                let whole = assignment(&state, &shared, node_id);
                let (generation, message) = ledger.tell(node_id, held.as_ref().map(|held| held.generation), |_| ());
                let read = read(held.take(), &message, &whole);
                prop_assert_eq!(generation, state.revision);
                prop_assert_eq!(&read, &whole);
                *held = Some(read);
            }
        }
    }
}

#[test]
fn a_host_that_holds_something_forgotten_is_told_everything() {
    let (mut state, mut ledger) = (fleet(), Ledger::default());
    ledger.follow(&state);
    let held = state.revision;
    apply(&mut state, &Change::Declare { service: 1, replicas: 2, version: 1 }, 0);
    ledger.follow(&state);
    ledger.oldest = state.revision;
    let (_, message) = ledger.tell(1, Some(held), |_| ());
    assert_eq!(read(None, &message, &Assignment::default()), assignment(&state, &Shared::of(&state), 1));
}

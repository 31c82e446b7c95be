//! The limits of blocks, and what a change of them stores and sends.

use std::net::Ipv4Addr;

use prost::Message;
use remuda_api::assignment::{Assignment, Delta};
use remuda_api::link::{Update, UpdateKind};

use super::*;
use crate::persist;
use crate::publish::{Encoded, Ledger, Shared, assignment};

fn addresses(numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| Ipv4Addr::from_bits(0x6440_0000 + number).to_string()).collect()
}

fn import(state: &mut State, name: &str, entries: &[String]) -> Result<block::BlockList, FieldError> {
    state.revision += 1;
    replace_list(state, PreparedList::new(name, entries)?, "key test", 0)
}

fn block(state: &mut State, network: &str, duration_s: Option<u64>, now_ms: u64) -> Result<block::Block, FieldError> {
    state.revision += 1;
    add(state, NewBlock::new(network.into(), duration_s, String::new()), "key test", now_ms)
}

fn decode(Encoded { own, shared }: Encoded) -> UpdateKind {
    Update::decode([own, shared].concat().as_slice()).unwrap().kind.unwrap()
}

fn full(ledger: &mut Ledger, state: &State) -> Assignment {
    ledger.follow(state);
    let UpdateKind::Full(full) = decode(ledger.tell(1, None, |_| {}).1) else { panic!("not a full assignment") };
    full
}

/// The delta to `state` for a host that has `held`, which then must equal the full assignment.
fn follow(ledger: &mut Ledger, state: &State, held: &mut Assignment) -> Delta {
    ledger.follow(state);
    let UpdateKind::Delta(delta) = decode(ledger.tell(1, Some(held.generation), |_| {}).1) else { panic!("no delta") };
    held.apply(delta.clone()).unwrap();
    assert!(held.block_sets == assignment(state, &Shared::of(state), 1).block_sets);
    delta
}

#[test]
fn one_block_among_100_000_is_one_small_record_in_the_store_and_in_the_delta() {
    let (mut state, mut ledger) = (State::default(), Ledger::default());
    import(&mut state, "large", &addresses(0..100_000)).unwrap();
    let (mut held, before) = (full(&mut ledger, &state), state.clone());
    assert_eq!(held.block_sets.iter().flat_map(BlockSet::networks).count(), 100_000);
    assert!(held.block_sets.iter().all(|set| set.networks().count() < 2 * 100_000 / PARTS as usize));

    block(&mut state, "203.0.113.7", Some(60), 1_000).unwrap();
    assert_eq!(persist::writes(&before, &state).unwrap().len(), 1);
    let delta = follow(&mut ledger, &state, &mut held);
    assert_eq!(delta.block_sets, [BlockSet::new("203.0.113.7/32", ["203.0.113.7".parse().unwrap()], 61_000)]);
    assert!(delta.encoded_len() < 64, "{delta:?}");

    import(&mut state, "large", &addresses(0..100_001)).unwrap();
    assert_eq!(follow(&mut ledger, &state, &mut held).block_sets.len(), 1);
    import(&mut state, "large", &addresses(0..100_001)).unwrap();
    assert!(follow(&mut ledger, &state, &mut held).is_empty());
    import(&mut state, "large", &addresses(0..1)).unwrap();
    assert_eq!(follow(&mut ledger, &state, &mut held).removed_block_sets.len(), 63);
}

#[test]
fn a_host_that_reconnects_to_a_new_leader_receives_only_the_blocks_that_changed() {
    let (mut state, mut ledger) = (State::default(), Ledger::default());
    import(&mut state, "large", &addresses(0..10_000)).unwrap();
    block(&mut state, "203.0.113.7", None, 0).unwrap();
    let (held, digests) = (full(&mut ledger, &state), ledger.digests(1));
    assert!(remove(&mut state, "203.0.113.7".parse().unwrap(), None, 0));
    block(&mut state, "2001:db8::/64", None, 0).unwrap();

    let mut leader = Ledger::default();
    let expected = full(&mut leader, &state);
    ledger.follow(&state);
    assert_eq!(ledger.digests(1), leader.digests(1));
    let UpdateKind::Full(mut sent) = decode(leader.partial(1, &digests, |_| {}).unwrap().1) else { panic!("a delta") };
    assert!(sent.block_sets.len() <= 3, "{}", sent.block_sets.len());
    sent.complete_from(held, &digests.changes_to(&leader.digests(1)));
    sent.sort();
    assert!(sent.block_sets == expected.block_sets);
}

#[test]
fn a_repeated_block_gets_the_new_expiry_and_an_expired_one_is_hidden_until_it_is_removed() {
    let mut state = State::default();
    let first = block(&mut state, "203.0.113.7", None, 1_000).unwrap();
    assert_eq!(deadline_ms(&state), None);
    let second = block(&mut state, "::ffff:203.0.113.7", Some(1), 2_000).unwrap();
    assert_eq!((second.created, second.expires), (first.created, Some(rfc3339(3_000))));
    assert_eq!([2_999, 3_000].map(|now_ms| view(&state, None, now_ms).blocks.len()), [1, 0]);
    assert_eq!(deadline_ms(&state), Some(EXPIRY_BATCH_MS));
    remove_expired(&mut state, EXPIRY_BATCH_MS);
    assert!(state.blocks.is_empty());
}

#[test]
fn a_tool_can_leave_the_blocks_of_others_alone() {
    let (mut state, network) = (State::default(), "203.0.113.7".parse().unwrap());
    let mut ban = |duration_s, reason: &str| {
        let mut request = NewBlock::new("203.0.113.7".into(), duration_s, reason.into());
        request.keep_longer = true;
        add(&mut state, request, "key test", 0).unwrap().reason
    };
    let bans = [(Some(60), "web"), (Some(600), "recidive"), (Some(60), "web"), (None, "operator"), (None, "web")];
    assert_eq!(
        bans.map(|(duration_s, why)| ban(duration_s, why)),
        ["web", "recidive", "recidive", "operator", "operator"]
    );
    assert_eq!(["web", "operator"].map(|reason| remove(&mut state, network, Some(reason), 0)), [false, true]);
}

#[test]
fn the_limits_count_single_blocks_and_lists_together() {
    let mut state = State::default();
    let mut expiring = Block::default();
    expiring.expires_ms = Some(9_000);
    let record = |address| (format!("{address}/32"), Arc::new(expiring.clone()));
    state.blocks = addresses(0..SINGLE_BLOCKS_MAX as u32).into_iter().map(record).collect();
    assert!(block(&mut state, "203.0.113.7", None, 0).unwrap_err().message.contains("single blocks"));
    block(&mut state, "100.64.0.1", None, 0).expect("it exists");
    block(&mut state, "203.0.113.7", None, 9_000).expect("the others have expired");

    import(&mut state, "large", &addresses(0..1)).unwrap();
    Arc::make_mut(state.block_lists.get_mut("large").unwrap()).networks = NETWORKS_MAX - 2;
    assert!(block(&mut state, "203.0.113.8", None, 0).unwrap_err().message.contains("250001 networks"));
    assert!(import(&mut state, "other", &addresses(0..1)).is_err());
    import(&mut state, "large", &addresses(0..9)).expect("its old entries do not count");

    for number in 1..LISTS_MAX {
        import(&mut state, &format!("large-{number}"), &addresses(0..9)).unwrap();
    }
    assert_eq!(import(&mut state, "other", &[]).unwrap_err().field, "name");
    assert!(remove_list(&mut state, "large", "key test", 0));
    assert_eq!(state.block_list_parts.values().flat_map(|set| set.networks()).count(), 9 * (LISTS_MAX - 1));
}

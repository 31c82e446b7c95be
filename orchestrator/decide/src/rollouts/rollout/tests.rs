//! One step of a change, whatever the containers are like.

use proptest::prelude::*;
use remuda_api::update::UpgradeStrategy;

use super::*;

fn member(n: u32, is_behind: bool, serves_since_ms: Option<u64>) -> Member {
    Member { name: format!("web-{n}"), is_behind, serves_since_ms, failure: None, is_placed: true }
}

#[test]
fn what_does_not_serve_gives_way_first_and_costs_nothing() {
    let members = [member(1, true, Some(5)), member(2, true, None), member(10, true, None), member(3, true, Some(5))];
    let step = next(&Rollout::begin(1), &UpdateSpec::default(), &members, 10);
    assert_eq!(step, Step::Replace(vec!["web-2".into(), "web-10".into()]));
}

#[test]
fn what_fails_after_it_was_watched_holds_up_nobody() {
    let fails = Member { failure: Some("ended".into()), ..member(4, false, None) };
    let members = [member(1, true, Some(5)), member(2, true, Some(5)), fails];
    let rollout = Rollout { settled: ["web-4".to_owned()].into(), ..Rollout::begin(1) };
    let rollout = noted(&rollout, &UpdateSpec::default(), &members, 10);
    assert_eq!(next(&rollout, &UpdateSpec::default(), &members, 10), Step::Replace(vec!["web-1".into()]));
}

#[test]
fn a_container_that_had_no_host_is_waited_for_once_it_has_one() {
    let rollout = Rollout { unplaced: 1, ..Rollout::begin(1) };
    for (is_placed, step) in [(false, Step::Replace(vec!["web-1".into()])), (true, Step::Wait(None))] {
        let members = [member(1, true, Some(5)), Member { is_placed, ..member(2, false, None) }];
        assert_eq!(next(&rollout, &UpdateSpec::default(), &members, 10), step);
    }
}

#[test]
fn while_a_container_has_no_host_the_last_serving_one_is_not_replaced_with_an_idle_one() {
    let members =
        [member(1, true, None), Member { is_placed: false, ..member(2, false, None) }, member(3, true, Some(5))];
    let (rollout, pace) =
        (Rollout { unplaced: 1, ..Rollout::begin(1) }, UpdateSpec { parallelism: 2, ..UpdateSpec::default() });
    assert_eq!(next(&rollout, &pace, &members, 10), Step::Replace(vec!["web-1".into()]));
}

#[test]
fn ranchers_words_go_before_composes() {
    let rancher = UpgradeStrategy { batch_size: Some(3), interval_ms: None, start_first: true };
    let update = UpdateSpec { delay_ms: 7, ..UpdateSpec::default() };
    let spec = ServiceSpec { upgrade_strategy: Some(rancher), update, ..ServiceSpec::default() };
    let expected = UpdateSpec { parallelism: 3, order: UpdateOrder::StartFirst, ..update };
    assert_eq!((asked(&spec, Phase::Updating), asked(&spec, Phase::RollingBack)), (expected, UpdateSpec::default()));
    assert_eq!(pace(&spec, Phase::Updating), UpdateSpec { delay_ms: STEADY_MS, ..expected }, "nobody checks them");
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    let one = (any::<bool>(), proptest::option::of(0_u64..10_000), any::<bool>());
    proptest::collection::vec(one, 0..8).prop_map(|all| {
        let member = |(n, (is_behind, serves_since_ms, fails)): (usize, (bool, Option<u64>, bool))| Member {
            failure: (fails && !is_behind).then(|| "ended".into()),
            ..member(n as u32, is_behind, serves_since_ms)
        };
        all.into_iter().enumerate().map(member).collect()
    })
}

proptest! {
    #[test]
    fn no_step_takes_more_out_of_service_than_the_pace_allows(members in members(), parallelism in 1_u32..4) {
        let pace = UpdateSpec { parallelism, failure_action: FailureAction::Continue, ..UpdateSpec::default() };
        let rollout = noted(&Rollout::begin(1), &pace, &members, 10_000);
        if let Step::Replace(names) = next(&rollout, &pace, &members, 100_000) {
            let of = |name: &String| members.iter().find(|member| member.name == *name).expect("a member");
            prop_assert!(names.iter().all(|name| of(name).is_behind));
            prop_assert!(names.iter().filter(|name| of(name).serves_since_ms.is_some()).count() <= parallelism as usize);
            let is_open = |m: &&Member| !m.is_behind && m.failure.is_none() && m.serves_since_ms.is_none();
            prop_assert_eq!(members.iter().filter(is_open).count(), 0, "the batch before is not complete");
        }
    }

    #[test]
    fn a_change_goes_on_until_nobody_is_behind(members in members()) {
        let pace = UpdateSpec { failure_action: FailureAction::Continue, ..UpdateSpec::default() };
        let rollout = noted(&Rollout::begin(1), &pace, &members, 100_000);
        let is_done = next(&rollout, &pace, &members, 100_000) == Step::Finish;
        let is_over = |m: &Member| !m.is_behind && (m.failure.is_some() || m.serves_since_ms.is_some());
        prop_assert_eq!(is_done, members.iter().all(is_over));
    }
}

//! Updates that pull the new image before they stop a container.

use remuda_api::image::{FEATURE, ImageStatus, Prefetch};
use remuda_api::update::{FailureAction, UpdateSpec};

use super::updates::{Play, quick};
use crate::publish;
use crate::reconcile::tests::*;
use crate::reconcile::{next_deadline_ms, resume};
use crate::state::Phase;

/// Two replicas of version 1, with an update to version 2 that has had two seconds.
fn updating(failure_action: FailureAction, features: &[&str]) -> Play {
    let mut play = Play::new(quick(), 0);
    for node in play.state.nodes.values_mut().map(Arc::make_mut) {
        node.facts.runtimes = vec!["docker".into()];
        node.facts.features = features.iter().map(|feature| (*feature).to_owned()).collect();
    }
    for version in ["1", "2"] {
        let update = UpdateSpec { failure_action, ..quick() };
        play.least = usize::MAX;
        play.declare_spec(
            ServiceSpec { image: Some(format!("app:{version}")), update, ..service(2, 0, None) },
            version,
        );
        play.pass(2_000);
    }
    play
}

fn requested(play: &Play) -> Option<Prefetch> {
    publish::service(&play.state, &play.web()).prefetch
}

/// Lets three seconds pass in which hosts answer every request with `error`.
fn answer(play: &mut Play, error: &str) {
    for _ in 0..30 {
        let service_id = play.web().id;
        let Prefetch { node_ids, request, .. } = requested(play).unwrap_or_default();
        for (id, live) in play.state.live.iter_mut() {
            let status = ImageStatus { service_id, request, error: error.into() };
            live.prefetched = node_ids.contains(id).then_some(status).into_iter().collect();
        }
        play.pass(100);
    }
}

#[test]
fn no_container_stops_until_the_image_is_there() {
    let mut play = updating(FailureAction::Pause, &[FEATURE]);
    assert_eq!((play.versions(), play.least), (vec!["1".to_owned(); 2], 2));
    assert_eq!((requested(&play).expect("a request").image.as_str(), next_deadline_ms(&play.state)), ("app:2", None));
    let reason = view::service(&play.state, &play.web()).reason.expect("a reason");
    assert!(reason.starts_with("pulling the new image on h"), "{reason}");
    answer(&mut play, "");
    assert_eq!((play.versions(), play.web().rollout.phase), (vec!["2".to_owned(); 2], Phase::Settled));
    assert_eq!(requested(&play), None);
}

#[test]
fn a_failed_pull_fails_the_update_and_stops_nothing() {
    for action in FailureAction::ALL {
        let mut play = updating(action, &[FEATURE]);
        answer(&mut play, "manifest unknown");
        let rollout = play.web().rollout.clone();
        let phase = if action == FailureAction::Rollback { Phase::Settled } else { Phase::Paused };
        assert_eq!((play.versions(), play.least, rollout.phase), (vec!["1".to_owned(); 2], 2, phase));
        assert!(rollout.reason.ends_with("failed to pull app:2: manifest unknown"), "{}", rollout.reason);
    }
}

#[test]
fn a_resumed_update_pulls_again() {
    let mut play = updating(FailureAction::Pause, &[FEATURE]);
    answer(&mut play, "timeout");
    let id = play.web().id;
    assert!(resume(&mut play.state, id));
    answer(&mut play, "");
    assert_eq!(play.versions(), ["2"; 2]);
}

#[test]
fn agents_that_cannot_prefetch_are_not_waited_for() {
    assert_eq!(updating(FailureAction::Pause, &[]).versions(), ["2"; 2]);
}

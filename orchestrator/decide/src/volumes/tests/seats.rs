//! Volumes of single containers, and containers that wait for those beside them.

use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::spec::{DependsOn, VolumeSpec};
use remuda_api::update::{UpdateOrder, UpdateSpec};

use crate::publish;
use crate::reconcile::tests::*;
use crate::rollouts::revisions;
use crate::rollouts::tests::updates::{Play, quick};
use crate::state::Phase;

/// `web`, and `data` beside it, which is to start first; both mount the same volume.
fn declare_unit(play: &mut Play, replicas: u32, versions: [&str; 2]) {
    let mount = Mount { kind: "volume".into(), source: "own".into(), target: "/own".into(), ..Mount::default() };
    let [web, data] = versions.map(|version| ServiceSpec {
        environment: [("VERSION".to_owned(), version.to_owned())].into(),
        engine: EngineSpec { mounts: vec![mount.clone()], ..EngineSpec::default() },
        update: UpdateSpec { order: UpdateOrder::StartFirst, ..quick() },
        ..service(replicas, 0, None)
    });
    let depends_on = [("data".to_owned(), DependsOn::ServiceStarted)].into();
    let web = ServiceSpec { sidekicks: vec!["data".into()], depends_on, ..web };
    let stack = StackSpec {
        name: "s".into(),
        services: [("web".to_owned(), web), ("data".to_owned(), data)].into(),
        volumes: [("own".to_owned(), VolumeSpec { per_container: true, ..VolumeSpec::default() })].into(),
        ..StackSpec::default()
    };
    play.state.revision += 1;
    let before = play.state.clone();
    declare::stack(&mut play.state, &stack, false).expect("room");
    revisions::remember(&before, &mut play.state, "s", "admin", "", play.now_ms);
}

/// Volume and host of each container of a service that a host is told of.
fn told(play: &Play, service: &str) -> Vec<(String, u32)> {
    let shared = publish::Shared::of(&play.state);
    let of_host = |id: &u32| {
        let own =
            publish::assignment(&play.state, &shared, *id).containers.into_iter().filter(|c| c.service == service);
        own.map(|told| (told.engine.expect("mounts").mounts[0].source.clone(), *id)).collect::<Vec<_>>()
    };
    let mut all: Vec<_> = play.state.nodes.keys().flat_map(of_host).collect();
    all.sort();
    all
}

#[test]
fn each_container_has_its_own_volume_and_leaves_it_to_its_successor() {
    let mut play = Play::new(quick(), 0);
    declare_unit(&mut play, 3, ["1", "1"]);
    step(&mut play.state);
    assert_eq!(told(&play, "web"), [], "they wait for those beside them");
    assert_eq!(play.state.containers["s-web-1"].pending_reason, "waiting for data to start");
    play.pass(2_000);
    let first = told(&play, "web");
    assert_eq!(first.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["s_own_web_1", "s_own_web_2", "s_own_web_3"]);
    assert_eq!(told(&play, "data"), first);
    declare_unit(&mut play, 3, ["2", "1"]);
    for _ in 0..100 {
        play.pass(100);
        let now = told(&play, "web");
        assert!(now.len() >= 2 && now.is_sorted_by(|a, b| a.0 < b.0), "one at a time on each: {now:?}");
    }
    assert_eq!((play.web().rollout.phase, told(&play, "web")), (Phase::Settled, first.clone()));
    for scale in [1, 3] {
        declare_unit(&mut play, scale, ["2", "1"]);
        play.pass(2_000);
        assert_eq!(told(&play, "web"), first[..scale as usize]);
    }
}

#[test]
fn a_sidekick_that_fails_holds_the_change_of_its_primary() {
    let mut play = Play::new(quick(), 0);
    declare_unit(&mut play, 3, ["1", "1"]);
    play.pass(3_000);
    declare_unit(&mut play, 3, ["2", "bad"]);
    play.pass(10_000);
    let rollout = &play.web().rollout;
    assert!(rollout.phase == Phase::Paused && rollout.reason.contains("sidekick s-data-1: exited"), "{rollout:?}");
    assert_eq!(serving(&play.state), 4, "two of each are as they were");
}

//! Edits that would interrupt the routes of a service with serving containers.

use std::sync::Arc;

use remuda_api::link::ContainerStatus;
use remuda_api::resource::Health;
use remuda_decide::state::{Container, Revision, Service};

use super::support::{Fleet, stack};

const ROUTER: &str = "routers.r.rule=Host(`a.test`)";

fn serving(file: &str) -> Fleet {
    let mut fleet = Fleet::on();
    fleet.deploy("s", file).unwrap();
    let Service { id: service_id, spec_revision, .. } = **fleet.state.service("s", "app").unwrap();
    let status = Some(ContainerStatus { state: "running".into(), spec_revision, ..Default::default() });
    let mut container =
        Container { name: "s-app-1".into(), service_id, node_id: 1, spec_revision, status, ..Default::default() };
    container.verdict.health = Health::Healthy;
    assert!(container.is_serving());
    fleet.state.containers.insert(container.name.clone(), Arc::new(container));
    fleet
}

#[test]
fn a_label_that_would_disable_a_working_router_is_rejected() {
    let mut fleet = serving(&stack(&[ROUTER]));
    for router in [ROUTER, "routers.renamed.rule=Host(`a.test`)"] {
        for option in ["scheme=htps", "port=80a", "port=0", "prot=80"] {
            let label = format!("services.x.loadbalancer.server.{option}");
            let error = fleet.deploy("s", &stack(&[router, &label])).unwrap_err();
            assert!(error.contains("route s/app@r"), "{option}: {error}");
        }
    }
    let mistyped = stack(&[ROUTER]).replace("=true", "=ture");
    assert!(fleet.deploy("s", &mistyped).unwrap_err().contains("must be true or false"));
    let added = [ROUTER, "routers.new.rule=Host(`b.test`)", "routers.new.middlewares=missing"];
    assert!(fleet.deploy("s", &stack(&added)).unwrap().concat().contains("route s/app@new is disabled"));
    assert_eq!(fleet.targets("http://a.test/"), ["s/app:8000"]);
}

#[test]
fn a_rollback_may_disable_a_router_again_but_a_stale_file_may_not() {
    let missing = stack(&[ROUTER, "routers.r.middlewares=missing"]);
    for (broken, has_router) in [(missing, true), (stack(&[ROUTER]).replace("=true", "=ture"), false)] {
        let mut fleet = serving(&broken);
        let earlier = Revision { spec: fleet.state.service("s", "app").unwrap().spec.clone(), ..Revision::default() };
        fleet.deploy("s", &stack(&[ROUTER])).unwrap();
        fleet.edit("s", |service| service.history = vec![earlier.clone()]);
        fleet.deploy("s", &broken).unwrap_err();
        assert_eq!(fleet.roll_back("s", &broken).unwrap().concat().contains("is disabled"), has_router);
        assert!(fleet.routes().iter().all(|route| route.error.is_some()));
    }
}

#[test]
fn two_routes_do_not_move_to_one_new_port_at_once() {
    let file = |a: u16, b: u16| {
        let routes = format!("[{{host: a.test, port: {a}}}, {{host: b.test, port: {b}}}]");
        format!("services: {{app: {{image: localhost/app, x-remuda: {{http: {routes}}}}}}}")
    };
    let mut fleet = serving(&file(80, 81));
    assert!(fleet.deploy("s", &file(82, 82)).unwrap_err().contains("cannot all move to port 82"));
    fleet.deploy("s", &file(80, 80)).unwrap();
}

#[test]
fn a_mistyped_switch_is_rejected_even_while_no_container_serves() {
    let mut fleet = Fleet::on();
    fleet.deploy("s", &stack(&[ROUTER])).unwrap();
    let error = fleet.deploy("s", &stack(&[ROUTER]).replace("=true", "=ture")).unwrap_err();
    assert!(error.contains("must be true or false"), "{error}");
}

#[test]
fn a_shared_middleware_may_change_or_go_but_not_become_invalid() {
    let shared = |average: &str| stack(&[&format!("middlewares.limit.ratelimit.average={average}")]);
    let mut fleet = serving(&stack(&[ROUTER, "routers.r.middlewares=limit"]));
    fleet.deploy("shared", &shared("10")).unwrap();
    let error = fleet.deploy("shared", &shared("1o")).unwrap_err();
    assert!(error.contains("would disable the routes of other stacks"), "{error}");
    fleet.deploy("shared", &shared("20")).unwrap();
    assert_eq!(fleet.targets("http://a.test/"), ["s/app:8000"]);
    assert!(fleet.deploy("shared", &stack(&[])).unwrap().concat().contains("route s/app@r is disabled"));
}

#[test]
fn only_the_invalid_middleware_that_a_foreign_route_reaches_is_rejected() {
    let shared = |used: &str| {
        let limit = |name: &str, average: &str| format!("middlewares.{name}.ratelimit.average={average}");
        stack(&["middlewares.all.chain.middlewares=used", &limit("used", used), &limit("spare", used)])
    };
    let mut fleet = serving(&stack(&[ROUTER, "routers.r.middlewares=all@docker"]));
    fleet.deploy("shared", &shared("10")).unwrap();
    let error = fleet.deploy("shared", &shared("1o")).unwrap_err();
    assert!(error.contains("used") && !error.contains("spare"), "{error}");
}

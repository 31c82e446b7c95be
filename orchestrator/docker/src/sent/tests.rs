//! What a client reads back, also after changes by other clients.

use http::Method;
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_decide::state::{Phase, REVISIONS_MAX, Rollout};
use remuda_decide::{declare, revisions};
use serde_json::json;

use super::*;
use crate::translate::{new_service, updated_service};

const STACK: &str = "standalone";

fn sent() -> Value {
    let container = json!({"Image": "app", "Env": ["B=hunter2", "A=1"], "CapabilityAdd": ["net_admin"], "Init": false});
    json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": container, "Placement": {"Constraints": ["node.role==manager"]}},
        "Mode": {"Replicated": {"Replicas": 2}},
    })
}

/// Deploys `spec` as the REST API does, with the Docker spec that it was made from.
fn deploy(state: &mut State, spec: ServiceSpec, docker: Option<Value>) {
    state.revision += 1;
    let (before, services) = (state.clone(), BTreeMap::from([("web".to_owned(), spec)]));
    declare::stack(state, &StackSpec { name: STACK.into(), services, ..StackSpec::default() }, false).expect("room");
    revisions::remember(&before, state, STACK, "admin", "", 0);
    docker.into_iter().for_each(|docker| Sent::service(STACK, "web", docker).store(&before, state, 0));
}

fn created() -> State {
    let mut state = State::default();
    Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
    let spec = new_service(&state, STACK, "web", sent()).expect("valid").spec;
    deploy(&mut state, ServiceSpec { image_digest: Some(format!("sha256:{}", "a".repeat(64))), ..spec }, Some(sent()));
    state
}

fn service(state: &State) -> &Service {
    state.service(STACK, "web").expect("web")
}

fn shown(state: &State) -> Value {
    let target = crate::request::Target::new("", &http::Uri::default()).expect("a target");
    crate::view::service::show(View::complete(state), "web", &target).expect("web")
}

fn update(state: &mut State, docker: Value) {
    let translated = updated_service(View::complete(state), service(state), docker.clone()).expect("valid");
    assert!(!translated.resolves_image);
    deploy(state, translated.spec, Some(docker));
}

#[test]
fn a_spec_is_read_back_as_it_was_sent_and_sending_that_changes_nothing() {
    let mut state = created();
    let (first, mut expected) = (shown(&state), sent());
    expected["Labels"] = json!({});
    expected["TaskTemplate"]["ForceUpdate"] = 0.into();
    expected["TaskTemplate"]["Runtime"] = "container".into();
    expected["TaskTemplate"]["ContainerSpec"]["Isolation"] = "default".into();
    expected["TaskTemplate"]["ContainerSpec"]["Image"] = format!("app@sha256:{}", "a".repeat(64)).into();
    assert_eq!((&first["Spec"], first.get("PreviousSpec")), (&expected, None));

    update(&mut state, expected.clone());
    let second = shown(&state);
    assert_eq!([&second["Spec"], &second["PreviousSpec"]], [&expected, &expected]);
    assert_ne!(second["Version"], first["Version"]);

    expected["TaskTemplate"]["Placement"]["Constraints"][0] = "node.role  ==  manager".into();
    update(&mut state, expected.clone());
    assert_eq!(shown(&state)["Spec"], expected);
    assert_eq!((service(&state).spec_revision, service(&state).history.len()), (1, 0));
}

#[test]
fn changes_by_other_clients_show_and_a_rollback_restores_the_spelling() {
    let mut state = created();
    let (first, original) = (shown(&state)["Spec"].take(), service(&state).spec.clone());
    let mut changed = original.clone();
    changed.environment.remove("B");
    changed.update.parallelism = 5;
    deploy(&mut state, changed, None);
    let id = service(&state).id;
    declare::scale(&mut state, id, 7);
    let (spec, mut expected) = (shown(&state)["Spec"].take(), first.clone());
    expected["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
    expected["Mode"]["Replicated"]["Replicas"] = 7.into();
    expected["UpdateConfig"] = spec["UpdateConfig"].clone();
    assert_eq!((&spec, &spec["UpdateConfig"]["Parallelism"]), (&expected, &json!(5)));
    assert_eq!(shown(&state)["PreviousSpec"]["TaskTemplate"], first["TaskTemplate"]);

    expected["TaskTemplate"]["ContainerSpec"]["CapabilityAdd"] = json!(["CAP_NET_ADMIN"]);
    update(&mut state, expected);
    deploy(&mut state, original, None);
    assert_eq!(shown(&state)["Spec"]["TaskTemplate"], first["TaskTemplate"]);
}

#[test]
fn old_values_are_dropped_with_their_revisions() {
    let mut state = created();
    let docker = shown(&state)["Spec"].take();
    update(&mut state, docker);
    let has_password = |state: &State| json!(service(state).docker.as_deref()).to_string().contains("hunter2");
    assert!(has_password(&state));
    for round in 0..REVISIONS_MAX + 2 {
        let mut spec = service(&state).spec.clone();
        spec.environment.remove("B");
        spec.user = Some(format!("user{round}"));
        deploy(&mut state, spec, None);
        // A rollout that is under way keeps the revision that it started from.
        let settled =
            Service { rollout: Rollout { phase: Phase::Settled, ..Rollout::default() }, ..service(&state).clone() };
        state.services.insert(settled.id, Arc::new(settled));
    }
    assert!(!has_password(&state));
}

#[test]
fn a_change_of_only_the_top_level_networks_gets_a_warning() {
    let state = created();
    let mut docker = shown(&state)["Spec"].take();
    docker["TaskTemplate"]["Networks"] = json!([{"Target": "host"}]);
    for (target, expected) in [("host", false), ("other", true)] {
        docker["Networks"] = json!([{"Target": target}]);
        let warnings =
            updated_service(View::complete(&state), service(&state), docker.clone()).expect("valid").warnings;
        assert_eq!(warnings.iter().any(|line| line.starts_with("Networks is ignored")), expected, "{warnings:?}");
    }
}

#[test]
fn an_image_mount_keeps_its_subpath() {
    let (state, mut docker) = (created(), sent());
    let mount = json!({"Type": "image", "Source": "assets", "Target": "/a", "ImageOptions": {"Subpath": "www"}});
    docker["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([mount]);
    let stored = new_service(&state, STACK, "web", docker).expect("valid").spec;
    let derived = spec::service_spec(View::complete(&state), service(&state), &stored);
    assert_eq!(derived["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ImageOptions"], mount["ImageOptions"]);
}

#[test]
fn the_read_only_socket_shows_nothing_that_was_sent() {
    let mut state = created();
    let (docker, before) = (shown(&state)["Spec"].take(), state.clone());
    update(&mut state, docker);
    state.networks.insert("front".into(), Arc::default());
    Sent::network("front", true, [("password".into(), "hunter2".into())].into()).store(&before, &mut state, 0);
    let get = |path: &str| crate::read_only(&state, &Method::GET, &path.parse().expect("a path"));
    for path in ["/services", "/services/web?insertDefaults=1", "/tasks", "/networks", "/networks/front"] {
        let response = get(path);
        assert!(response.status() == 200 && !String::from_utf8_lossy(response.body()).contains("hunter2"), "{path}");
    }
    for path in ["/containers/json", "/containers/a/logs", "/containers/a/stats", "/exec/a/json", "/events", "/volumes"]
    {
        assert_eq!(get(path).status(), 501, "{path}");
    }
}

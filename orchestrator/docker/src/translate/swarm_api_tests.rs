//! The round trip of a service spec, and the fields that cannot make it.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Method, Request, Response};
use remuda_api::blob::BlobKind;
use remuda_api::spec::{ServiceMode, ServiceSpec};
use remuda_compose::{SourceFile, Sources};
use remuda_decide::state::{Blob, State};
use remuda_decide::{blobs, declare};
use serde_json::{Value, json};

use super::{Translated, new_service, updated_service};
use crate::error::Result;
use crate::view::{self, View};
use crate::{Backend, read_only};

/// It uses what Docker can express, and much that it cannot.
const FILE: &str = r#"
services:
  web:
    image: nginx
    entrypoint: [/start, hunter2]
    command: [b, a, "$$HOME"]
    environment: {PASSWORD: hunter2, LITERAL: "{{ .Name }}"}
    labels: {tier: front}
    ports: ["127.0.0.1:8080:80", "8443:443"]
    expose: ["9000"]
    networks: {default: null, back: {aliases: [www]}, public: null}
    volumes: ["data:/z", "/srv:/a:ro"]
    tmpfs: ["/tmp:exec,size=1m"]
    secrets: [{source: db, mode: 0400}]
    privileged: true
    cap_add: [SYS_TIME, NET_ADMIN]
    security_opt: ["no-new-privileges:true", "apparmor:custom"]
    sysctls: {net.core.somaxconn: "1024"}
    ulimits: {nofile: {soft: 1024, hard: 2048}}
    extra_hosts: ["db:192.0.2.7"]
    dns: [192.0.2.54, 192.0.2.53]
    logging: {driver: syslog, options: {tag: hunter2}}
    healthcheck: {test: "check hunter2", interval: 2s}
    deploy:
      replicas: 3
      labels: {traefik.enable: "true"}
      resources: {limits: {cpus: "0.5", memory: 64M}, reservations: {memory: 32M}}
      placement: {constraints: [node.labels.zone == a], preferences: [{spread: node.labels.rack}]}
      update_config: {parallelism: 0, max_failure_ratio: 0.1, order: start-first}
      restart_policy: {condition: on-failure, delay: 1500ms}
    x-remuda: {drain_timeout_ms: 1234, health_check: {port: 80}}
  plain: {image: "redis:7"}
  nightly: {image: "redis:7", x-remuda: {schedule: "0 4 * * *"}}
networks: {back: {internal: true}, public: {external: true}}
volumes:
  data:
    driver_opts: {type: tmpfs, device: tmpfs, o: hunter2}
    x-remuda: {backup: {target: offsite}, standby: {every: 5m}, snapshot: {before: dump hunter2}}
secrets: {db: {external: true, name: shop_db}}
"#;

struct Admin(Arc<State>);

impl Backend for Admin {
    fn state(&self) -> Arc<State> {
        self.0.clone()
    }
    fn now_ms(&self) -> u64 {
        0
    }
    fn may_see(&self, _: &str) -> bool {
        true
    }
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Response<Body>> {
        panic!("translation called {}", request.uri())
    }
}

fn deployed() -> Admin {
    let files = [SourceFile { path: "shop.yml".into(), text: FILE.into() }];
    let mut spec = remuda_compose::load(&Sources::new(&files, &BTreeMap::new(), "shop")).expect("a valid file").spec;
    spec.services.get_mut("plain").expect("plain").image_digest = Some(format!("sha256:{}", "a".repeat(64)));
    let mut state = State { revision: 1, ..State::default() };
    Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
    let secret = Blob { kind: BlobKind::Secret, name: "shop_db".into(), version: "01".into(), ..Blob::default() };
    state.blobs.insert(secret.id(), Arc::new(secret));
    assert_eq!(blobs::resolve(&mut state, &BTreeMap::new(), &mut spec), []);
    declare::stack(&mut state, &spec, false).expect("room");
    Admin(Arc::new(state))
}

/// The stored spec of a service, and the result of sending its Docker spec back after `edit`.
fn update(name: &str, edit: impl FnOnce(&mut Value)) -> (ServiceSpec, Result<Translated>) {
    let admin = deployed();
    let view = View::of(&admin.0, &admin);
    let service = view.service(name).expect("a service");
    let mut docker = view::spec::service_spec(view, service, &service.spec);
    edit(&mut docker);
    (remuda_decide::view::spec(service), updated_service(view, service, docker))
}

fn container(docker: &mut Value) -> &mut Value {
    &mut docker["TaskTemplate"]["ContainerSpec"]
}

#[test]
fn scaling_changes_only_the_scale_even_if_the_client_reorders_lists() {
    let (stored, sent) = update("shop_web", |docker| {
        docker["Mode"]["Replicated"]["Replicas"] = 5.into();
        container(docker)["Image"] = "nginx:latest".into();
        for list in ["Mounts", "Env", "CapabilityAdd"] {
            container(docker)[list].as_array_mut().expect("a list").reverse();
        }
    });
    let sent = sent.expect("valid");
    assert_eq!(sent.spec, ServiceSpec { mode: ServiceMode::Replicated { replicas: Some(5) }, ..stored });
    assert_eq!((sent.resolves_image, sent.warnings), (false, Vec::new()));
}

#[test]
fn an_update_keeps_what_docker_cannot_express() {
    let (mut expected, sent) = update("shop_web", |docker| {
        container(docker)["Args"] = json!(["a", "b", "$HOME"]);
        container(docker)["Privileges"] = Value::Null;
        docker["EndpointSpec"]["Ports"][0]["Name"] = "http".into();
        docker["EndpointSpec"]["Ports"].as_array_mut().expect("ports").remove(1);
    });
    expected.command = Some(["a", "b", "$HOME"].map(str::to_owned).into());
    expected.engine.security_opt = vec!["apparmor:custom".into()];
    expected.ports[0].name = Some("http".into());
    expected.ports.remove(1);
    assert_eq!(sent.expect("valid").spec, expected);
}

#[test]
fn an_update_keeps_the_backup_settings_of_a_volume() {
    let (_, sent) = update("shop_web", |docker| container(docker)["Args"] = json!(["new"]));
    let volume = &sent.expect("valid").volumes["data"];
    assert!(volume.backup.is_some() && volume.standby.is_some() && volume.snapshot.is_some(), "{volume:?}");
    assert_eq!(*volume, deployed().0.stacks["shop"].volumes["data"]);
}

#[test]
fn another_network_is_added_to_the_default_one() {
    let (_, sent) = update("shop_plain", |docker| {
        docker["TaskTemplate"]["Networks"].as_array_mut().expect("networks").push(json!({"Target": "shop_back"}));
    });
    let sent = sent.expect("valid");
    assert_eq!(sent.spec.networks.keys().collect::<Vec<_>>(), ["back", "default"]);
    assert!(sent.networks["back"].internal);
}

#[test]
fn a_tag_is_resolved_again_only_if_the_client_drops_its_digest() {
    let resolved = |image: Option<&str>| {
        let edit = |docker: &mut Value| image.into_iter().for_each(|image| container(docker)["Image"] = image.into());
        let sent = update("shop_plain", edit).1.expect("valid");
        (sent.spec.image.expect("an image"), sent.resolves_image)
    };
    assert_eq!(resolved(None), ("redis:7".to_owned(), false));
    assert_eq!(resolved(Some("docker.io/library/redis:7")), ("redis:7".to_owned(), true));
    assert_eq!(resolved(Some("redis:8")), ("redis:8".to_owned(), true));
}

#[test]
fn a_field_that_cannot_be_honoured_is_rejected_or_reported() {
    let admin = deployed();
    let create = |fields: Value| {
        let mut docker = json!({"Name": "x", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
        container(&mut docker).as_object_mut().expect("a spec").extend(fields.as_object().expect("fields").clone());
        new_service(&admin.0, "standalone", "x", docker)
    };
    for (fields, expected) in [
        (json!({"Future": {"Knob": 1}}), "TaskTemplate.ContainerSpec.Future.Knob"),
        (json!({"Env": "A=b"}), "TaskTemplate.ContainerSpec.Env"),
        (json!({"StopGracePeriod": -1}), "StopGracePeriod"),
        (json!({"Mounts": [{"Source": "v", "Target": "/v", "VolumeOptions": {"Subpath": "a"}}]}), "Subpath"),
        (json!({"Mounts": [{"Type": "bind", "Source": "etc", "Target": "/v"}]}), "absolute"),
        (json!({"Mounts": [{"Type": "npipe", "Source": "/p", "Target": "/v"}]}), "Windows"),
        (json!({"CapabilityAdd": ["CAP_FLY"]}), "cap_add"),
        (json!({"Secrets": [{"SecretName": "nope", "File": {"Name": "a"}}]}), "secret nope not found"),
    ] {
        let message = create(fields.clone()).err().unwrap_or_else(|| panic!("{fields} was accepted")).message;
        assert!(message.contains(expected), "{fields}: {message}");
    }
    for (fields, expected) in [(json!({"Isolation": "hyperv"}), "Isolation"), (json!({"Env": ["BARE"]}), "BARE")] {
        let warnings = create(fields).expect("valid").warnings;
        assert!(matches!(&warnings[..], [only] if only.contains(expected)), "{warnings:?}");
    }
}

#[test]
fn the_read_only_view_has_no_passwords_and_rejects_changes() {
    let admin = deployed();
    let send = |method: Method, path: &str| {
        let response = read_only(&admin.0, &method, &path.parse().expect("a path"));
        (response.status().as_u16(), String::from_utf8(response.into_body()).expect("text"))
    };
    let (status, services) = send(Method::GET, "/v1.24/services");
    assert!(status == 200 && services.contains("traefik.enable"), "{services}");
    assert!(!services.contains("hunter2") && !services.contains("shop_db"), "{services}");
    for (method, path) in
        [(Method::DELETE, "/services/shop_web"), (Method::GET, "/secrets"), (Method::GET, "/tasks/a/logs")]
    {
        assert_eq!(send(method, path).0, 403, "{path}");
    }
    assert_eq!(send(Method::GET, "/containers/json").0, 501);
    assert_eq!(send(Method::GET, "/services?filters=%7B%22colour%22:%5B%5D%7D").0, 400);
}

#[test]
fn a_service_of_swarm_cronjob_runs_the_replicas_of_its_label() {
    let mut state = (*deployed().0).clone();
    let labels = json!({
        "com.docker.stack.namespace": "shop",
        "swarm.cronjob.enable": "true",
        "swarm.cronjob.schedule": "0 4 * * *",
        "swarm.cronjob.replicas": "2",
    });
    let task = json!({"ContainerSpec": {"Image": "nginx"}, "RestartPolicy": {"Condition": "none"}});
    let file = json!({"Labels": labels, "TaskTemplate": task, "Mode": {"Replicated": {"Replicas": 0}}});
    let replicas = |count: u32| ServiceMode::Replicated { replicas: Some(count) };
    let created = new_service(&state, "shop", "cron", file.clone()).expect("valid").spec;
    assert_eq!(created.mode, replicas(2));

    let services = BTreeMap::from([("cron".to_owned(), created)]);
    let stack = remuda_api::spec::StackSpec { name: "shop".into(), services, ..Default::default() };
    declare::stack(&mut state, &stack, false).expect("room");
    let admin = Admin(Arc::new(state));
    let view = View::of(&admin.0, &admin);
    let service = view.service("shop_cron").expect("a service");
    let mode_after = |docker: Value| updated_service(view, service, docker).expect("valid").spec.mode;
    assert_eq!(mode_after(file), replicas(2));
    let mut shown = view::spec::service_spec(view, service, &service.spec);
    shown["Mode"]["ReplicatedJob"]["TotalCompletions"] = 0.into();
    assert_eq!(mode_after(shown.clone()), replicas(0));
    shown["Labels"]["swarm.cronjob.replicas"] = "3".into();
    assert_eq!(mode_after(shown), replicas(3));
}

#[test]
fn a_scheduled_job_stays_a_job_if_its_file_is_deployed_with_docker() {
    let (stored, sent) = update("shop_nightly", |docker| {
        docker["Mode"] = json!({"Replicated": {"Replicas": 1}});
        docker["TaskTemplate"].as_object_mut().expect("a task").retain(|key, _| key != "RestartPolicy");
    });
    assert!(stored.job && stored.schedule.is_some());
    assert_eq!(sent.expect("valid").spec, stored);
}

#[test]
fn the_compose_parser_and_the_server_have_the_same_cpu_limit() {
    let load = |cpus: &str| {
        let text = format!("services:\n  web:\n    image: nginx\n    cpus: {cpus}\n");
        let files = [SourceFile { path: "shop.yml".into(), text }];
        remuda_compose::load(&Sources::new(&files, &BTreeMap::new(), "shop")).ok().map(|loaded| loaded.spec)
    };
    let is_accepted = |spec: &remuda_api::spec::StackSpec| {
        let errors = remuda_decide::accept::stack(&State::default(), "shop", spec, false);
        errors.iter().all(|error| error.field != "services.web.resources.limit_cpu_milli")
    };
    let mut spec = load("4096").expect("a valid file");
    assert!(is_accepted(&spec));
    spec.services.get_mut("web").expect("web").resources.limit_cpu_milli += 1;
    assert!(!is_accepted(&spec) && load("4096.001").is_none());
}

//! A key that is limited to the stack `shop`, against the objects of the stack `bank`.

use remuda_api::ingress::RouteTrace;
use remuda_api::resource::status::FleetStatus;
use remuda_decide::balancer;
use serde_json::{Value, json};

use super::{app, hook, key, ok, trigger};
use crate::common::{Api, Fleet};

const NAMESPACE: &str = "com.docker.stack.namespace";
const AUTH_ADDRESS: &str = "middlewares.m.forwardauth.address";

/// A service with these fields.
fn with(mut fields: Value) -> Value {
    fields["image"] = "localhost/app:1".into();
    fields
}

/// A stack whose only service is `web`.
fn only(service: Value) -> Value {
    json!({"services": {"web": service}})
}

fn mounting(section: &str, entry: Value) -> Value {
    let service = match section {
        "volumes" => {
            json!({"templates": true, "engine": {"mounts": [{"kind": "volume", "source": "x", "target": "/x"}]}})
        }
        "networks" => json!({"networks": {"x": {}}}),
        _ => json!({section: [{"source": "x", "target": "/x"}]}),
    };
    json!({"services": {"web": with(service)}, section: {"x": entry}})
}

fn external(section: &str, name: &str) -> Value {
    match section {
        "networks" => mounting(section, json!({"external": name, "must_exist": true})),
        _ => mounting(section, json!({"name": name, "external": true})),
    }
}

fn balancing(mut rule: Value) -> Value {
    (rule["source_port"], rule["target_port"]) = (5432.into(), 5432.into());
    json!({"balancer": {"rules": [rule]}})
}

fn proxying(port: u16, mut rule: Value) -> Value {
    (rule["source_port"], rule["target_port"]) = (port.into(), 80.into());
    json!({"balancer": {}, "proxy": {"ports": [{"target": port, "published": port}], "rules": [rule]}})
}

/// A service with these labels below `traefik.http.`.
fn traefik(labels: &[(&str, &str)]) -> Value {
    let mut all = json!({"traefik.enable": "true"});
    labels.iter().for_each(|(key, value)| all[format!("traefik.http.{key}")] = (*value).into());
    with(json!({"service_labels": all, "ports": [{"target": 80}]}))
}

fn router(rule: &str) -> Value {
    only(traefik(&[("routers.r.rule", rule)]))
}

async fn put(api: &Api, stack: &str, mut spec: Value, dry_run: bool) -> (u16, Value) {
    spec["name"] = stack.into();
    let body = json!({"spec": spec, "prune": true, "dry_run": dry_run, "resolve_image": "never"});
    api.send("PUT", &format!("/v1/stacks/{stack}"), Some(body)).await
}

async fn deploy(api: &Api, stack: &str, spec: Value) {
    let (status, response) = put(api, stack, spec.clone(), false).await;
    assert_eq!(status, 200, "{spec}: {response}");
}

/// Deploys `bank`, with these labels on its service `db`.
async fn bank(api: &Api, labels: Value) {
    let file = |source: &str| json!([{"source": source, "target": format!("/{source}")}]);
    let db = json!({"labels": {"tier": "db"}, "service_labels": labels, "networks": {"back": {}, "named": {}},
        "secrets": file("pw"), "configs": file("conf"),
        "engine": {"mounts": [{"kind": "volume", "source": "data", "target": "/data"},
            {"kind": "volume", "source": "old", "target": "/old"}]}});
    let mut lb = proxying(8080, json!({"service": "web"}));
    lb["proxy"]["default_certificate"] = "bank".into();
    let services = json!({
        "db": with(db),
        "web": with(json!({"http": [{"hosts": ["bank.test", "*.branch.test"]}]})),
        "api": traefik(&[
            ("routers.api.rule", "HostRegexp(`^api[0-9]+[.]test$`)"),
            ("services.api.loadbalancer.server.port", "80"),
            ("middlewares.zip.compress", "true"),
        ]),
        "lb": lb,
        "pool": balancing(json!({"selector": "pool=bank"})),
    });
    let spec = json!({"services": services, "networks": {"back": {"internal": true}, "named": {"external": "lobby"}},
        "volumes": {"data": {}, "old": {"name": "legacy", "external": true}},
        "secrets": {"pw": {"content": "eA=="}}, "configs": {"conf": {"content": "eA=="}}});
    deploy(api, "bank", spec).await;
}

/// Returns the key for `shop`.
async fn start() -> (Fleet, Api) {
    let fleet = Fleet::start().await;
    ok(&fleet.api, "PUT", "/v1/ingress", json!({})).await;
    bank(&fleet.api, json!({})).await;
    for (name, labels) in [("pay_pw", json!({NAMESPACE: "pay"})), ("common", json!({}))] {
        ok(&fleet.api, "POST", "/v1/secrets", json!({"name": name, "content": "eA==", "labels": labels})).await;
        ok(&fleet.api, "POST", "/v1/networks", json!({"name": name, "labels": labels})).await;
    }
    ok(&fleet.api, "POST", "/v1/volumes", json!({"name": "bank_outside"})).await;
    let shop = key(&fleet.api, json!({"name": "shop", "stacks": ["shop"]})).await;
    (fleet, shop)
}

/// Specs that use an object of `bank`, each with the `KIND.NAME` of the label that shares it.
fn shareable() -> Vec<(&'static str, Value)> {
    let (db, route) = (json!({"stack": "bank", "service": "db"}), |route| only(with(json!({"http": [route]}))));
    let own = ("routers.r.rule", "Host(`shop.test`)");
    vec![
        ("secret.bank_pw", external("secrets", "bank_pw")),
        ("config.bank_conf", external("configs", "bank_conf")),
        ("volume.bank_data", external("volumes", "bank_data")),
        ("volume.bank_later", mounting("volumes", json!({"name": "bank_later"}))),
        ("network.bank_back", external("networks", "bank_back")),
        ("network.bank_back", mounting("networks", json!({"external": "BANK_Back"}))),
        ("network.bank_later", external("networks", "bank_later")),
        ("network.bank_back", json!({"services": {"web": app(1)}, "networks": {"default": {"external": "bank_back"}}})),
        ("service.db", only(balancing(db.clone()))),
        ("service.db", only(balancing(json!({"selector": "tier=db"})))),
        ("service.db", only(proxying(80, json!({"hostname": "shop.test", "stack": "bank", "service": "db"})))),
        ("service.db", only(proxying(80, json!({"hostname": "shop.test", "selector": "tier=db"})))),
        ("service.db", only(json!({"external": {"services": [db]}}))),
        ("service.db", only(json!({"external": {"selector": "tier=db"}}))),
        ("service.db", only(with(json!({"links": [{"name": "db", "stack": "BANK", "service": "db"}]})))),
        ("service.db", only(with(json!({"policy": {"egress": [{"service": "bank/db"}]}})))),
        ("service.db", only(traefik(&[own, ("routers.r.middlewares", "m"), (AUTH_ADDRESS, "http://db.bank:5432")]))),
        ("traefik-service.db", only(traefik(&[own, ("services.s.loadbalancer.server.url", "http://db:5432")]))),
        ("selector.pool", only(with(json!({"labels": {"pool": "bank"}})))),
        ("host.bank.test", route(json!({"hosts": ["Bank.test"], "path": "/login"}))),
        ("host.a.branch.test", route(json!({"hosts": ["a.branch.test"]}))),
        ("host.api7.test", route(json!({"hosts": ["api7.test"]}))),
        ("host.bank.test", router("Host(`shop.test`) || (Host(`bank.test`) && Path(`/login`))")),
        (
            "port.8080",
            json!({"services": {"app": app(1), "web": proxying(8080, json!({"path": "/a", "service": "app"}))}}),
        ),
        ("middleware.zip", only(traefik(&[own, ("routers.r.middlewares", "zip")]))),
        ("traefik-service.api", only(traefik(&[own, ("routers.r.service", "api")]))),
    ]
}

/// Specs that no label of `bank` allows, each with a part of the error.
fn unshareable() -> Vec<(&'static str, Value)> {
    let mut certified = proxying(8081, json!({"service": "app"}));
    certified["proxy"]["default_certificate"] = "shop".into();
    vec![
        ("stack `pay`", external("secrets", "pay_pw")),
        ("stack `pay`", external("networks", "pay_pw")),
        ("redefined", mounting("secrets", json!({"name": "bank_pw", "content": "eQ=="}))),
        ("redefined", mounting("volumes", json!({"name": "legacy"}))),
        ("templated", mounting("volumes", json!({"name": "{{\"bank\"}}_data"}))),
        ("fixed host name", router("PathPrefix(`/login`)")),
        ("fixed host name", router("!Host(`shop.test`)")),
        ("fixed host name", router("HostRegexp(`^bank[.]test$`) && Path(`/login`)")),
        ("default certificate", json!({"services": {"app": app(1), "web": certified}})),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_uses_an_object_of_another_stack_only_if_that_stack_shares_it() {
    let (fleet, shop) = start().await;
    let assert_denied = async |spec: &Value, part: &str| {
        for dry_run in [true, false] {
            let (status, problem) = put(&shop, "shop", spec.clone(), dry_run).await;
            assert!(status == 403 && problem.to_string().contains(part), "{spec}: {status} {problem}");
        }
    };
    let labels = |stacks: &str| -> Value {
        shareable().into_iter().map(|(name, _)| (format!("io.remuda.share.{name}"), stacks)).collect()
    };
    bank(&fleet.api, labels("blog")).await;
    for (name, spec) in shareable() {
        assert_denied(&spec, &format!("`io.remuda.share.{name}=shop` to a service of stack bank")).await;
    }
    assert_denied(&only(with(json!({"http": [{"hosts": ["*.test"]}]}))), "host `bank.test`").await;
    assert_denied(&mounting("volumes", json!({"name": "bank_d{{\"ata\"}}"})), "volume `bank_data`").await;
    let mut sly = external("secrets", "bank_pw");
    sly["services"]["web"]["service_labels"] = labels("*");
    assert_denied(&sly, "secret `bank_pw`").await;
    bank(&fleet.api, labels("blog, shop")).await;
    for (part, spec) in unshareable() {
        assert_denied(&spec, part).await;
    }
    assert_eq!(shop.send("GET", "/v1/stacks/shop", None).await.0, 404);
    for (_, spec) in shareable() {
        let (status, response) = put(&shop, "shop", spec.clone(), true).await;
        assert_eq!(status, 200, "{spec}: {response}");
    }
    let misspelt = only(with(json!({"service_labels": {"io.remuda.share.secrets.pw": "bank"}})));
    assert_eq!(put(&shop, "shop", misspelt, false).await.0, 422);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_uses_and_sees_its_own_objects_and_those_of_no_stack() {
    let (_fleet, shop) = start().await;
    for spec in [
        external("secrets", "common"),
        external("networks", "common"),
        external("networks", "lobby"),
        external("volumes", "bank_outside"),
        external("volumes", "legacy"),
        mounting("secrets", json!({"content": "eA=="})),
        mounting("volumes", json!({"name": "my_files"})),
        mounting("volumes", json!({"name": "{{.Service.Name}}-{{.Task.Slot}}"})),
        router("Host(`shop.test`) && PathPrefix(`/a`)"),
        only(with(json!({"http": [{"hosts": ["shop.test", "*.shop.test"]}]}))),
        only(with(json!({"policy": {"ingress": [{"stack": "bank"}]}}))),
    ] {
        deploy(&shop, "shop", spec.clone()).await;
        deploy(&shop, "shop", spec).await;
    }
    for path in ["docker/secrets", "docker/configs", "docker/networks", "networks"] {
        let list = shop.get::<Value>(&format!("/v1/{path}")).await.to_string();
        assert!(!["bank_", "pay_", "bank/"].iter().any(|part| list.contains(part)), "{path}: {list}");
        assert_eq!(list.contains("common"), path != "docker/configs", "{path}: {list}");
    }
    for path in ["secrets/bank_pw", "networks/bank_back"] {
        assert_eq!(shop.send("GET", &format!("/v1/docker/{path}"), None).await.0, 404, "{path}");
    }
}

async fn problems(api: &Api) -> Vec<String> {
    let all = api.get::<FleetStatus>("/v1/status").await.problems.into_iter();
    let rejected = all.filter_map(|one| Some(format!("{}: {}", one.object, one.message.split_once("again: ")?.1)));
    rejected.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_reference_keeps_running_and_is_listed_but_no_route_deploys_it_again() {
    let (fleet, shop) = start().await;
    let mut stored = external("secrets", "bank_pw");
    stored["services"]["web"]["http"] = json!([{"hosts": ["bank.test"], "path": "/shop"}]);
    deploy(&fleet.api, "shop", stored.clone()).await;
    // No limited key deploys this stack, so its reference is no problem.
    deploy(&fleet.api, "audit", external("secrets", "bank_pw")).await;
    let expected =
        ["shop/web: secret `bank_pw` belongs to stack `bank`", "shop/web: host `bank.test` belongs to stack `bank`"];
    assert_eq!(problems(&fleet.api).await, expected);
    assert_eq!(problems(&shop).await, expected);
    // The host name stays with `bank`, whose only problem is its own expression.
    let owner = key(&fleet.api, json!({"name": "bank", "stacks": ["bank"]})).await;
    let own = problems(&owner).await;
    assert!(matches!(&own[..], [one] if one.starts_with("bank/api: a route without a fixed host name")), "{own:?}");
    owner.up("bank", json!({"web": with(json!({"http": [{"hosts": ["bank.test"], "compress": true}]}))})).await;

    shop.scale("shop/web", 2).await;
    ok(&shop, "POST", "/v1/services/shop/web/restart", json!({})).await;
    shop.up("shop", json!({"other": app(1)})).await;
    assert_eq!(put(&shop, "shop", stored, false).await.0, 403);
    let path = hook(&shop, "redeploy", json!({"type": "redeploy"})).await;
    assert_eq!(trigger(&shop, &path, json!({})).await.0, 403);
    let secret = json!({"SecretName": "bank_pw", "File": {"Name": "pw"}});
    let task = json!({"ContainerSpec": {"Image": "localhost/app:1", "Secrets": [secret]}});
    let service = json!({"Name": "shop_new", "Labels": {NAMESPACE: "shop"}, "TaskTemplate": task});
    assert_eq!(shop.send("POST", "/v1/docker/services/create", Some(service)).await.0, 403);

    deploy(&shop, "shop", only(app(1))).await;
    assert_eq!(problems(&shop).await, [""; 0]);
    let (status, problem) = shop.send("POST", "/v1/services/shop/web/rollout", Some(json!({"action": "undo"}))).await;
    assert!(status == 403 && problem.to_string().contains("bank_pw"), "{status} {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_section_cannot_redirect_a_service_that_the_request_does_not_list() {
    let (_fleet, shop) = start().await;
    deploy(&shop, "shop", mounting("networks", json!({}))).await;
    let spec = json!({"name": "shop", "services": {"other": app(1)}, "networks": {"x": {"external": "bank_back"}}});
    let (status, problem) = shop.send("PUT", "/v1/stacks/shop", Some(json!({"spec": spec}))).await;
    assert!(status == 403 && problem.to_string().contains("service web: network `bank_back`"), "{status} {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn selectors_and_traefik_names_do_not_reach_across_to_a_stack_that_is_deployed_later() {
    let (mut fleet, shop) = start().await;
    let mut web = traefik(&[
        ("routers.r.rule", "Host(`shop.test`)"),
        ("routers.r.service", "late"),
        ("middlewares.https-redirect.redirectregex.regex", ".*"),
        ("middlewares.https-redirect.redirectregex.replacement", "https://shop.test/"),
    ]);
    web["labels"] = json!({"role": "late"});
    let services = json!({"web": web, "lb": balancing(json!({"selector": "role=late"}))});
    deploy(&shop, "shop", json!({"services": services})).await;
    fleet.restart().await;
    let late = |shares: &[&str]| {
        let mut web = traefik(&[
            ("routers.r.rule", "Host(`late.test`)"),
            ("routers.r.middlewares", "https-redirect"),
            ("services.late.loadbalancer.server.port", "80"),
        ]);
        web["labels"] = json!({"role": "late"});
        shares.iter().for_each(|name| web["service_labels"][format!("io.remuda.share.{name}")] = "shop".into());
        json!({"services": {"web": web, "lb": balancing(json!({"selector": "role=late"}))}})
    };
    let targets = |stack: &str| {
        let state = fleet.server().environments.default.state();
        let ids = balancer::targets(&state, state.service(stack, "lb").unwrap());
        ids.iter().map(|id| state.services[id].path()).collect::<Vec<_>>()
    };
    let route = async |host: &str| {
        let trace: RouteTrace = fleet.api.get(&format!("/v1/ingress/trace?url=http://{host}/")).await;
        serde_json::to_string(&trace.matches[0]).unwrap()
    };
    deploy(&fleet.api, "late", late(&[])).await;
    assert_eq!([targets("shop"), targets("late")], [["shop/web"], ["late/web"]]);
    assert!(!route("shop.test").await.contains("late/web"));
    let redirect = route("late.test").await;
    assert!(redirect.to_lowercase().contains("scheme"), "{redirect}");

    deploy(&fleet.api, "late", late(&["service.web", "selector.lb", "traefik-service.late"])).await;
    assert_eq!([targets("shop"), targets("late")], [["shop/web", "late/web"]; 2]);
    assert!(route("shop.test").await.contains("late/web"));
}

#[tokio::test]
async fn addresses_domains_and_imported_services_need_more_than_a_limited_key() {
    let (fleet, shop) = start().await;
    let definitions = json!({"http.services.nas.loadBalancer.servers[0].url": "http://192.0.2.9",
        "http.middlewares.token.headers.customRequestHeaders.X-Token": "abc"});
    let settings = json!({"settings": {"require_resolver": true, "definitions": definitions}});
    ok(&fleet.api, "PUT", "/v1/ingress", settings).await;
    let own = [("routers.r.rule", "Host(`shop.test`)"), ("routers.r.tls.certresolver", "le")];
    for (labels, reason) in [
        (&[("routers.r.middlewares", "m"), (AUTH_ADDRESS, "http://192.0.2.1:8443/")][..], "no host access"),
        (&[("routers.r.service", "nas@file")], "imported Traefik configuration"),
        (&[("routers.r.middlewares", "token@file")], "sets request headers"),
        (&[("routers.r.tls.domains[0].main", "*.branch.test")], "belongs to stack `bank`"),
    ] {
        let spec = only(traefik(&[&own[..], labels].concat()));
        let (status, response) = put(&shop, "shop", spec.clone(), false).await;
        assert!(status >= 400 && response.to_string().contains(reason), "{labels:?}: {response}");
        let (status, response) = put(&fleet.api, "shop", spec, true).await;
        assert!(status == 200 && !response.to_string().contains("disabled"), "{labels:?}: {response}");
    }
    let reader = key(&fleet.api, json!({"name": "reader", "role": "read-only"})).await;
    for (api, is_shown) in [(&fleet.api, true), (&reader, false)] {
        let status: Value = api.get("/v1/ingress").await;
        assert_eq!(status["settings"]["definitions"] == definitions, is_shown);
    }
}

#[tokio::test]
async fn domains_are_checked_for_a_limited_key_even_while_they_have_no_effect() {
    let (fleet, shop) = start().await;
    let own = [("routers.r.rule", "Host(`shop.test`)"), ("routers.r.tls.domains[0].main", "*.branch.test")];
    for more in [("routers.r.tls", "true"), ("routers.r.tls.certresolver", "none"), ("routers.r.entrypoints", "later")]
    {
        let spec = only(traefik(&[own[0], own[1], more]));
        let (status, response) = put(&shop, "shop", spec.clone(), false).await;
        assert!(status == 403 && response.to_string().contains("belongs to stack `bank`"), "{more:?}: {response}");
        deploy(&fleet.api, "shop", spec).await;
    }
}

#[tokio::test]
async fn an_address_in_labels_that_the_ingress_does_not_read_needs_no_host_access() {
    let (_fleet, shop) = start().await;
    let mut labels = json!({format!("traefik.http.{AUTH_ADDRESS}"): "http://192.0.2.1/"});
    deploy(&shop, "shop", only(with(json!({"labels": labels})))).await;
    labels["traefik.enable"] = "True".into();
    let (status, response) = put(&shop, "shop", only(with(json!({"labels": labels}))), false).await;
    assert!(status >= 400 && response.to_string().contains("no host access"), "{response}");
}

//! Catalogs through the REST API, with real git repositories.

mod added_service;
mod metadata;
mod plan;
mod repository;

use serde_json::{Value, json};

use crate::common::{Api, Fleet};
use repository::{PASSWORD, Repository};

async fn expect(api: &Api, status: u16, method: &str, path: &str, body: Value) -> Value {
    let (actual, response) = api.send(method, path, Some(body)).await;
    assert_eq!(actual, status, "{method} {path}: {response}");
    response
}

async fn installed(api: &Api) -> Value {
    api.get::<Value>("/v1/catalog-stacks?check=true").await[0].clone()
}

async fn variables(api: &Api) -> Value {
    api.get::<Value>("/v1/stacks/shop/spec").await["services"]["web"]["environment"].clone()
}

/// All records of the default environment, as they are stored.
fn stored(fleet: &Fleet) -> String {
    let state = fleet.server().environments.default.state();
    let text = |write| match write {
        remuda_decide::persist::Write::Put(_, bytes) => String::from_utf8(bytes).unwrap(),
        remuda_decide::persist::Write::Delete(key) => key,
    };
    remuda_decide::persist::writes(&Default::default(), &state).unwrap().into_iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_is_installed_upgraded_with_its_answers_and_rolled_back() {
    let (fleet, repository) = (Fleet::start().await, Repository::new());
    let (api, _host) = (&fleet.api, fleet.host("h1").await);
    assert_eq!(expect(api, 200, "PUT", "/v1/catalogs/team", json!({"url": repository.path()})).await["entries"], 1);
    let found: Value = api.get("/v1/catalog-entries?q=HORSES+web").await;
    assert_eq!((found.as_array().unwrap().len(), &found[0]["title"]), (1, &json!("The shop")));
    let version: Value = api.get("/v1/catalog-entries/team/shop").await;
    assert_eq!((&version["readme"], &version["questions"][1]["default"]), (&json!("# Shop\n"), &json!("red")));

    let wrong = json!({"entry": "shop", "answers": {"COLOR": "green", "TYPO": "1"}});
    let errors = expect(api, 422, "POST", "/v1/stacks/shop/install", wrong).await["errors"].clone();
    let fields: Vec<_> = errors.as_array().unwrap().iter().map(|error| error["field"].as_str().unwrap()).collect();
    assert_eq!(fields, ["answers.TYPO", "answers.DB_LOGIN", "answers.COLOR"]);
    let mut install = json!({"entry": "team/shop", "answers": {"DB_LOGIN": "a$b"}, "dry_run": true});
    expect(api, 200, "POST", "/v1/stacks/shop/install", install.clone()).await;
    assert_eq!(installed(api).await, Value::Null);
    install["dry_run"] = false.into();
    expect(api, 200, "POST", "/v1/stacks/shop/install", install.clone()).await;
    expect(api, 409, "POST", "/v1/stacks/shop/install", install).await;
    api.until_running(1).await;
    assert_eq!(expect(api, 200, "POST", "/v1/stacks/shop/upgrade", json!({})).await["changes"], json!([]));

    repository.add_version(1, "1.1", "");
    repository.add_version(2, "2.0", "upgrade_from: '>=1.1'");
    api.scale("shop/web", 2).await;
    let stack = installed(api).await;
    assert_eq!((&stack["upgrades"], &stack["is_modified"]), (&json!(["1.1"]), &json!(false)));
    assert_eq!(stack["answers"], json!({"COLOR": "red", "DB_LOGIN": null}));
    expect(api, 422, "POST", "/v1/stacks/shop/upgrade", json!({"version": "2.0"})).await;
    expect(api, 200, "POST", "/v1/stacks/shop/upgrade", json!({"answers": {"COLOR": "blue"}})).await;
    assert_eq!(variables(api).await, json!({"COLOR": "blue", "PASSWORD": "a$b", "RELEASE": "1.1"}));
    assert_eq!(installed(api).await["upgrades"], json!(["2.0"]));

    let undo = serde_json::to_value(remuda_api::update::RolloutOrder::Undo { to: None }).unwrap();
    expect(api, 200, "POST", "/v1/services/shop/web/rollout", undo).await;
    let stack = installed(api).await;
    assert_eq!((&stack["version"], &stack["answers"]["COLOR"]), (&json!("1.0"), &json!("red")));
    expect(api, 204, "DELETE", "/v1/catalogs/team", Value::Null).await;
    assert_eq!(installed(api).await["error"], "catalog `team` was removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_catalog_keeps_its_password_secret_and_needs_only_the_stored_state() {
    let (mut fleet, repository) = (Fleet::start().await, Repository::new());
    let address = repository.serve().await;
    for url in [format!("http://{address}/"), format!("http://ann:wrong-one@{address}/")] {
        let problem = expect(&fleet.api, 422, "PUT", "/v1/catalogs/team", json!({"url": url})).await.to_string();
        assert!(
            (problem.contains("private") || problem.contains("credentials")) && !problem.contains("wrong-one"),
            "{problem}"
        );
    }
    let private = json!({"url": format!("http://ann:{PASSWORD}@{address}/")});
    let added = expect(&fleet.api, 200, "PUT", "/v1/catalogs/team", private).await;
    assert_eq!((&added["url"], &added["is_private"]), (&json!(format!("http://{address}/")), &json!(true)));
    assert!(!stored(&fleet).contains(PASSWORD));
    let copies = fleet.server().environments.common().data_dir.join("catalogs");
    assert_eq!(std::fs::read_dir(copies.join("tmp")).unwrap().count(), 0, "git's credentials are removed");

    // A server that takes over has the state, and no copy of the files.
    std::fs::remove_dir_all(&copies).unwrap();
    fleet.restart().await;
    assert_eq!(fleet.api.get::<Value>("/v1/catalog-entries/team/shop").await["version"], "1.0");

    std::fs::remove_dir_all(repository.path().join(".git")).unwrap();
    fleet.restart().await;
    expect(&fleet.api, 424, "POST", "/v1/catalogs/team/refresh", Value::Null).await;
    let install = json!({"entry": "team/shop", "answers": {"DB_LOGIN": "x"}});
    let applied = expect(&fleet.api, 200, "POST", "/v1/stacks/shop/install", install).await;
    assert!(applied["warnings"].to_string().contains("cannot fetch catalog"), "{applied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_reads_only_its_own_files_and_has_only_its_installer_s_rights() {
    let (fleet, repository, outside) =
        (Fleet::start().await, Repository::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(outside.path(), "OUTSIDE=1\n").unwrap();
    let entry = |name: &str, keys: &str| {
        repository.write(
            &format!("templates/{name}/0/docker-compose.yml"),
            &format!("web: {{image: localhost/web, {keys}}}"),
        );
    };
    entry("link", "env_file: vars");
    std::os::unix::fs::symlink(outside.path(), repository.path().join("templates/link/0/vars")).unwrap();
    entry("absolute", &format!("env_file: {}", outside.path().display()));
    entry("root", "privileged: true");
    entry("own", "env_file: vars, environment: [HOME], volumes: ['./vars:/etc/vars:ro']");
    repository.write("templates/own/0/vars", "INSIDE=1\n");
    repository.commit();
    let key = expect(&fleet.api, 200, "POST", "/v1/keys", json!({"name": "ci", "host_access": false})).await;
    let member = Api { key: key["key"].as_str().unwrap().into(), ..fleet.api.clone() };
    for url in [json!(repository.path()), json!(format!("http://{}/", repository.serve().await))] {
        let problem = expect(&member, 422, "PUT", "/v1/catalogs/team", json!({"url": url})).await;
        assert!(problem.to_string().contains("only an administrator"), "{problem}");
    }
    let added = expect(&fleet.api, 200, "PUT", "/v1/catalogs/team", json!({"url": repository.path()})).await;
    assert!(added["warnings"][0].as_str().unwrap().contains("symbolic links"), "{added}");
    for name in ["link", "absolute", "root"] {
        expect(&member, 422, "POST", "/v1/stacks/shop/install", json!({"entry": name})).await;
    }
    expect(&member, 200, "POST", "/v1/stacks/shop/install", json!({"entry": "own"})).await;
    assert_eq!(variables(&member).await, json!({"INSIDE": "1"}));

    expect(&fleet.api, 200, "POST", "/v1/environments", json!({"name": "staging"})).await;
    let names: Vec<Value> = Api::in_environment(fleet.server(), "staging").get("/v1/catalogs").await;
    assert_eq!(names.iter().map(|catalog| &catalog["name"]).collect::<Vec<_>>(), ["remuda"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_is_a_url_with_credentials_is_not_returned() {
    let (fleet, repository) = (Fleet::start().await, Repository::new());
    let api = &fleet.api;
    let compose = "services:\n  web:\n    command: [sleep, '86400']\n    environment: {DB: '${DB}', SITE: '${SITE}'}\n";
    repository.write("templates/app/0/docker-compose.yml", compose);
    repository.commit();
    expect(api, 200, "PUT", "/v1/catalogs/team", json!({"url": repository.path()})).await;
    let answers = json!({"DB": "postgres://ann:hunter2@db/shop", "SITE": "https://shop.example/@ann"});
    expect(api, 200, "POST", "/v1/stacks/shop/install", json!({"entry": "team/app", "answers": answers})).await;
    assert_eq!(installed(api).await["answers"], json!({"DB": null, "SITE": "https://shop.example/@ann"}));
}

//! The routes of the Compose editor.

use serde_json::{Value, json};

use crate::access_control::{key, ok};
use crate::common::{Api, Fleet};

const SHOP: &str = "services:
  web:
    command: [sleep, '$$1']
    ports: ['8080:80']
    environment: {GREETING: '${GREETING}'}
    secrets: [token]
secrets:
  token: {environment: TOKEN}
";

async fn plan(api: &Api, stack: &str, text: &str) -> Value {
    let variables = json!({"GREETING": "one", "TOKEN": "planted"});
    ok(api, "POST", &format!("/v1/stacks/{stack}/plan"), json!({"text": text, "variables": variables})).await
}

async fn apply(api: &Api, text: &str) {
    let planned = plan(api, "shop", text).await;
    assert_eq!(planned["errors"], json!([]));
    let request =
        json!({"spec": planned["spec"], "source": planned["source"], "check_index": planned["plan"]["index"]});
    ok(api, "PUT", "/v1/stacks/shop", request).await;
}

async fn text(api: &Api, path: &str) -> String {
    api.get::<Value>(path).await["text"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shown_file_applies_without_changes_and_revisions_keep_their_text() {
    let fleet = Fleet::start().await;
    plan(&fleet.api, "shop", SHOP).await;
    assert_eq!(fleet.api.get::<Value>("/v1/stacks").await, json!([]));
    apply(&fleet.api, SHOP).await;
    let shown = text(&fleet.api, "/v1/stacks/shop/compose").await;
    let again = plan(&fleet.api, "shop", &shown).await;
    assert_eq!((&again["errors"], &again["plan"]["changes"]), (&json!([]), &json!([])), "{shown}");
    assert!(again["before"] == again["after"] && !shown.contains("planted"), "{again:#}");
    apply(&fleet.api, &shown.replace("GREETING: one", "GREETING: two")).await;
    for (number, word) in [(1, "one"), (2, "two")] {
        let revision = text(&fleet.api, &format!("/v1/services/shop/web/revisions/{number}/compose")).await;
        assert!(revision.contains(&format!("GREETING: {word}")), "{revision}");
    }
    assert_eq!(fleet.api.send("GET", "/v1/services/shop/web/revisions/3/compose", None).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_have_a_line_and_no_file_of_the_server_is_read() {
    let fleet = Fleet::start().await;
    apply(&fleet.api, SHOP).await;
    let key_file = format!("env_file: {}", fleet.server().ready.key_path.display());
    let mut wrong = Vec::new();
    for line in ["ports: ['8080:80']", "prots: []", "volumes: ['./data:/data']", "build: .", &key_file] {
        let planned =
            plan(&fleet.api, "other", &format!("services:\n  web:\n    image: localhost/a\n    {line}\n")).await;
        let is_rejected = planned["errors"][0]["line"] == 4 && planned["spec"].is_null();
        if !is_rejected || planned.to_string().contains(&fleet.api.key) {
            wrong.push(format!("{line}: {planned}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_source_is_kept_for_those_who_may_deploy_and_shows_later_changes() {
    const PATH: &str = "/v1/stacks/shop/source";
    let mut fleet = Fleet::start().await;
    apply(&fleet.api, SHOP).await;
    let (first, commented) = (fleet.api.get::<Value>(PATH).await, format!("# A comment.\n{SHOP}"));
    apply(&fleet.api, &commented).await;
    fleet.restart().await;
    let stored: Value = fleet.api.get(PATH).await;
    assert_eq!((&stored["source"]["text"], &stored["deployed"]), (&json!(commented), &Value::Null));
    assert_eq!(stored["source"]["variables"], json!({"GREETING": "one"}));
    assert_ne!(stored["index"], first["index"], "another editor must notice the comment");
    for (request, status) in [
        (json!({"name": "viewer", "role": "read-only"}), 403),
        (json!({"name": "other", "role": "restricted", "stacks": ["other"]}), 403),
        (json!({"name": "own", "role": "restricted", "stacks": ["shop"]}), 200),
    ] {
        assert_eq!(key(&fleet.api, request).await.send("GET", PATH, None).await.0, status);
    }

    let mut spec: Value = fleet.api.get("/v1/stacks/shop/spec").await;
    spec["services"]["web"]["environment"]["GREETING"] = "two".into();
    let too_large = json!({"spec": spec, "source": {"text": "#".repeat(200_000)}});
    assert_eq!(fleet.api.send("PUT", "/v1/stacks/shop", Some(too_large)).await.0, 422);
    ok(&fleet.api, "PUT", "/v1/stacks/shop", json!({"spec": spec})).await;
    let changed: Value = fleet.api.get(PATH).await;
    assert_eq!((&changed["source"], &changed["deployed"]), (&stored["source"], &stored["running"]));
    assert_eq!(changed["running"], stored["running"].as_str().unwrap().replace("GREETING: one", "GREETING: two"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_reads_only_its_own_source_and_its_edits_keep_that_of_another_author() {
    const PATH: &str = "/v1/stacks/shop/source";
    let fleet = Fleet::start().await;
    let (admin, limited) = (&fleet.api, json!({"name": "ci", "role": "restricted", "stacks": ["shop"]}));
    let ci = key(admin, limited.clone()).await;
    let shop = SHOP.replace("command: [sleep, '$$1']", "image: localhost/web");
    let written = format!("# hidden-comment\n{shop}x-old: {{PASSWORD: hidden-value}}\n");
    apply(admin, &written).await;
    let shown: Value = ci.get(PATH).await;
    assert!(shown["is_withheld"] == true && !shown.to_string().contains("hidden"), "{shown:#}");
    let unlimited = key(admin, json!({"name": "dev", "role": "restricted"})).await;
    assert_eq!(unlimited.get::<Value>(PATH).await["source"]["text"], written);

    apply(&ci, &shown["source"]["text"].as_str().unwrap().replace("GREETING: one", "GREETING: two")).await;
    let planned = plan(&ci, "shop", &text(&ci, "/v1/stacks/shop/compose").await.replace(": two", ": three")).await;
    let request = json!({"spec": planned["spec"], "source": planned["source"]});
    ok(&ci, "PUT", "/v1/stacks/shop?edit=true", request.clone()).await;
    let kept: Value = admin.get(PATH).await;
    assert!(kept["source"]["text"] == written && kept["running"].to_string().contains("GREETING: three"), "{kept:#}");

    let replaced = ok(&ci, "PUT", "/v1/stacks/shop", request).await;
    assert!(replaced["warnings"].to_string().contains("another author"), "{replaced:#}");
    assert_eq!(ci.get::<Value>(PATH).await["source"], planned["source"]);
    assert!(admin.send("DELETE", "/v1/keys/ci", None).await.0 < 300);
    let namesake = key(admin, limited).await;
    assert_eq!(namesake.get::<Value>(PATH).await["is_withheld"], true);

    let viewer = key(admin, json!({"name": "viewer", "role": "read-only"})).await;
    for (api, status) in [(&viewer, 403), (&namesake, 204), (admin, 204)] {
        assert_eq!(api.send("DELETE", PATH, None).await.0, status);
    }
    assert_eq!(admin.send("DELETE", "/v1/stacks/other/source", None).await.0, 404);
    let deleted: Value = admin.get(PATH).await;
    assert_eq!((&deleted["source"], &deleted["running"]), (&Value::Null, &kept["running"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dotenv_text_is_read_as_up_reads_it_and_its_errors_have_a_line() {
    const TEXT: &str = "services:
  web:
    command: [sleep, '1']
    environment: {TITLE: $TITLE, LEVEL: $LEVEL, MODE: '${MODE:-dev}', URL: $URL, HOST: $HOST, ODD: $ODD}
    secrets: [pw]
secrets:
  pw: {environment: PW}
";
    const DOTENV: &str = r#"TITLE="Team wiki"
LEVEL=info # or debug
export MODE=prod
PW="s3cret-value"
HOST=overridden
URL=https://${HOST}/$MODE
ODD=" \"a\" 'b' \\n \$c \$\${d} #e\r\n"
"#;
    let fleet = Fleet::start().await;
    let request = |dotenv: &str| json!({"text": TEXT, "dotenv": dotenv, "variables": {"HOST": "wiki"}});
    let planned = ok(&fleet.api, "POST", "/v1/stacks/wiki/plan", request(DOTENV)).await;
    let values = json!({"TITLE": "Team wiki", "LEVEL": "info", "MODE": "prod", "URL": "https://wiki/prod",
        "HOST": "wiki", "ODD": " \"a\" 'b' \\n $c $${d} #e\r\n"});
    assert_eq!(planned["spec"]["services"]["web"]["environment"], values, "{planned}");
    assert_eq!(planned["source"]["variables"], values);
    assert!(planned["spec"]["secrets"].to_string().contains("\"czNjcmV0LXZhbHVl\""), "the secret has no quotes");

    let planned = ok(&fleet.api, "POST", "/v1/stacks/wiki/plan", request("A='$kept'\nPW=pa$word")).await;
    let warnings = planned["warnings"].as_array().unwrap().iter().filter(|warning| warning["file"] == "<dotenv>");
    assert_eq!(warnings.map(|warning| &warning["line"]).collect::<Vec<_>>(), [&json!(2)], "{planned}");

    let planned = ok(&fleet.api, "POST", "/v1/stacks/wiki/plan", request("A=1\n\nB=\"open")).await;
    let error = &planned["errors"][0];
    assert_eq!((&error["file"], &error["line"], &planned["spec"]), (&json!("<dotenv>"), &json!(3), &Value::Null));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_image_name_is_rejected_by_every_route() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    let (status, body) = api.put_stack("shop", json!({"web": {"image": "a b"}})).await;
    assert_eq!((status, &body["errors"][0]["field"]), (422, &json!("services.web.image")), "{body}");
    let planned = plan(api, "shop", "services:\n  web:\n    image: a b\n").await;
    assert_eq!(planned["errors"][0]["line"], 3, "{planned}");
    let service = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "localhost/App"}}});
    let (status, body) = api.send("POST", "/v1/docker/v1.47/services/create", Some(service)).await;
    assert!(status == 400 && body.to_string().contains("is not an image name"), "{status} {body}");
    assert_eq!(api.get::<Value>("/v1/stacks").await, json!([]));
    assert_eq!(api.put_stack("shop", json!({"web": {"command": ["web"]}})).await.0, 200);
    let (status, body) = api.send("PATCH", "/v1/services/shop/web", Some(json!({"image": "a b"}))).await;
    assert_eq!((status, &body["errors"][0]["field"]), (422, &json!("image")), "{body}");
}

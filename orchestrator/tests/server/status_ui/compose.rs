//! The routes of the Compose editor.

use serde_json::{Value, json};

use crate::access_control::ok;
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
    ok(api, "PUT", "/v1/stacks/shop", json!({"spec": planned["spec"], "check_index": planned["plan"]["index"]})).await;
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

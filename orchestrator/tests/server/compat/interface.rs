//! Released routes, parameters, JSON fields, enum values, event kinds and metrics may not disappear.

use std::collections::BTreeSet;

use remuda_api::event::EventKind;
use remuda_compat::Release;
use remuda_orchestrator::http::{document, paths};
use serde_json::Value;

use crate::common::{Fleet, web};
use crate::openapi::operations;

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn add_routes(lines: &mut BTreeSet<String>) {
    lines.extend(paths().contains(&"/openapi.json").then(|| "route GET /openapi.json".to_owned()));
    for (method, path, operation) in operations() {
        lines.insert(format!("route {method} {path}"));
        for parameter in items(&operation["parameters"]) {
            lines.insert(format!("parameter {method} {path} {} {}", text(&parameter["in"]), text(&parameter["name"])));
        }
    }
}

fn add_schema(lines: &mut BTreeSet<String>, path: &str, schema: &Value) {
    lines.extend(items(&schema["enum"]).map(|value| format!("value {path} {}", text(value))));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        lines.insert(format!("field {path}.{name}"));
        add_schema(lines, &format!("{path}.{name}"), field);
    }
    for part in items(&schema["oneOf"]).chain(items(&schema["allOf"])).chain(schema.get("items")) {
        add_schema(lines, path, part);
    }
}

async fn add_metrics(lines: &mut BTreeSet<String>) {
    // Labelled metrics have no series in an empty fleet.
    let fleet = Fleet::start().await;
    let _host = fleet.host("h1").await;
    fleet.api.up("shop", serde_json::json!({"web": web(1)})).await;
    let response = fleet.api.client.get(format!("{}/metrics", fleet.api.base)).send().await.expect("a response");
    for line in response.text().await.expect("text").lines() {
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            lines.insert(format!("metric {declaration}"));
        } else if let Some((name, labels)) = line.split_once('{') {
            let labels = labels.split(',').filter_map(|label| label.split_once('='));
            lines.extend(labels.map(|(label, _)| format!("label {name} {label}")));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_released_interface_is_still_there() {
    let mut current: BTreeSet<String> = EventKind::ALL.iter().map(|kind| format!("event {}", kind.name())).collect();
    add_routes(&mut current);
    for (name, schema) in document()["components"]["schemas"].as_object().expect("schemas") {
        add_schema(&mut current, name, schema);
    }
    add_metrics(&mut current).await;
    // The metrics of the later recordings depend on the features in use, so the next test checks them.
    let later = Release::ALL.map(|release| release.text("interface.txt")).concat();
    let later = later.split_inclusive('\n').filter(|line| !line.starts_with("metric ") && !line.starts_with("label "));
    let released = remuda_compat::text("server/interface.txt") + &later.collect::<String>();
    let kinds: BTreeSet<&str> = released.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(Vec::from_iter(kinds), ["event", "field", "label", "metric", "parameter", "route", "value"]);
    let missing: Vec<&str> = released.lines().filter(|line| !current.contains(*line)).collect();
    assert!(missing.is_empty(), "removed since the release: {missing:#?}");
}

/// Tests of the server, the agent and the proxy check that this page lists exactly their metrics.
#[test]
fn the_released_metrics_are_still_in_the_generated_reference() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md")).unwrap();
    let released = Release::ALL.map(|release| release.text("metrics.txt")).concat();
    let missing: Vec<&str> = released.lines().filter(|name| !page.contains(&format!("| `{name}` |"))).collect();
    assert!(released.lines().count() > 50 && missing.is_empty(), "removed since the release: {missing:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_ignores_unknown_and_malformed_query_parameters() {
    let fleet = Fleet::start().await;
    let body = serde_json::json!({"spec": {"name": "shop", "services": {"web": web(1)}}});
    let (status, response) = fleet.api.send("PUT", "/v1/stacks/shop?_=123&a=%ff&b=%", Some(body)).await;
    assert_eq!(status, 200, "{response}");
}

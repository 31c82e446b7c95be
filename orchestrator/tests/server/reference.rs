//! Reference pages that are generated from the code. `REMUDA_BLESS=1` rewrites them.

use std::path::Path;

use remuda_api::event::EventKind;
use remuda_api::problem::ProblemKind;
use remuda_decide::state::EVENTS_MAX;

use crate::openapi::operations;

/// Checks the text between `<!-- begin SECTION -->` and `<!-- end SECTION -->` in a reference page.
fn check_section(page: &str, section: &str, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(page);
    let text = std::fs::read_to_string(&path).expect("the page");
    let (begin, end) = (format!("<!-- begin {section} -->\n"), format!("<!-- end {section} -->"));
    let (before, rest) = text.split_once(&begin).expect("the begin marker");
    let (found, after) = rest.split_once(&end).expect("the end marker");
    if std::env::var("REMUDA_BLESS").is_ok_and(|value| value == "1") {
        return std::fs::write(path, [before, &begin, expected, &end, after].concat()).expect("written");
    }
    assert_eq!(found, expected, "{page} is out of date: run this test again with REMUDA_BLESS=1");
}

#[test]
fn the_events_page_lists_every_kind() {
    let rows: String =
        EventKind::ALL.iter().map(|kind| format!("| `{}` | {} |\n", kind.name(), kind.meaning())).collect();
    let retention = format!("The server keeps the newest {EVENTS_MAX} events of each environment.");
    check_section("events.md", "kinds", &format!("{retention}\n\n| Kind | Meaning |\n|---|---|\n{rows}"));
}

#[test]
fn the_problems_page_lists_every_kind() {
    let rows: String =
        ProblemKind::ALL.iter().map(|kind| format!("| `{}` | {} |\n", kind.name(), kind.meaning())).collect();
    check_section("problems.md", "kinds", &format!("| Kind | Meaning |\n|---|---|\n{rows}"));
}

#[test]
fn the_api_page_lists_every_route() {
    let mut routes: Vec<_> = operations().collect();
    routes.sort_by_key(|(_, path, _)| *path);
    let row = |(method, path, operation): (String, &str, &serde_json::Value)| {
        let [summary, permission] = ["summary", "x-permission"].map(|key| operation[key].as_str().expect(key));
        let stack_keys = if operation["x-stack-keys"] == true { "yes" } else { "no" };
        format!("| `{method} {path}` | {summary} | {permission} | {stack_keys} |\n")
    };
    let rows: String = routes.into_iter().map(row).collect();
    check_section(
        "api.md",
        "routes",
        &format!("| Route | Purpose | Permission | Stack keys |\n|---|---|---|---|\n{rows}"),
    );
}

/// JSON with one member per line down to `depth`, which keeps both the file and its diffs small.
fn lines(value: &serde_json::Value, depth: usize) -> String {
    let Some(members) = value.as_object().filter(|_| depth > 0) else { return value.to_string() };
    let member = |(key, value): (&String, _)| format!("{}:{}", serde_json::json!(key), lines(value, depth - 1));
    format!("{{\n{}\n}}", members.iter().map(member).collect::<Vec<_>>().join(",\n"))
}

#[test]
fn optimised_builds_serve_the_generated_openapi_document() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/openapi.json");
    let generated = remuda_orchestrator::http::document();
    let expected = lines(generated, 3) + "\n";
    let found = std::fs::read_to_string(&path).expect("the file");
    if std::env::var("REMUDA_BLESS").is_ok_and(|value| value == "1") && found != expected {
        return std::fs::write(path, expected).expect("written");
    }
    let recorded: serde_json::Value = serde_json::from_str(&found).expect("JSON");
    assert!(recorded == *generated, "openapi.json is out of date: run this test again with REMUDA_BLESS=1");
}

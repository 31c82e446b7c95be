//! The files that `remuda up` stores for the editor.

use std::process::Command;

use serde_json::{Value, json};

use super::Fleet;

const MAIN: &str = "# The shop.
include: [cache/compose.yaml]
services:
  web:
    image: localhost/web:${TAG} # pinned
    env_file: web.env
    volumes: ['./conf:/etc/web:ro', './data:/data']
    secrets: [token, key]
  worker: {image: localhost/worker, volumes: ['./conf:/etc/web:ro'], x-remuda: {ship_mounts: false}}
secrets:
  token: {environment: TOKEN}
  key: {file: key.txt}
";

fn request(fleet: &Fleet, method: &str, path: &str, body: &Value) -> Value {
    let ready = &fleet.server.as_ref().unwrap().ready;
    let key = std::fs::read_to_string(&ready.key_path).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--oauth2-bearer", key.trim(), "-X", method, "--cacert"]).arg(&ready.ca_path);
    if !body.is_null() {
        curl.args(["--json", &body.to_string()]);
    }
    let output = curl.arg(format!("https://{}/v1/stacks/shop{path}", ready.listen)).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Deploys a project with every kind of input, and returns the stored source.
fn up(fleet: &Fleet, overrides: &str, flags: &[&str]) -> Value {
    ["cache", "conf"].iter().for_each(|name| std::fs::create_dir_all(fleet.folder.path().join(name)).unwrap());
    for (name, text) in [
        (".env", "TAG=1\nTOKEN=planted-token\nUNUSED=planted-unused\n"),
        ("key.txt", "planted-key\n"),
        ("web.env", "MODE=fast\n"),
        ("conf/web.conf", "listen 80\n"),
        ("conf/tls.key", "planted-mount\n"),
        ("cache/.env", "SIZE=64\nOTHER=planted-included\n"),
        ("cache/compose.yaml", "services:\n  cache: {image: localhost/cache, command: ['${SIZE}']}\n"),
    ] {
        fleet.folder.file(name, text);
    }
    let main = fleet.folder.file("compose.yaml", MAIN);
    let more = fleet.folder.file("more.yaml", format!("services:\n  web: {{{overrides}}}\n"));
    fleet.done(&[&["up", "-d", "-s", "shop", "-f", &main, "-f", &more], flags].concat());
    let stored = request(fleet, "GET", "/source", &Value::Null);
    assert!(!stored["source"].to_string().contains("planted"), "{stored:#}");
    stored
}

#[test]
fn a_project_is_edited_without_its_directory_and_without_its_secrets() {
    let fleet = Fleet::new();
    let (without, stored) = (up(&fleet, "scale: 2", &["--no-source"]), up(&fleet, "scale: 2", &[]));
    assert!(without["source"].is_null() && without["index"] != stored["index"], "{without:#}");
    assert_eq!((&stored["source"]["text"], &stored["deployed"]), (&json!(MAIN), &Value::Null));
    assert_eq!(stored["source"]["variables"], json!({"SIZE": "64", "TAG": "1"}));
    assert_eq!(up(&fleet, "scale: 2", &[]), stored);

    let same = request(&fleet, "POST", "/plan", &stored["source"]);
    assert_eq!((&same["plan"]["changes"], &same["source"]), (&json!([]), &stored["source"]), "{same:#}");
    assert!(!same.to_string().contains("planted"), "{same:#}");
    let mut edited = stored["source"].clone();
    edited["variables"]["TAG"] = "2".into();
    let plan = request(&fleet, "POST", "/plan", &edited);
    let applied = request(&fleet, "PUT", "", &json!({"spec": plan["spec"], "source": plan["source"]}));
    let image = json!({"field": "image", "old": "localhost/web:1", "new": "localhost/web:2"});
    assert_eq!(applied["services"][1]["fields"], json!([image]), "{applied:#}");
    assert_eq!(request(&fleet, "GET", "/source", &Value::Null)["source"], edited);

    edited["project"]["files"][0]["text"] = "services:\n  web: {prots: []}\n".into();
    let error = &request(&fleet, "POST", "/plan", &edited)["errors"][0];
    assert_eq!((&error["file"], &error["line"]), (&edited["project"]["files"][0]["path"], &json!(2)));

    assert_eq!(fleet.done(&["stack", "source", "show", "shop"]).out, MAIN);
    fleet.done(&["stack", "source", "rm", "shop"]);
    assert!(request(&fleet, "GET", "/source", &Value::Null)["source"].is_null());
}

#[test]
fn no_source_notes_the_files_that_stay_stored() {
    let fleet = Fleet::new();
    let file = fleet.shop(1);
    let has_note = |flags: &[&str]| {
        let said = fleet.done(&[&["up", "-d", "-s", "shop", "-f", &file], flags].concat());
        said.err.contains("`remuda stack source rm shop`")
    };
    assert!(!has_note(&["--no-source"]), "nothing is stored yet");
    assert!(!has_note(&[]));
    assert!(!has_note(&["web"]));
    assert!(has_note(&["--no-source"]));
    assert!(has_note(&["--no-source", "-o", "json"]));
    assert!(!request(&fleet, "GET", "/source", &Value::Null)["source"].is_null());
}

#[test]
fn an_input_with_the_value_of_a_secret_is_neither_stored_nor_treated_as_empty() {
    let fleet = Fleet::new();
    let first_error = |source: &Value| request(&fleet, "POST", "/plan", source)["errors"][0]["message"].to_string();
    let mut source = up(&fleet, "environment: {PASSWORD: '${TOKEN:-}'}", &[])["source"].take();
    assert!(first_error(&source).contains("enter it again"), "{source:#}");
    source["variables"]["TOKEN"] = "planted-token".into();
    let plan = request(&fleet, "POST", "/plan", &source);
    assert!(plan["plan"]["changes"] == json!([]) && !plan["source"].to_string().contains("planted"), "{plan:#}");

    let source = up(&fleet, "env_file: [{path: .env, required: false}]", &[])["source"].take();
    assert!(first_error(&source).contains("contains the value of a secret"), "{source:#}");
}

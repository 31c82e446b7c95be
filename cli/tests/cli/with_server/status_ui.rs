//! `status`, `ui`, the filters of `events`, revisions and the support bundle.

use std::process::Command;

use serde_json::Value;

use super::Fleet;

fn up(fleet: &Fleet, stack: &str, text: &str) {
    fleet.done(&["up", "-d", "-s", stack, "-f", &fleet.folder.file("stack.yaml", text)]);
}

#[test]
fn the_exit_code_of_status_follows_the_worst_problem() {
    let fleet = Fleet::new();
    let empty = fleet.remuda(&["status"]);
    assert!(empty.code == 1 && empty.out.starts_with("WARNING") && empty.out.contains("token create"), "{empty:?}");
    fleet.done(&["up", "-f", &fleet.shop(1), "-s", "shop", "-d"]);
    fleet.done(&["backup", &fleet.folder.path().join("backup").display().to_string()]);
    let down = fleet.remuda(&["status"]);
    assert!(down.code == 2 && down.out.find("shop/web: down") < down.out.find("has no hosts"), "{down:?}");
    assert!(down.out.contains("remuda why shop/web") && down.out.contains("last backup"), "{down:?}");
    let json = fleet.remuda(&["status", "-o", "json"]);
    assert!(json.code == 2 && serde_json::from_str::<Value>(&json.out).unwrap()["severity"] == "critical");
    assert_eq!(fleet.remuda(&["status", "--key-file", &fleet.folder.file("wrong.key", "wrong")]).code, 3);
}

#[test]
fn a_notifier_is_added_from_standard_input_and_its_url_is_never_printed() {
    let fleet = Fleet::new();
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let added = fleet.told(&["notify", "add", "ops", "-", "--format", "slack"], &format!("http://{closed}/SECRET\n"));
    assert_eq!(added.out, format!("ops: sends to http://{closed}\n"), "{added:?}");
    let (tested, listed) = (fleet.remuda(&["notify", "test", "ops"]), fleet.done(&["notify", "ls"]).out);
    assert!(tested.code == 1 && tested.err.contains("cannot send to") && !tested.err.contains("SECRET"), "{tested:?}");
    assert!(listed.contains(" slack ") && !listed.contains("SECRET"), "{listed}");
    fleet.done(&["notify", "rm", "ops"]);
    assert_eq!(fleet.remuda(&["notify", "rm", "ops"]).code, 1);
}

#[test]
fn ui_prints_only_the_link() {
    let fleet = Fleet::new();
    let said = fleet.done(&["ui", "--print-url"]);
    assert!(said.out.starts_with("https://127.0.0.1:") && said.out.contains("/v1/login/link?code="), "{said:?}");
    assert_eq!((said.out.lines().count(), said.err.as_str()), (1, ""));
    assert!(fleet.done(&["ui"]).err.contains("no display"));
}

#[test]
fn events_are_filtered_by_object_kind_and_time() {
    let fleet = Fleet::new();
    for stack in ["shop", "blog"] {
        fleet.done(&["up", "-f", &fleet.shop(1), "-s", stack, "-d"]);
    }
    fleet.done(&["scale", "shop/web=2", "-d"]);
    let events = |words: &[&str]| fleet.list(&[&["events"], words].concat());
    let (all, shop) = (events(&[]), events(&["--object", "shop"]));
    assert!(shop.len() >= 2 && shop.iter().all(|event| event["object"].as_str().unwrap().starts_with("shop")));
    assert_eq!(events(&["--object", "shop/web", "--kind", "service-scaled"]).len(), 1);
    assert_eq!(events(&["--object", "blog/web", "--kind", "service-scaled"]).len(), 0);
    assert_eq!((events(&["--since", "1h"]), events(&["--until", "1h"])), (all.clone(), Vec::new()));
    assert_eq!((events(&["--since", "2400-01-01"]).len(), &events(&["-n", "1"])[..]), (0, &all[all.len() - 1..]));
    assert_eq!(events(&["--since", &all[0]["id"].to_string()]), all[1..]);
    assert_eq!(fleet.remuda(&["events", "--since", "yesterday"]).code, 2);
}

#[test]
fn revisions_are_shown_and_compared() {
    let fleet = Fleet::new();
    for version in 1..=3 {
        let service = format!("{{image: 'localhost/app:{version}', environment: {{DB_PASSWORD: hunter{version}}}}}");
        up(&fleet, "shop", &format!("services:\n  web: {service}\n"));
    }
    fleet.done(&["scale", "shop/web=4", "-d"]);
    let first = fleet.done(&["rollout", "history", "shop/web", "--revision", "1"]).out;
    assert!(first.starts_with("# shop/web, revision 1") && first.contains("localhost/app:1"), "{first}");
    let latest = fleet.done(&["rollout", "diff", "shop/web"]).out;
    assert!(latest.contains("- image: localhost/app:2\n+ image: localhost/app:3\n"), "{latest}");
    assert!(latest.contains("+ environment.DB_PASSWORD: [redacted]") && !latest.contains("hunter"), "{latest}");
    assert!(!latest.contains("replicas"), "{latest}");
    let older = fleet.done(&["rollout", "diff", "shop/web", "1", "2", "--show-secrets"]).out;
    assert!(older.contains("- environment.DB_PASSWORD: hunter1\n+ environment.DB_PASSWORD: hunter2\n"), "{older}");
    let missing = fleet.remuda(&["rollout", "diff", "shop/web", "9"]);
    assert!(missing.code == 1 && missing.err.contains("1, 2, 3"), "{missing:?}");
}

const WITH_SECRETS: &str = "services:
  web:
    image: localhost/app:1
    command: [serve, --password=PLANTED-command]
    entrypoint: [sh, -c, 'TOKEN=PLANTED-entrypoint run']
    environment: {DATABASE: 'postgres://ann:PLANTED-variable@db/shop', image: PLANTED-name}
    labels: {note: PLANTED-label}
    healthcheck: {test: 'curl -u ann:PLANTED-check localhost'}
    logging: {driver: splunk, options: {splunk-token: PLANTED-logging}}
    secrets: [stored]
    configs: [inline]
    volumes: ['share:/data']
    deploy:
      labels:
        note: PLANTED-service-label
        traefik.enable: 'true'
        traefik.http.routers.web.rule: Host(`shop.test`) && Header(`X-Token`, `PLANTED-rule`)
        traefik.http.services.web.loadbalancer.server.port: '80'
    x-remuda: {metadata: {pin: PLANTED-metadata}}
secrets:
  stored: {external: true}
configs:
  inline: {content: PLANTED-config}
volumes:
  share:
    driver_opts: {type: cifs, device: //files/share, o: 'username=ann,password=PLANTED-volume'}
";

#[test]
fn the_support_bundle_has_none_of_the_planted_secrets() {
    let fleet = Fleet::new();
    fleet.done(&["secret", "create", "stored", &fleet.folder.file("secret", "PLANTED-secret")]);
    let login = fleet.told(&["registry", "login", "localhost:1", "-u", "ann", "--password-stdin"], "PLANTED-registry");
    assert_eq!(login.code, 0, "{login:?}");
    up(&fleet, "shop", WITH_SECRETS);
    up(&fleet, "shop", &WITH_SECRETS.replace("PLANTED", "PLANTED2"));
    let (key, token) = (fleet.done(&["key", "create", "ci"]).out, fleet.done(&["swarm", "join-token", "-q"]).out);
    let admin = std::fs::read_to_string(&fleet.server.as_ref().unwrap().ready.key_path).unwrap();
    assert!(fleet.done(&["export", "shop"]).out.contains("PLANTED2-variable"));

    let path = fleet.folder.path().join("bundle.tar.gz").display().to_string();
    let said = fleet.done(&["support-bundle", &path]);
    assert!(said.out.trim() == path && !said.err.contains("warning"), "{said:?}");
    let text = String::from_utf8(Command::new("tar").args(["-xzOf", &path]).output().unwrap().stdout).unwrap();
    // "UExBTlRF" is how Base64 begins for every planted value.
    let secrets = ["PLANTED", "UExBTlRF", "PRIVATE KEY", key.trim(), token.trim(), admin.trim()];
    let leaks: Vec<&str> = text.lines().filter(|line| secrets.iter().any(|secret| line.contains(secret))).collect();
    assert!(leaks.is_empty(), "{leaks:#?}");
    for kept in ["localhost/app:1", "\"DATABASE\"", "shop-web-1", "stack-applied", "has no hosts"] {
        assert!(text.contains(kept), "{kept} is missing");
    }
    assert!(fleet.remuda(&["support-bundle", &path]).err.contains("already exists"));
}

/// Only the agent has a log.
const JOURNALCTL: &str = r#"#!/bin/sh
case "$*" in *"--unit remuda-agent --lines=2000") ;; *) exit 0 ;; esac
at='2026-01-31T12:00:00+0000 h1'
log="$at remuda[7]: 2026-01-31T12:00:00.000000Z"
echo "$at systemd[1]: Started remuda-agent.service."
echo "$log  INFO remuda_agent: joined with remuda1.PLANTED-token as node 2"
echo "$log  WARN remuda_agent: start shop-web-1: exited with code 3: PLANTED-output"
echo "$at remuda[7]: PLANTED-second-line"
echo "$log  WARN remuda_agent: cannot run PLANTED-variable in time"
echo "$log ERROR remuda_agent: cannot log in password='two PLANTED-words'"
echo "$log DEBUG remuda_agent: PLANTED-debug"
echo "$at remuda[7]: error: cannot reach https://ann:PLANTED-url@example.test/ at all"
"#;

#[test]
fn the_support_bundle_has_the_redacted_journal() {
    let fleet = Fleet::new();
    up(&fleet, "shop", "services: {web: {image: 'localhost/app:1', environment: {PIN: PLANTED-variable}}}");
    // Another process writes the program, because a fork of this one could keep it open for writing.
    let (directory, script) = (fleet.folder.path().display().to_string(), fleet.folder.file("script", JOURNALCTL));
    assert!(Command::new("install").arg(script).arg(format!("{directory}/journalctl")).status().unwrap().success());
    let ready = &fleet.server.as_ref().unwrap().ready;
    let mut command = Command::new(env!("CARGO_BIN_EXE_remuda"));
    command.env_clear().env("PATH", &directory).env("REMUDA_API", format!("https://{}", ready.listen));
    command.env("REMUDA_CA", &ready.ca_path).env("REMUDA_KEY_FILE", &ready.key_path);
    let path = format!("{directory}/bundle.tar.gz");
    let output = command.args(["support-bundle", &path]).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let log = |unit: &str| {
        Command::new("tar").args(["-xzOf", &path]).arg(format!("remuda-support/logs/{unit}.log")).output().unwrap()
    };
    assert!(!log("remuda-server").status.success());
    let text = String::from_utf8(log("remuda-agent").stdout).unwrap();
    assert!(!text.contains("PLANTED") && text.lines().count() == 6, "{text}");
    for kept in ["Started remuda-agent", "as node 2", "exited with code 3", "in time", "cannot log in", "at all"] {
        assert!(text.contains(kept), "{kept} is missing: {text}");
    }
}

#[test]
fn the_support_bundle_has_the_journal_without_a_server_or_credentials() {
    let folder = crate::common::Folder::new();
    let (directory, script) = (folder.path().display().to_string(), folder.file("script", JOURNALCTL));
    assert!(Command::new("install").arg(script).arg(format!("{directory}/journalctl")).status().unwrap().success());
    // The port is reserved, and refuses connections because nothing listens on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let api = format!("https://{}", socket.local_addr().unwrap());
    let (ca, key) = (folder.file("ca.pem", super::other_ca()), folder.file("api.key", "remuda_key_PLANTED"));
    for (name, ca, why) in [("down", ca, "cannot reach"), ("no-ca", format!("{directory}/absent"), "cannot read")] {
        let path = format!("{directory}/{name}.tar.gz");
        let variables = [
            ("PATH", directory.as_str()),
            ("REMUDA_API", api.as_str()),
            ("REMUDA_CA", ca.as_str()),
            ("REMUDA_KEY_FILE", key.as_str()),
        ];
        let said = crate::common::remuda_with(&["support-bundle", &path], &variables);
        assert!(said.code == 1 && said.out.trim() == path, "{said:?}");
        assert!(said.err.contains(why) && said.err.contains("without the state of the fleet"), "{said:?}");
        let text = String::from_utf8(Command::new("tar").args(["-xzOf", &path]).output().unwrap().stdout).unwrap();
        assert!(!text.contains("PLANTED"), "{text}");
        for kept in [why, "client_version", "Started remuda-agent", "WARN remuda_agent: cannot run [redacted] in time"]
        {
            assert!(text.contains(kept), "{kept} is missing: {text}");
        }
    }
}

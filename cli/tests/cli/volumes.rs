//! The commands that move, copy and replace the data of volumes, against a scripted server.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::common::terminal::{QUESTION, run_on_terminal};
use crate::scripted::{Reply, Server};

const SHOW: &str = "GET volume-operations/op1";
const CANCEL: &str = "DELETE volume-operations/op1";
const TIME: &str = "2001-02-03T04:05:06.000Z";

fn ok(body: Value) -> Reply {
    Reply::Json(200, body)
}

fn operation(kind: &str, state: &str, step: &str) -> Value {
    json!({
        "id": "op1", "kind": kind, "volumes": ["shop_data"], "state": state, "step": step, "from": "h1", "to": "h2",
        "done_bytes": 1024, "total_bytes": 4096, "by": "key admin", "started": TIME,
        "message": (state == "failed").then_some("the disk is full\u{1b}[2J"),
    })
}

fn volume(name: &str) -> Value {
    json!({
        "name": name, "stack": "shop", "driver": "local", "external": false, "state": "present", "host": "h1",
        "stored_on": ["h1"], "also_found_on": [], "used_by": ["shop-db-1"], "size_bytes": 3_u64 << 30,
        "standby": {"host": "h2", "copy": "c7", "time": TIME, "is_late": true},
    })
}

fn json_body(server: &Server, route: &str) -> Value {
    let bodies = server.received(route);
    assert_eq!(bodies.len(), 1, "{route}: {bodies:?}");
    serde_json::from_str(&bodies[0]).unwrap()
}

#[test]
fn a_move_is_followed_through_an_outage_of_the_server() {
    let server = Server::start(&[
        ("POST volumes/shop_data/move", ok(operation("move", "running", "copying"))),
        (SHOW, Reply::Hangup),
        (SHOW, Reply::Json(503, json!({"title": "Service Unavailable", "status": 503}))),
        (SHOW, ok(operation("move", "running", "stopping"))),
        (SHOW, ok(operation("move", "succeeded", "done"))),
    ]);
    let moved = server.run(&["volume", "move", "shop_data", "h2", "--limit", "50MB"], "");
    assert_eq!((moved.code, moved.out.as_str()), (0, "shop_data: moved from h1 to h2\n"), "{}", moved.err);
    for part in ["copying to h2 while the containers run, 1.0 KiB of 4.0 KiB", "retrying", "stopping the containers"] {
        assert_eq!(moved.err.matches(part).count(), 1, "{part}: {}", moved.err);
    }
    assert_eq!(json_body(&server, "POST")["limit_bytes_per_s"], 50 << 20);
    assert_eq!(server.run(&["volume", "move", "shop_data", "h2", "--detach"], "").out, "op1\n");
}

#[test]
fn a_failed_operation_fails_the_command_in_either_format() {
    let server = Server::start(&[(SHOW, ok(operation("backup", "failed", "uploading")))]);
    let text = server.run(&["volume", "wait", "op1"], "");
    assert_eq!(
        (text.code, text.err.as_str()),
        (1, "error: the backup of shop_data failed: the disk is full\\u001b[2J\n")
    );
    let object = server.run(&["volume", "wait", "op1", "-o", "json"], "");
    assert_eq!(
        (object.code, serde_json::from_str::<Value>(&object.out).unwrap()["state"].clone()),
        (1, json!("failed"))
    );
}

#[test]
fn an_interrupt_leaves_a_move_running_but_cancels_an_export() {
    for (kind, last, part, cancellations) in
        [("move", "h2", "remuda volume wait op1", 0), ("export", "-", "cancelled", 1)]
    {
        let running = ok(operation(kind, "running", "copying"));
        let route = format!("POST volumes/shop_data/{kind}");
        let server = Server::start(&[(&route, running.clone()), (SHOW, running), (CANCEL, ok(Value::Null))]);
        let mut command = server.command(&["volume", kind, "shop_data", last]);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let (mut errors, mut text) = (BufReader::new(child.stderr.take().unwrap()), String::new());
        errors.read_line(&mut text).unwrap();
        kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
        errors.read_to_string(&mut text).unwrap();
        assert!(child.wait().unwrap().code() == Some(1) && text.contains(part), "{text}");
        assert_eq!(server.received(CANCEL).len(), cancellations, "{kind}");
    }
}

#[test]
fn an_export_replaces_its_file_only_with_a_complete_archive() {
    let archive = "GET volume-operations/op1/archive";
    let server = Server::start(&[
        ("POST volumes/shop_data/export", ok(operation("export", "running", "ready"))),
        (archive, Reply::Stream("half", false)),
        (archive, Reply::Stream("whole", true)),
        (SHOW, ok(operation("export", "failed", "ready"))),
        (SHOW, ok(operation("export", "succeeded", "done"))),
    ]);
    let file = server.folder.file("shop.tar", "yesterday");
    let broken = server.run(&["volume", "export", "shop_data", &file], "");
    assert!(broken.code == 1 && broken.err.contains("the disk is full"), "{}", broken.err);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "yesterday");
    assert_eq!(std::fs::read_dir(server.folder.path()).unwrap().count(), 3, "no temporary file is left");
    assert_eq!(server.run(&["volume", "export", "shop_data", &file], "").code, 0);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "whole");
    let piped = server.run(&["volume", "export", "shop_data"], "");
    assert_eq!((piped.code, piped.out.as_str()), (0, "whole"));
}

#[test]
fn an_archive_does_not_go_to_or_come_from_a_terminal() {
    let server = Server::start(&[]);
    for action in ["export", "import"] {
        let (code, output) = run_on_terminal(server.command(&["volume", action, "shop_data"]), "");
        assert!(code == 2 && output.contains("a terminal"), "{output}");
    }
    assert_eq!(server.run(&["volume", "export", "shop_data", "-o", "json"], "").code, 2);
    assert!(server.received("").is_empty());
}

#[test]
fn an_import_over_data_needs_yes_in_a_script() {
    let (receiving, upload) = (ok(operation("import", "running", "receiving")), "PUT volume-operations/op1/archive");
    let server = Server::start(&[
        ("GET volumes/shop_data", ok(volume("shop_data"))),
        ("POST volumes/shop_data/import", receiving.clone()),
        ("POST volumes/new/import", receiving),
        (upload, ok(Value::Null)),
        (SHOW, ok(operation("import", "succeeded", "done"))),
    ]);
    let unconfirmed = server.run(&["volume", "import", "shop_data"], "one");
    assert!(unconfirmed.code == 1 && unconfirmed.err.contains("--yes"), "{}", unconfirmed.err);
    assert!(server.received("POST").is_empty());
    assert_eq!(server.run(&["volume", "import", "shop_data", "--yes"], "two").code, 0);
    assert_eq!(server.run(&["volume", "import", "new", &server.folder.file("a.tar", "three")], "").code, 0);
    assert_eq!(server.received(upload), ["two", "three"]);
}

#[test]
fn a_restore_states_what_it_replaces_and_sends_the_snapshot_that_it_showed() {
    let snapshot = |id: &str| {
        json!({"id": id, "target": "offsite", "time": TIME, "environment": "default", "stack": "shop",
            "volumes": ["shop_data", "shop_log"], "host": "h1", "is_scheduled": true})
    };
    let server = Server::start(&[
        ("GET volumes/shop_data/snapshots", ok(json!([snapshot("aa00000000"), snapshot("aa11111111")]))),
        ("GET volumes/shop_data", ok(volume("shop_data"))),
        ("GET volumes/shop_log", ok(volume("shop_log"))),
        ("POST volumes/shop_data/restore", ok(operation("restore", "succeeded", "done"))),
    ]);
    let restore = ["volume", "restore", "shop_data"];
    let (code, output) = run_on_terminal(server.command(&restore), "n\n");
    let before = output.split_once(QUESTION).unwrap().0;
    let parts = [TIME, "aa111111", "replace the data of shop_data on h1", "replace the data of shop_log on h1"];
    assert!(code == 1 && parts.iter().all(|part| before.contains(part)), "{output}");
    let elsewhere = run_on_terminal(server.command(&["volume", "restore", "shop_data", "--host", "h2"]), "n\n").1;
    assert!(elsewhere.contains("if h1 is only partitioned") && !output.contains("partitioned"), "{elsewhere}");
    assert_eq!(server.run(&restore, "y\n").code, 1, "a pipe cannot confirm");
    assert!(
        server.run(&["volume", "restore", "shop_data", "aa", "--yes"], "").err.contains("the start of 2 snapshot IDs")
    );
    assert_eq!(run_on_terminal(server.command(&restore), "y\n").0, 0);
    let sent = json_body(&server, "POST");
    assert_eq!((&sent["snapshot"], &sent["target"]), (&json!("aa11111111"), &json!("offsite")));
    assert_eq!(server.run(&["volume", "restore", "shop_data", "--name", "new"], "").code, 0, "it replaces nothing");
}

fn listed(id: &str, origin: &str, fleet: &str) -> Value {
    json!({"id": id, "target": "nas", "time": TIME, "environment": "default", "volumes": ["shop_data"], "host": "h1",
        "is_scheduled": true, "origin": origin, "fleet": fleet, "size_bytes": 2048})
}

#[test]
fn a_restore_takes_this_fleets_snapshot_and_shows_the_origin_of_another() {
    let (own, staging) = (listed("aa", "current", "f1"), listed("bb", "other-fleet", "f2"));
    for (all, chosen, origin) in [
        (json!([own, staging]), Some("aa"), "origin: this fleet"),
        (json!([staging]), None, "only another fleet has snapshots"),
        (json!([staging, listed("cc", "other-fleet", "f3")]), None, "so name one"),
    ] {
        let server = Server::start(&[
            ("GET volumes/shop_data/snapshots", ok(all)),
            ("GET volumes/shop_data", ok(volume("shop_data"))),
            ("POST volumes/shop_data/restore", ok(operation("restore", "succeeded", "done"))),
        ]);
        let (code, output) = run_on_terminal(server.command(&["volume", "restore", "shop_data"]), "y\n");
        assert!((code == 0) == chosen.is_some() && output.contains(origin), "{output}");
        assert_eq!(chosen.map(|_| json_body(&server, "POST")["snapshot"].clone()), chosen.map(Value::from));
        let beside = server.run(&["volume", "restore", "shop_data", "--name", "new"], "");
        assert_eq!(beside.err.contains("did not order snapshot bb"), origin.starts_with("only"), "{beside:?}");
    }
}

#[test]
fn a_restore_names_a_lost_fleets_snapshot_until_its_data_is_backed_up_again() {
    let (own, live) = (listed("cc", "current", "f1"), listed("dd", "other-fleet", "f2"));
    let (old, lost) = (listed("aa", "other-fleet", "f2"), listed("bb", "other-fleet", "f2"));
    let restored = |id: &str, state: &str, finished: &str| {
        let mut restore = operation("restore", state, "done");
        (restore["snapshot"], restore["finished"]) = (id.into(), finished.into());
        ok(json!([restore]))
    };
    let (before, after) = ("2000-01-01T00:00:00.000Z", "2002-01-01T00:00:00.000Z");
    for (all, operations, has_warning) in [
        (json!([old, lost, own]), ok(json!([])), true),
        (json!([old, lost, own]), Reply::Json(403, json!({"title": "Forbidden", "status": 403})), true),
        (json!([old, lost, own]), restored("bb", "succeeded", before), false),
        (json!([old, lost, own]), restored("bb", "succeeded", after), true),
        (json!([old, lost, own]), restored("bb", "failed", before), true),
        (json!([old, lost, own]), restored("cc", "succeeded", before), true),
        (json!([old, lost, own, live]), ok(json!([])), false),
    ] {
        let server = Server::start(&[
            ("GET volumes/shop_data/snapshots", ok(all)),
            ("GET volume-operations", operations),
            ("GET volumes/shop_data", ok(volume("shop_data"))),
            ("POST volumes/shop_data/restore", ok(operation("restore", "succeeded", "done"))),
        ]);
        let (code, output) = run_on_terminal(server.command(&["volume", "restore", "shop_data"]), "y\n");
        let shown = output.split_once(QUESTION).unwrap().0;
        let snapshot = format!("latest snapshot is bb of {TIME}");
        let (condition, command) = ("restored it before this fleet's snapshot", "`remuda volume restore shop_data bb`");
        for part in ["warning: another fleet", snapshot.as_str(), condition, command] {
            assert_eq!(shown.contains(part), has_warning, "{part}: {output}");
        }
        assert_eq!((code, &json_body(&server, "POST")["snapshot"]), (0, &json!("cc")), "{output}");
    }
}

#[test]
fn earlier_snapshots_are_deleted_only_beside_a_current_one_and_with_consent() {
    let (earlier, list) = (listed("aa", "earlier", "f1"), "GET volumes/shop_data/snapshots");
    let server = Server::start(&[
        (list, ok(json!([earlier]))),
        (list, ok(json!([earlier, listed("bb", "other-fleet", "f2"), listed("cc", "current", "f1")]))),
        ("POST volume-targets/nas/forget", ok(operation("forget", "succeeded", "done"))),
    ]);
    let forget = ["volume", "forget", "--earlier", "shop_data", "--yes"];
    assert!(server.run(&forget, "").err.contains("no snapshot of its present data"));
    assert!(server.run(&forget[..4], "").err.contains("--yes") && server.received("POST").is_empty());
    assert_eq!(server.run(&forget, "").code, 0);
    assert_eq!(json_body(&server, "POST")["snapshots"], json!(["aa"]));
    let table = server.run(&["volume", "snapshots", "shop_data"], "").out;
    assert!(
        ["2.0 KiB", "this fleet, earlier data", "other fleet f2"].iter().all(|part| table.contains(part)),
        "{table}"
    );
}

#[test]
fn a_failover_states_the_age_of_the_copy_and_warns_of_a_partition() {
    let server = Server::start(&[
        ("GET volumes/shop_data", ok(volume("shop_data"))),
        ("GET volumes", ok(json!([volume("shop_data"), volume("shop_log")]))),
        ("POST volumes/shop_data/failover", ok(operation("failover", "succeeded", "done"))),
    ]);
    let failover = ["volume", "failover", "shop_data"];
    let (code, output) = run_on_terminal(server.command(&failover), "\n");
    let before = output.split_once(QUESTION).unwrap().0;
    let parts = ["shop_data, shop_log on h2", "years ago", "may still accept writes"];
    assert!(code == 1 && parts.iter().all(|part| before.contains(part)), "{output}");
    assert_eq!(server.run(&failover, "").code, 1);
    assert_eq!(server.run(&["volume", "failover", "shop_data", "--yes"], "").code, 0);
    assert_eq!(json_body(&server, "POST")["copy"], "c7");
}

#[test]
fn new_columns_come_after_the_released_ones() {
    let server = Server::start(&[("GET volumes", ok(json!([volume("shop_data")])))]);
    for (format, released) in [("table", "NAME HOST USED BY"), ("wide", "NAME HOST USED BY STACK DRIVER")] {
        let table = server.run(&["volume", "ls", "-o", format], "").out;
        let lines: Vec<String> =
            table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[0], format!("{released} SIZE LAST BACKUP STANDBY VERIFIED"));
        assert!(lines[1].contains("3.0 GiB - h2, ") && lines[1].ends_with("years ago (late) -"), "{table}");
    }
}

#[test]
fn a_generated_password_is_printed_even_if_the_response_is_lost() {
    let server = Server::start(&[("GET volume-targets", ok(json!([]))), ("POST volume-targets", Reply::Hangup)]);
    let variables = server.folder.file("s3.env", "AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY='a$b'\n");
    let lost = server.run(&["volume", "target", "add", "offsite", "s3:host/bucket", "--env-file", &variables], "");
    let sent = &json_body(&server, "POST")["repository"];
    assert_eq!((lost.code, lost.out), (1, format!("password: {}\n", sent["password"].as_str().unwrap())));
    assert_eq!(sent["variables"]["AWS_SECRET_ACCESS_KEY"], "a$b");
    let variables = server.folder.file("bad.env", "hunter2\n");
    let bad = server.run(&["volume", "target", "add", "offsite", "s3:host/bucket", "--env-file", &variables], "");
    assert!(bad.code == 1 && bad.out.is_empty() && !bad.err.contains("hunter2"), "{bad:?}");
}

#[test]
fn a_new_target_notes_that_hosts_can_delete_its_backups_unless_the_servers_prune_it() {
    for (is_new, is_pruned, has_note) in [(true, false, true), (true, true, false), (false, false, false)] {
        let target = json!({"name": "offsite", "repository": "s3:host/bucket", "has_server_backups": false,
            "used_by": [], "created": TIME, "is_pruned_by_servers": is_pruned});
        let existing = if is_new { json!([]) } else { json!([target]) };
        let server = Server::start(&[("GET volume-targets", ok(existing)), ("POST volume-targets", ok(target))]);
        let password = server.folder.file("password", "a long enough password");
        let add = ["volume", "target", "add", "offsite", "s3:host/bucket", "--replace", "-o", "json"];
        let added = server.run(&[&add[..], &["--password-file", &password]].concat(), "");
        assert_eq!(added.code, 0, "{added:?}");
        assert_eq!(serde_json::from_str::<Value>(&added.out).unwrap()["name"], "offsite");
        for part in ["every host can read and delete the backups", "--prune-env-file"] {
            assert_eq!(added.err.contains(part), has_note, "{added:?}");
        }
    }
}

#[test]
fn a_removal_names_the_copies_that_remain() {
    let copy = json!({"id": "c1", "kind": "old", "host": "h3", "path": "/c1", "time": TIME});
    let server = Server::start(&[("DELETE volumes/shop_data", ok(json!([copy])))]);
    let removed = server.run(&["volume", "rm", "shop_data"], "");
    assert!(
        removed.code == 0 && removed.err.contains("could not delete the old copy c1 of shop_data on h3"),
        "{removed:?}"
    );
}

/// A server on which the drain of h1 starts the move of `shop_data`, which ends in `state`.
fn draining(state: &str) -> Server {
    let examples: Value = serde_json::from_str(include_str!("../../../orchestrator/src/http/examples.json")).unwrap();
    let (mut host, mut after) = (examples["Host"].clone(), volume("shop_data"));
    (host["name"], host["availability"]) = ("h1".into(), "drain".into());
    let plan = |volumes| ok(json!({"host": "h1", "containers": [], "down": [], "interrupted": [], "volumes": volumes}));
    let planned = json!([{"volumes": ["shop_data"], "size_bytes": 3_u64 << 30, "to": "h2"}]);
    let left = if state == "succeeded" { json!([]) } else { planned.clone() };
    after["host"] = if state == "succeeded" { "h2" } else { "h1" }.into();
    let mut replies = vec![
        ("GET hosts", ok(json!([host]))),
        ("GET hosts/h1", ok(host.clone())),
        ("PATCH hosts/h1", ok(host)),
        ("GET hosts/h1/drain-plan", plan(planned)),
        ("GET hosts/h1/drain-plan", plan(left)),
        ("GET volumes", ok(json!([after]))),
        ("GET volume-operations", ok(json!([]))),
        ("GET volume-operations", ok(json!([operation("move", "running", "copying")]))),
        ("GET volume-operations", ok(json!([operation("move", state, "done")]))),
    ];
    replies.extend(["GET containers", "GET services", "GET stacks"].map(|route| (route, ok(json!([])))));
    Server::start(&replies)
}

#[test]
fn a_drain_shows_the_sizes_follows_its_moves_and_fails_if_a_volume_stays() {
    let plan = draining("succeeded").run(&["host", "drain", "h1", "--move-volumes", "--plan"], "");
    assert!(plan.code == 2 && plan.out.contains("shop_data  3.0 GiB  h2"), "{plan:?}");

    let (server, drain) = (draining("succeeded"), ["host", "drain", "h1", "--move-volumes", "--limit", "1MB"]);
    let moved = server.run(&drain, "");
    assert!(moved.code == 0 && moved.err.contains("shop_data: moved from h1 to h2"), "{moved:?}");
    assert_eq!(json_body(&server, "PATCH")["move_volumes"]["limit_bytes_per_s"], 1 << 20);

    let failed = draining("failed").run(&drain, "");
    assert!(
        failed.code == 1 && failed.err.contains("h1 still has volumes\n  the move of shop_data failed"),
        "{failed:?}"
    );
}

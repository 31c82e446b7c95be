//! The web UI in Chromium. The scripts in `ui/e2e` drive the browser.

mod network_and_data;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use remuda_lab::HollowFleet;
use remuda_tests::build::under_test;
use remuda_tests::size::short_or_full;
use remuda_tests::stack::Fleet;

const CONVERGE_LIMIT: Duration = Duration::from_secs(600);

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../ui/e2e")
}

fn run(command: &mut Command) {
    let program = command.get_program().to_owned();
    let status = command.status().unwrap_or_else(|error| panic!("cannot run {program:?}: {error}"));
    assert!(status.success(), "{program:?} failed: {status}");
}

pub(crate) fn browse(script: &str, login_url: &str, argument: &str) {
    run(Command::new("node").arg(scripts().join(script)).args([login_url.trim(), argument.trim()]));
}

/// Copies the test catalog into a new git repository at `path`.
fn create_catalog(path: &Path) {
    run(Command::new("cp").arg("-r").arg(scripts().join("catalog")).arg(path));
    let author = ["-c", "user.name=Test", "-c", "user.email=test@example.com"];
    for arguments in [&["init", "--quiet"][..], &["add", "."], &["commit", "--quiet", "--message", "Add greeter"]] {
        run(Command::new("git").args(author).args(arguments).current_dir(path));
    }
}

#[test]
fn an_operator_installs_scales_inspects_upgrades_rolls_back_and_drains() {
    let fleet = Fleet::up("web-ui", 2).unwrap();
    let catalog = fleet.lab.dir().join("catalog-repository");
    create_catalog(&catalog);
    fleet.remuda(&["catalog", "add", "test", &catalog.display().to_string()]).unwrap();
    fleet.remuda(&["host", "label", "h1", r#"note=<img src=x onerror="window.injected=1">"#]).unwrap();
    let read_only_key = fleet.remuda(&["key", "create", "viewer", "--role", "read-only"]).unwrap();

    browse("journey.js", &fleet.remuda(&["ui", "--print-url"]).unwrap(), &read_only_key);

    let containers = fleet.containers().unwrap();
    let running: Vec<_> = containers.iter().filter(|container| container["state"] == "running").collect();
    assert!(running.len() == 2 && running.iter().all(|container| container["host"] == "h1"), "{containers:#?}");

    fleet.remuda(&["ingress", "enable", "--no-acme"]).unwrap();
    browse("release.js", &fleet.remuda(&["ui", "--print-url"]).unwrap(), "");
}

#[test]
#[ignore = "needs --full"]
fn pages_stay_small_in_a_large_fleet() {
    let (hosts, stacks): (u16, usize) = short_or_full((40, 2), (1000, 50));
    let name = format!("web-ui-large-{}", std::process::id());
    let fleet = HollowFleet::up_entirely_with(&name, &[hosts / 2, hosts / 2], under_test()).unwrap();
    fleet.wait_in_sync(hosts.into(), 0, CONVERGE_LIMIT).unwrap();
    for stack in 0..stacks {
        fleet.declare(&format!("app{stack}"), usize::from(hosts) / stacks, 30).unwrap();
    }
    fleet.wait_running(u64::from(hosts) * 30, CONVERGE_LIMIT).unwrap();
    browse("large-fleet.js", &fleet.remuda(&["ui", "--print-url"]).unwrap(), &hosts.to_string());
}

#[test]
fn a_file_is_edited_with_its_comments_across_a_new_login() {
    let fleet = Fleet::up("web-ui-editor", 1).unwrap();
    let key = std::fs::read_to_string(fleet.lab.state.key_file.as_ref().unwrap()).unwrap();
    browse("editor.js", &fleet.remuda(&["ui", "--print-url"]).unwrap(), &key);
    let script = ["exec", "notes-web-1", "--", "sh", "-c", "echo $GREETING $(cat /run/secrets/token)"];
    let is_updated = || fleet.remuda(&script).is_ok_and(|output| output.trim() == "goodbye planted");
    remuda_lab::wait_until("the edited service has its secret", Duration::from_secs(90), is_updated).unwrap();
}

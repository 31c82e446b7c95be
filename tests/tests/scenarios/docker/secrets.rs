//! Secrets and configs, of both runtimes: found by containers and by nobody else, replaced when they change.

use super::{LIMIT, shared};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use std::path::Path;

const FILE: &str = "services:
  web:
    image: some/web
    secrets: [word]
    deploy: {replicas: 2}
  tool:
    command: [sh, -c, 'cat /greeting /run/secrets/by-hand; exec sleep 86400']
    secrets: [by-hand]
    configs: [greeting]
secrets:
  word: {file: word.txt}
  by-hand: {external: true}
configs:
  greeting: {content: \"hello\\n\"}
";
const FIRST: &str = "correct-horse-battery";
const SECOND: &str = "staple-of-another-day";
const BY_HAND: &str = "typed-once-and-for-all";

#[test]
fn secrets_reach_containers_of_both_runtimes_change_with_the_file_and_lie_on_no_disk() {
    let Some(fleet) = shared(&[("some/web", 80)]) else { return };
    let had_folder = Path::new("/run/secrets").exists();
    let path = fleet.file("shop.yml", FILE).unwrap().display().to_string();
    let up = ["up", "-f", &path, "-s", "shop"];
    fleet.file("word.txt", FIRST).unwrap();
    let refused = fleet.lab.remuda(&up).unwrap();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("remuda secret create by-hand FILE"), "{said}");
    // A log shows whole lines.
    let by_hand = fleet.file("by-hand.txt", &format!("{BY_HAND}\n")).unwrap().display().to_string();
    fleet.remuda(&["secret", "create", "by-hand", &by_hand]).unwrap();
    fleet.remuda(&up).unwrap();
    logged(&fleet, "shop-tool-1", &format!("hello\n{BY_HAND}"));
    assert_eq!(found(&fleet), [FIRST, FIRST]);

    fleet.file("word.txt", SECOND).unwrap();
    let plan = fleet.lab.remuda(&[&up[..], &["--plan"]].concat()).unwrap();
    let plan = String::from_utf8_lossy(&plan.stdout).into_owned();
    assert!(plan.contains("web: changed, containers replaced\n  secrets[0].source: \"secret/shop_word@"), "{plan}");
    assert!(!plan.contains("tool:") && !plan.contains(SECOND), "{plan}");
    fleet.remuda(&up).unwrap();
    assert_eq!(found(&fleet), [SECOND, SECOND]);
    fleet.remuda(&["rollout", "undo", "shop/web"]).unwrap();
    assert_eq!(found(&fleet), [FIRST, FIRST]);

    for host in &fleet.lab.state.hosts {
        for word in [FIRST, SECOND, BY_HAND] {
            assert_eq!(files_with(&host.data_dir, word), Vec::<String>::new(), "{word} on {}", host.name);
        }
    }
    let refused = fleet.lab.remuda(&["secret", "rm", "by-hand"]).unwrap();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("is used by shop/tool"), "{said}");
    fleet.remuda(&["down", "shop"]).unwrap();
    let left: Vec<String> = fleet.list(&["secret", "ls"]).unwrap().iter().map(|s| s["name"].to_string()).collect();
    assert_eq!(left, ["\"by-hand\""]);
    fleet.remuda(&["secret", "rm", "by-hand"]).unwrap();
    drop(fleet);
    if !had_folder {
        // Programs of a host find theirs in a folder of the host, which is this machine's here.
        let _ = std::fs::remove_dir("/run/secrets");
    }
}

/// What each container of `web` finds: read in the container, as whoamis have no shell.
fn found(fleet: &Fleet) -> Vec<String> {
    let all = fleet.containers().unwrap();
    let running = all.iter().filter(|c| c["service"] == "web" && c["state"] == "running");
    let read = |pid: u64| std::fs::read_to_string(format!("/proc/{pid}/root/run/secrets/word")).unwrap();
    running.map(|container| read(container["pid"].as_u64().unwrap())).collect()
}

fn logged(fleet: &Fleet, container: &str, words: &str) {
    wait_for(&format!("{container} says {words:?}"), LIMIT, || {
        Ok(fleet.remuda(&["logs", container])?.contains(words).then_some(()))
    })
    .unwrap();
}

/// Of the server and the agent; what the engine has is its own, and holds no content.
fn files_with(folder: &Path, word: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() && entry.file_name() != "docker" {
            found.extend(files_with(&path, word));
        }
        // Logs of containers are theirs to write.
        let is_read = kind.is_file() && entry.file_name() != "log";
        let bytes = if is_read { std::fs::read(&path).unwrap_or_default() } else { Vec::new() };
        if bytes.windows(word.len()).any(|window| window == word.as_bytes()) {
            found.push(path.display().to_string());
        }
    }
    found
}

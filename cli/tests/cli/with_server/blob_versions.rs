//! Concurrent updates of a config.

use super::Fleet;

#[test]
fn an_update_of_an_outdated_version_is_rejected() {
    let fleet = Fleet::new();
    let newest = || fleet.list(&["config", "ls"])[0]["version"].as_str().unwrap().to_owned();
    fleet.done(&["config", "create", "app", &fleet.folder.file("first", "a=1 b=1")]);
    let opened = newest();
    fleet.done(&["config", "update", "app", &fleet.folder.file("ann", "a=2 b=1"), "--if-version", &opened]);
    let (saved, file) = (newest(), fleet.folder.file("bob", "a=1 b=2"));
    let stale = fleet.remuda(&["config", "update", "app", &file, "--if-version", &opened]);
    assert!(stale.code == 1 && stale.err.contains(&format!("its version is {saved}")), "{}", stale.err);
    assert_eq!(newest(), saved);
    fleet.done(&["config", "update", "app", &file]);
    assert_ne!(newest(), saved);
}

//! `remuda backup`, `remuda restore` and `remuda recover`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use super::Fleet;
use crate::common::{Folder, Said, remuda};

#[track_caller]
fn assert_failed(result: Said, fragment: &str) {
    assert!(result.code != 0 && result.err.contains(fragment), "{result:?}");
}

fn path(folder: &Folder, name: &str) -> String {
    folder.path().join(name).display().to_string()
}

#[test]
fn a_backup_is_private_and_never_replaces_a_file_silently() {
    let (fleet, folder) = (Fleet::new(), Folder::new());
    let file = folder.file("fleet.backup", "precious");
    assert_failed(fleet.remuda(&["backup", &file]), "--force");
    let limited = fleet.folder.file("ci.key", fleet.done(&["key", "create", "ci", "--no-host-access"]).out);
    assert_failed(fleet.remuda(&["backup", &file, "--force", "--key-file", &limited]), "administrator key");
    assert_failed(fleet.remuda(&["backup", &file, "--force", "--encrypt"]), "--passphrase-file");
    assert_eq!(fs::read_to_string(&file).unwrap(), "precious");

    let summary: Value = serde_json::from_str(&fleet.done(&["backup", &file, "--force", "-o", "json"]).out).unwrap();
    let found = fs::metadata(&file).unwrap();
    assert_eq!((summary["size_bytes"].as_u64(), found.permissions().mode() & 0o777), (Some(found.len()), 0o600));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "a temporary file was left behind");
    assert!(remuda(&["restore", &file, "--check"]).out.contains("environment default: 0 hosts, 0 stacks"));
}

#[test]
fn a_truncated_or_altered_backup_changes_nothing() {
    let (fleet, folder) = (Fleet::new(), Folder::new());
    let (file, target) = (path(&folder, "fleet.backup"), path(&folder, "target"));
    fleet.done(&["backup", &file]);
    let intact = fs::read(&file).unwrap();
    let mut altered = intact.clone();
    altered[intact.len() / 2] ^= 1;
    for bytes in [&intact[..intact.len() - 1], &intact[..intact.len() / 2], altered.as_slice()] {
        fs::write(&file, bytes).unwrap();
        assert_failed(remuda(&["restore", &file, "--data-dir", &target]), "truncated or was altered");
        assert!(!fs::exists(&target).unwrap());
    }
}

#[test]
fn an_encrypted_backup_is_restored_at_a_new_address_with_the_next_steps() {
    let (fleet, folder) = (Fleet::new(), Folder::new());
    let (file, target) = (path(&folder, "fleet.backup"), path(&folder, "target"));
    assert_eq!(fleet.told(&["backup", &file, "--passphrase-file", "-"], "correct horse\n").code, 0);
    assert!(!fs::read(&file).unwrap().windows(11).any(|bytes| bytes == b"PRIVATE KEY"));
    let restore = |more: &[&str]| {
        remuda(&[&["restore", &file, "--data-dir", &target, "--advertise", "127.0.0.2", "--name", "h9"], more].concat())
    };
    assert_failed(restore(&[]), "--passphrase-file");
    assert_failed(restore(&["--passphrase-file", &folder.file("wrong", "battery")]), "passphrase is wrong");
    assert!(!fs::exists(&target).unwrap());

    let restored = restore(&["--passphrase-file", &folder.file("right", "correct horse")]);
    assert_eq!(restored.code, 0, "{restored:?}");
    let start = format!("remuda server --data-dir {target} --name h9 --advertise 127.0.0.2\n");
    assert!(restored.out.contains(&start) && restored.out.contains("remuda reconnect 127.0.0.2:8443"), "{restored:?}");
    assert!(restored.err.contains("are valid again"), "{restored:?}");
    let key = |dir: &str| fs::read(format!("{dir}/admin.key")).unwrap();
    assert_eq!(key(&target), key(&path(&fleet.folder, "server")));
}

#[test]
fn a_running_server_accepts_a_new_admin_key_and_rejects_other_repairs() {
    let fleet = Fleet::new();
    let dir = path(&fleet.folder, "server");
    fs::write(format!("{dir}/admin.key"), "lost").unwrap();
    assert_failed(fleet.remuda(&["stacks"]), "rejected the API key");
    assert_eq!(remuda(&["recover", "admin-key", "--data-dir", &dir]).code, 0);
    assert_eq!(fleet.list(&["key", "ls"]).len(), 2);
    assert_failed(remuda(&["recover", "new-fleet", "--data-dir", &dir]), "--yes");
    assert_failed(remuda(&["recover", "new-fleet", "--data-dir", &dir, "--yes"]), "stop it first");
}

//! `remuda user`, `member`, `provider`, `login`, `whoami` and `logout`, as the guide uses them.

use super::Fleet;
use crate::common::remuda_told;

const PASSWORD: &str = "a password for tests\n";

#[test]
fn a_user_logs_in_works_and_logs_out_and_no_key_is_overwritten() {
    let fleet = Fleet::new();
    assert_eq!(fleet.told(&["user", "create", "ann", "--group", "dev", "--password-stdin"], PASSWORD).code, 0);
    assert_eq!(fleet.remuda(&["user", "create", "bob"]).code, 2, "there is no terminal");
    assert_eq!(fleet.done(&["member", "add", "--group", "dev", "--role", "read-only"]).out, "group dev: read-only\n");
    fleet.done(&["provider", "set", "local", "--session-ttl", "8h"]);
    assert_eq!(fleet.list(&["provider", "ls"])[0]["settings"]["session_ttl_s"], 8 * 3600);

    let ready = &fleet.server.as_ref().unwrap().ready;
    let (api, home) = (ready.listen.to_string(), fleet.folder.path().display().to_string());
    let (ca, key) = (ready.ca_path.display().to_string(), ready.key_path.display().to_string());
    let run = |words: &[&str], input: &str| remuda_told(words, &[("HOME", &home)], input);
    assert_eq!(run(&["context", "add", "admin", "--use", "--api", &api, "--ca", &ca, "--key-file", &key], "").code, 0);
    let login = ["login", "ann", "--password-stdin"];
    assert!(run(&login, "wrong\n").err.contains("cannot log in: the user name or password is wrong"));
    assert!(run(&[&login[..], &["--context", "admin"]].concat(), PASSWORD).err.contains("has an API key"));
    let logged_in = run(&login, PASSWORD);
    assert!(logged_in.out.starts_with("Logged in as ann until "), "{logged_in:?}");
    let me = run(&["whoami"], "").out;
    assert!(me.starts_with("user ann\nGroups:  dev\n") && me.contains("read-only"), "{me}");
    assert_eq!(run(&["stacks"], "").code, 0);
    assert!(run(&["user", "ls"], "").err.contains("permission denied"));
    assert!(run(&["whoami", "--context", "admin"], "").out.starts_with("key admin (server administrator)"));

    let current = fleet.folder.file("current.txt", PASSWORD);
    let changed = run(&["user", "passwd", "--current-password-file", &current, "--password-stdin"], "the new password");
    assert_eq!(changed.code, 0, "{changed:?}");
    assert_eq!(run(&["logout"], "").out, "Logged out.\n");
    assert!(run(&["stacks"], "").err.contains("you are not logged in") && fleet.list(&["user", "sessions"]).is_empty());
    let fresh = ["--context", "laptop", "--api", &api, "--ca", &ca];
    assert!(run(&[&login[..], &fresh].concat(), "the new password").out.contains("context is `laptop`"));
    fleet.done(&["user", "revoke", "ann"]);
    assert!(run(&["stacks"], "").err.contains("log in again"));
    assert_eq!(run(&["logout"], "").code, 0);
    fleet.done(&["user", "update", "ann", "--disabled", "true", "--groups", ""]);
    assert!(fleet.done(&["user", "ls"]).out.contains("disabled"));
    fleet.done(&["member", "rm", "--group", "dev"]);
    fleet.done(&["user", "rm", "ann"]);
    assert!(fleet.list(&["member", "ls"]).is_empty() && fleet.list(&["user", "ls"]).is_empty());
}

//! Blocks and block lists on the command line.

use super::Fleet;

#[test]
fn blocks_are_added_listed_and_removed() {
    let fleet = Fleet::new();
    let added = fleet.list(&["block", "add", "203.0.113.9/24", "2001:db8::7", "--for", "1h", "--reason", "a\u{202e}b"]);
    assert!(added[0]["network"] == "203.0.113.0/24" && added[1]["expires"].is_string(), "{added:?}");
    let table = fleet.done(&["block", "ls", "-o", "wide"]).out;
    assert!(table.contains(r"a\u202eb") && table.lines().count() == 3, "{table}");

    for invalid in [&["nonsense"][..], &["0.0.0.0/0"], &["--for", "0s"], &["--for", "1500ms"]] {
        assert_eq!(fleet.remuda(&[&["block", "add", "192.0.2.1"], invalid].concat()).code, 2, "{invalid:?}");
    }
    assert_eq!(fleet.remuda(&["block", "add", "192.0.2.1", "--reason", &"x".repeat(201)]).code, 1);
    let missing = fleet.remuda(&["block", "rm", "203.0.113.9"]);
    assert!(missing.code == 1 && missing.err.contains("remuda block ls"), "{}", missing.err);

    assert_eq!(fleet.list(&["block", "rm", "--force", "203.0.113.9", "2001:db8::7"]), ["2001:db8::7/128"]);
    assert_eq!(fleet.done(&["block", "ls", "-q"]).out, "203.0.113.0/24\n");
    assert!(fleet.list(&["top", "--clients", "--once"]).is_empty());
}

#[test]
fn a_blocker_key_manages_blocks_and_nothing_else() {
    let fleet = Fleet::new();
    let key = fleet.folder.file("blocker.key", fleet.done(&["key", "create", "bans", "--role", "blocker"]).out);
    let code = |words: &[&str]| fleet.remuda(&[words, &["--key-file", &key]].concat()).code;
    for allowed in [&["block", "add", "192.0.2.1"][..], &["block", "ls"], &["block", "rm", "192.0.2.1"]] {
        assert_eq!(code(allowed), 0, "{allowed:?}");
    }
    for denied in [&["ps"][..], &["top", "--clients", "--once"], &["key", "create", "more"]] {
        assert_eq!(code(denied), 1, "{denied:?}");
    }
}

#[test]
fn a_list_is_replaced_only_by_a_valid_file_with_entries() {
    let fleet = Fleet::new();
    let import = |text: &str| fleet.told(&["block", "import", "-", "--list", "drop"], text);
    let size = || fleet.list(&["block", "ls"])[0]["networks"].clone();
    assert_eq!(import("# a\r\n192.0.2.0/24 ; b\r\n\r\n2001:db8::/32\r\n").out, "list drop: 2 networks blocked\n");
    for (text, expected) in [("192.0.2.1\n\n<html>\n", "line 3"), ("", "no networks"), ("# a\n", "no networks")] {
        let said = import(text);
        assert!(said.code == 1 && said.err.contains(expected), "{}", said.err);
        assert_eq!(size(), 2);
    }
    let latin1 = fleet.folder.path().join("latin1.txt");
    std::fs::write(&latin1, b"# Z\xfcrich\n192.0.2.1\n").unwrap();
    fleet.done(&["block", "import", &latin1.display().to_string(), "--list", "drop"]);
    assert_eq!(size(), 1);
    assert_eq!(fleet.done(&["block", "ls", "-q"]).out, "");

    fleet.done(&["block", "rm", "--list", "drop"]);
    assert!(fleet.list(&["block", "ls"]).is_empty());
    assert_eq!(fleet.remuda(&["block", "rm", "--list", "drop"]).code, 1);
}

//! Contexts, against real servers on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;

use remuda_orchestrator::{Server, ServerOptions, start};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::common::{Folder, Said, remuda_with};

/// A user with an empty configuration directory, and two fleets.
struct User {
    a: Fleet,
    b: Fleet,
    _runtime: Runtime,
    home: Folder,
}

struct Fleet {
    api: String,
    ca: String,
    key: String,
    _server: Server,
}

impl Fleet {
    fn flags(&self) -> [&str; 6] {
        ["--api", &self.api, "--ca", &self.ca, "--key-file", &self.key]
    }

    fn variables(&self) -> [(&str, &str); 3] {
        [("REMUDA_API", &self.api), ("REMUDA_CA", &self.ca), ("REMUDA_KEY_FILE", &self.key)]
    }
}

impl User {
    /// Adds the contexts `a` and `b`, and selects `a`.
    fn new() -> Self {
        let (runtime, home) = (Runtime::new().unwrap(), Folder::new());
        let [a, b] = ["a", "b"].map(|name| {
            let options = ServerOptions {
                listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
                ..ServerOptions::new(home.path().join(name), Ipv4Addr::LOCALHOST)
            };
            let server = runtime.block_on(start(options)).unwrap();
            let (ca, key) = (server.ready.ca_path.display().to_string(), server.ready.key_path.display().to_string());
            Fleet { api: format!("https://{}", server.ready.listen), ca, key, _server: server }
        });
        let user = Self { a, b, _runtime: runtime, home };
        user.ok(&[&["context", "add", "a", "--use"][..], &user.a.flags()].concat());
        user.ok(&[&["context", "add", "b"][..], &user.b.flags()].concat());
        user
    }

    fn run(&self, words: &[&str], variables: &[(&str, &str)]) -> Said {
        let home = self.home.path().display().to_string();
        remuda_with(words, &[&[("XDG_CONFIG_HOME", home.as_str())], variables].concat())
    }

    fn ok(&self, words: &[&str]) -> String {
        let output = self.run(words, &[]);
        assert_eq!(output.code, 0, "{words:?}: {}", output.err);
        output.out
    }

    #[track_caller]
    fn assert_fails(&self, words: &[&str], fragment: &str) {
        let output = self.run(words, &[]);
        assert!(output.code != 0 && output.err.contains(fragment), "{words:?}: {output:?}");
    }

    /// The URL of the server that answers: a join line contains the server's own address.
    fn server(&self, flags: &[&str], variables: &[(&str, &str)]) -> String {
        let output = self.run(&[&["token", "create"], flags].concat(), variables);
        assert_eq!(output.code, 0, "{flags:?}: {}", output.err);
        format!("https://{}", output.out.split(' ').find(|word| word.starts_with("127.")).unwrap())
    }

    fn contexts(&self) -> Vec<Value> {
        serde_json::from_str(&self.ok(&["context", "ls", "-o", "json"])).unwrap()
    }
}

#[test]
fn the_flag_wins_over_the_variable_and_the_variable_over_the_current_context() {
    let user = User::new();
    std::fs::remove_file(&user.a.key).unwrap();
    assert_eq!(user.server(&[], &[]), user.a.api);
    assert_eq!(user.server(&[], &[("REMUDA_CONTEXT", "b")]), user.b.api);
    assert_eq!(user.server(&["--context", "a"], &[("REMUDA_CONTEXT", "b")]), user.a.api);
    user.ok(&["context", "use", "b"]);
    assert_eq!(user.server(&[], &[]), user.b.api);
}

#[test]
fn connection_flags_and_variables_win_over_a_context() {
    let user = User::new();
    assert_eq!(user.server(&user.b.flags(), &[]), user.b.api);
    assert_eq!(user.server(&[], &user.b.variables()), user.b.api);
    assert_eq!(user.server(&["--context", "a"], &user.b.variables()), user.b.api);
    let overridden = user.run(&["hosts", "--context", "a"], &user.b.variables());
    assert!(overridden.err.contains("the context `a` is not used"), "{}", overridden.err);
    user.assert_fails(&["hosts", "--key-file", &user.b.key], &user.b.key);
}

#[test]
fn the_key_of_a_context_is_not_sent_to_another_address() {
    let user = User::new();
    // The same server under another name would accept the key, so a failure shows that it was not sent.
    let other = user.a.api.replace("127.0.0.1", "localhost");
    let words = ["hosts", "--api", &other, "--ca", &user.a.ca];
    user.assert_fails(&words, "API key");
    user.assert_fails(&[&words[..], &["--context", "a"]].concat(), "the context `a` is for");
    assert_eq!(user.server(&["--api", &other, "--ca", &user.a.ca, "--key-file", &user.a.key], &[]), user.a.api);
    assert_eq!(user.server(&["--api", user.a.api.trim_start_matches("https://")], &[]), user.a.api);
}

#[test]
fn a_context_stores_its_environment() {
    let user = User::new();
    user.ok(&["env", "create", "staging"]);
    user.ok(&[&["context", "add", "staging", "--environment", "staging"][..], &user.a.flags()].concat());
    user.ok(&["secret", "create", "marker", &user.home.file("marker", "x"), "--context", "staging"]);
    assert!(user.ok(&["secret", "ls", "--environment", "staging"]).contains("marker"));
    assert!(!user.ok(&["secret", "ls", "--context", "staging", "--environment", "default"]).contains("marker"));
}

#[test]
fn contexts_are_private_and_are_listed_without_their_keys() {
    let user = User::new();
    for (path, mode) in [("remuda", 0o700), ("remuda/contexts/a.json", 0o600), ("remuda/current-context", 0o600)] {
        assert_eq!(user.home.path().join(path).metadata().unwrap().permissions().mode() & 0o777, mode, "{path}");
    }
    assert_eq!(user.contexts()[1], json!({"name": "a", "current": true, "api": user.a.api, "environment": null}));
    user.ok(&["context", "rm", "a"]);
    let left: Vec<Value> = user.contexts().iter().map(|row| json!([row["name"], row["current"]])).collect();
    assert_eq!(left, [json!(["default", true]), json!(["b", false])]);
}

#[test]
fn bad_input_changes_no_context() {
    let user = User::new();
    let before = user.contexts();
    for (name, fragment) in [("a", "already exists"), ("../x", "context name"), ("default", "built in")] {
        user.assert_fails(&[&["context", "add", name][..], &user.b.flags()].concat(), fragment);
    }
    let (api, key) = (&user.b.api, &user.b.key);
    user.assert_fails(&["context", "add", "c", "--api", api, "--ca", key, "--key-file", key], "certificate");
    for words in [&["context", "use", "c"][..], &["context", "rm", "b", "c"], &["hosts", "--context", "c"]] {
        user.assert_fails(words, "no context named `c`");
    }
    assert_eq!(user.contexts(), before);
    user.ok(&[&["context", "add", "a", "--force"][..], &user.b.flags()].concat());
    assert_eq!(user.server(&[], &[]), user.b.api);
}

#[test]
fn a_damaged_context_is_reported_and_can_be_removed() {
    let user = User::new();
    user.home.file("remuda/contexts/a.json", "{");
    user.assert_fails(&["hosts"], "is damaged");
    assert_eq!(user.server(&user.b.flags(), &[]), user.b.api);
    assert_eq!(user.contexts()[1]["api"], Value::Null);
    user.ok(&["context", "rm", "a"]);
    assert_eq!(user.contexts().len(), 2);
}

#[test]
fn the_selected_context_of_each_release_is_still_selected() {
    for files in remuda_compat::Files::of_each_release() {
        let config = files.path("config").display().to_string();
        let listed = remuda_with(&["context", "ls", "-o", "json"], &[("XDG_CONFIG_HOME", &config)]);
        let listed: Vec<Value> = serde_json::from_str(&listed.out).unwrap();
        let found = listed.iter().find(|context| context["name"] == "staging").unwrap();
        assert_eq!([&found["api"], &found["environment"]], ["https://192.0.2.1:8443", "staging"]);
        assert_eq!(found["current"], true);
    }
}

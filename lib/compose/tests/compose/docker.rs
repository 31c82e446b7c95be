//! Files that Docker accepts load with Docker's values.
//!
//! The expected values come from `docker compose config` 5.5.1 and `docker stack config` 28.2.2.

use std::collections::BTreeMap;

use remuda_api::health::HealthCommand;
use remuda_api::spec::{Protocol, RestartPolicy, ServiceSpec};
use remuda_compose::{Dialect, SourceFile, Sources, load_as, name_in, print};
use serde_json::json;

use crate::common::{STACK, both, notices, problems, spec, web, web_file};

/// Loads service `web`. Every file that it refers to contains `env_file`.
fn web_as(dialect: Dialect, keys: &str, env_file: &str) -> ServiceSpec {
    let files = [SourceFile { path: "compose.yml".into(), text: web_file(keys) }];
    let env = BTreeMap::from([("SET".to_owned(), "v".to_owned())]);
    let read = |_: &str| Some(Ok(env_file.to_owned()));
    let loaded = load_as(&Sources { read: &read, ..Sources::new(&files, &env, STACK) }, dialect);
    loaded.unwrap_or_else(|problems| panic!("{keys} {env_file}: {problems:#?}")).spec.services["web"].clone()
}

fn assert_warns(keys: &str, part: &str) {
    let found = notices(&web_file(keys));
    assert!(found.len() == 1 && found[0].contains(part), "{keys}: {found:?}");
}

#[test]
fn a_file_mode_is_a_yaml_integer_or_an_octal_string() {
    for (mode, bits, warnings) in [
        ("256", 0o400, 1),
        ("288", 0o440, 0),
        ("440", 0o670, 1),
        ("0440", 0o440, 0),
        ("0o440", 0o440, 0),
        ("0x100", 0o400, 0),
        ("0b100000000", 0o400, 0),
        ("'440'", 0o440, 0),
        ("${MODE:-440}", 0o440, 0),
    ] {
        let file = web_file(&format!("secrets:\n- source: k\n  mode: {mode}")) + "secrets: {k: {external: true}}";
        assert_eq!((spec(&file).services["web"].secrets[0].mode, notices(&file).len()), (bits, warnings), "{mode}");
    }
    let tmpfs = |mode: &str| format!("volumes: [{{type: tmpfs, target: /a, tmpfs: {{mode: {mode}}}}}]");
    assert_eq!(["01777", "1777"].map(|mode| web(&tmpfs(mode)).engine.mounts[0].tmpfs_mode), [0o1777, 1777]);
    assert_warns(&tmpfs("1777"), "sets mode 03361: write `01777`");
}

#[test]
fn integers_and_booleans_have_their_yaml_spellings() {
    assert_eq!(web("scale: 010\ntty: y"), web("scale: 8\ntty: true"));
}

#[test]
fn a_command_string_is_split_as_each_docker_tool_splits_it() {
    for (line, compose, swarm) in [
        (r#"sh -c "echo \$$HOME \` \q \\""#, vec!["sh", "-c", r"echo $HOME ` q \"], None),
        (r#"a "x\n" z\t"#, vec!["a", "x\n", "z\t"], Some(vec!["a", "xn", "zt"])),
        (r"a 'x\n\'", vec!["a", r"x\n\"], None),
        ("a #b c", vec!["a", "#b", "c"], Some(vec!["a"])),
        ("a `b c` $$(d e)", vec!["a", "`b c`", "$(d e)"], Some(vec!["a", "`b", "c`", "$(d", "e)"])),
        ("a\u{A0}b", vec!["a\u{A0}b"], None),
    ] {
        let words = |dialect| web_as(dialect, &format!("command: |-\n  {line}"), "").command.expect("a command");
        assert_eq!(words(Dialect::Compose), compose, "{line}");
        assert_eq!(words(Dialect::Swarm), swarm.unwrap_or(compose), "{line}");
    }
}

#[test]
fn a_command_that_a_shell_would_read_differently_gets_a_warning() {
    assert_warns(r#"command: grep "a\.b""#, "removes every backslash");
    assert_warns("command: a && b", "no shell runs this command");
    assert_eq!(web("command: a && b").command.expect("a command"), ["a", "&&", "b"]);
    assert_eq!(notices(&web_file(r#"command: sh -c "a && echo \$$B""#)), [""; 0]);
}

#[test]
fn env_files_are_read_as_each_docker_tool_reads_them() {
    for (text, compose, swarm) in [
        (r#"A="OFFICE\guest""#, r"OFFICE\guest", r#""OFFICE\guest""#),
        (r#"A="\a\v\0101\x41\'\$x\\n""#, "\x07\x0BA\\x41\\'$x\\n", r#""\a\v\0101\x41\'\$x\\n""#),
        (r"A='a\'b\n\\'", r"a'b\n\\", r"'a\'b\n\\'"),
        ("A=red #5", "red", "red #5"),
        ("A=#fff", "#fff", "#fff"),
        ("  A= x  \r\n", "x", " x  "),
        ("A=$1$(x)$SET$", "$1$(x)v$", "$1$(x)$SET$"),
        ("é=1\nB\nA=${B-d}", "d", "${B-d}"),
    ] {
        let values = [Dialect::Compose, Dialect::Swarm].map(|dialect| web_as(dialect, "env_file: e", text));
        assert_eq!(values.map(|web| web.environment["A"].clone()), [compose, swarm], "{text}");
    }
}

#[test]
fn a_dollar_without_a_name_is_literal_and_defaults_may_contain_braces() {
    for (text, value) in [
        ("^ok$", "^ok$"),
        ("$(x) $1 $ $é", "$(x) $1 $ $é"),
        ("${NO:-$}x", "$x"),
        ("${TAG:-{a}}b", "1.27b"),
        ("${NO:-a{b}c}d ${TAG}", "a{b}cd 1.27"),
        ("${NO:-{a}", "{a"),
        ("${NO:-a}}", "a}"),
    ] {
        assert_eq!(web(&format!("environment: {{A: '{text}'}}")).environment["A"], value, "{text}");
    }
}

#[test]
fn an_empty_value_or_a_zero_limit_is_the_same_as_no_key() {
    let keys = "platform user hostname domainname restart network_mode working_dir stop_signal runtime pid ipc uts \
                userns_mode cgroup_parent cpuset dns container_name";
    let empty = keys.split(' ').map(|key| format!("{key}: ${{EMPTY}}"));
    let others = [
        "logging: {driver: ''}",
        "dns: ['']",
        "shm_size: 0",
        "deploy: {resources: {limits: {cpus: '0', memory: '0', pids: 0}}}",
    ];
    for keys in empty.chain(others.map(String::from)) {
        assert_eq!((web(&keys), notices(&web_file(&keys))), (web(""), vec![]), "{keys}");
    }
    let file = web_file("") + "name: ''\nvolumes: {v: {name: '', driver: ''}}\nnetworks: {n: {name: ''}}";
    assert_eq!((spec(&file), notices(&file)), (spec(&(web_file("") + "volumes: {v: }\nnetworks: {n: }")), vec![]));
    let rancher =
        "web: {image: x, log_driver: '', volume_driver: '', labels: {'io.rancher.scheduler.affinity:host_label': ''}}";
    let loaded = &both(rancher, "web: {hostname: ''}").services["web"];
    assert_eq!((loaded.constraints.len(), &loaded.hostname, loaded.engine.log_driver.as_str()), (0, &None, ""));
}

#[test]
fn the_last_of_repeated_list_entries_is_used() {
    assert_eq!(web("environment: [A=1, B=1, A=2, B]").environment, [("A".to_owned(), "2".to_owned())].into());
    assert_eq!(web("labels: [a=1, a=2]").labels["a"], "2");
    assert_warns("environment: [A=1, A=2]", "`A` is set more than once");
    assert_eq!(web("volumes: ['/a:/x', '/b:/x']"), web("volumes: ['/b:/x']"));
    assert_warns("volumes: ['/a:/x', '/b:/x']", "volumes[0]: this mount is ignored");
}

#[test]
fn ports_may_repeat_and_have_empty_parts() {
    for ports in [
        "'0.0.0.0:8080:80', '[::]:8080:80'",
        "'8080:80', '8080:80/tcp'",
        "'${BIND:-}:8080:80'",
        "'8080:80/'",
        "{target: 80, published: 8080, protocol: TCP}",
    ] {
        let found = web(&format!("ports: [{ports}]")).ports;
        let found: Vec<_> = found.iter().map(|port| (port.published, port.target, port.protocol)).collect();
        assert_eq!(found, [(Some(8080), 80, Protocol::Tcp)], "{ports}");
    }
    let found = problems(&web_file("ports: ['8080:80', '8080:81']"));
    assert!(found.len() == 1 && found[0].contains("already published"), "{found:?}");
}

#[test]
fn expose_is_printed_as_expose() {
    let printed = print(&spec(&web_file("ports: ['8080:80']\nexpose: [81, 53/udp]")));
    assert_eq!(printed["services"]["web"]["expose"], json!(["81/tcp", "53/udp"]));
    assert_eq!(notices(&printed.to_string()), [""; 0]);
}

#[test]
fn a_healthcheck_accepts_zeros_and_extra_items() {
    let check = |keys: &str| web(&format!("healthcheck: {{{keys}}}")).healthcheck;
    let argv = ["/bin/sh", "-c", "a", "b"].map(String::from).to_vec();
    assert_eq!(check("test: [CMD-SHELL, a, b], retries: 0, interval: 0s, timeout: 0s"), Some(HealthCommand::new(argv)));
    assert_eq!(web("healthcheck: {test: [NONE, a], interval: 5s}"), web("healthcheck: {disable: true}"));
    assert_eq!(check("test: a, retries: 120").map(|check| check.retries), Some(120));
    assert_eq!(web("healthcheck: {test: []}"), web(""));
}

#[test]
fn a_request_line_may_be_only_a_path() {
    for line in ["/ready", "'\"/ready\"'", "/ready HTTP/1.0"] {
        let check = web(&format!("x-remuda: {{health_check: {{port: 80, request_line: {line}}}}}")).health_check;
        assert_eq!(check.and_then(|check| check.request_line).as_deref(), Some("GET /ready HTTP/1.0"), "{line}");
    }
}

#[test]
fn tabs_may_separate_and_brackets_and_quotes_may_be_under_indented() {
    for (keys, same) in [
        ("user:\tb", "user: b"),
        ("user:\t\t\"b\"\t# c", "user: b"),
        ("command: [\n  \"serve\"\n]", "command: [serve]"),
        ("command: [\n\"a\",\nb\n]", "command: [a, b]"),
        ("labels: {\na: b\n}", "labels: {a: b}"),
        ("labels:\n  a: \"é\n  b\nc\"\n  d: 'e\n\nf'\ntty: true", "labels: {a: é b c, d: \"e\\nf\"}\ntty: true"),
    ] {
        assert_eq!(web(keys), web(same), "{keys}");
    }
}

#[test]
fn positions_after_an_under_indented_quote_refer_to_the_file() {
    let text = web_file("user: \"a\nb\"\nscale: many") + "name: shop\n";
    let problem = crate::common::try_load(&text).expect_err("scale is invalid").remove(0);
    let marked = &text[problem.at.offset_bytes..][..problem.at.len_bytes];
    assert_eq!((problem.at.line, problem.at.column, marked), (6, 12, "many"));
    assert_eq!(name_in(&[SourceFile { path: "a".into(), text }], &BTreeMap::new()).as_deref(), Some("shop"));
    let found = problems(&web_file("user: \"a\nscale: 1"));
    assert!(found.len() == 1 && found[0].starts_with("4:11: not valid YAML"), "{found:?}");
}

#[test]
fn utf16_with_a_byte_order_mark_is_decoded() {
    let text = "services: {web: {image: x, user: é😀}}";
    for encode in [u16::to_le_bytes, u16::to_be_bytes] {
        let mut bytes: Vec<u8> = format!("\u{FEFF}{text}").encode_utf16().flat_map(encode).collect();
        assert_eq!(SourceFile::from_bytes("a", bytes.clone()).expect("UTF-16").text, text);
        bytes.pop();
        assert!(SourceFile::from_bytes("a", bytes).is_err());
    }
}

#[test]
fn spreading_over_something_other_than_a_label_is_ignored_with_a_warning() {
    for descriptor in ["node.id", "node.hostname", "zone"] {
        let keys = format!("deploy: {{placement: {{preferences: [{{spread: {descriptor}}}]}}}}");
        assert_eq!(web(&keys), web(""));
        assert_warns(&keys, &format!("`spread: {descriptor}` is ignored"));
    }
}

#[test]
fn a_service_with_only_build_uses_the_local_image_that_compose_builds() {
    let file = "services: {App: {build: ., command: serve}}";
    let app = &spec(file).services["App"];
    assert_eq!((app.image.as_deref(), app.engine.pull.as_str(), app.runtime), (Some("shop-app"), "never", None));
}

#[test]
fn a_service_that_others_wait_for_to_complete_is_not_restarted_by_default() {
    let restart = |condition: &str, keys: &str| {
        let file = web_file(&format!("depends_on: {{init: {{condition: {condition}}}}}"));
        spec(&format!("{file}  init: {{image: x, {keys}}}")).services["init"].restart
    };
    let completed = "service_completed_successfully";
    assert_eq!(restart(completed, ""), RestartPolicy::Never);
    assert_eq!(restart(completed, "restart: always"), RestartPolicy::Always);
    assert_eq!(restart(completed, "deploy: {restart_policy: {delay: 1s}}"), RestartPolicy::Always);
    assert_eq!(restart(completed, "deploy: {mode: replicated-job}"), RestartPolicy::OnFailure);
    assert_eq!(restart("service_started", ""), RestartPolicy::Always);
}

#[test]
fn stack_and_service_names_may_be_longer_than_one_label_together() {
    let file = |len: usize| format!("services: {{{}: {{image: x}}}}", "a".repeat(len));
    assert_eq!(problems(&file(63)), [""; 0]);
    let found = problems(&file(64));
    assert!(found.len() == 1 && found[0].contains("is 64 bytes long"), "{found:?}");
}

//! Generates projects that use the many spellings of each key.

use std::collections::BTreeMap;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use remuda_compose::Dialect;
use serde_json::json;

pub const SERVICES: usize = 40;

/// Parts of a value that is interpolated, separated by `|`.
const TEXT: &str = r#"a|é| |#|=|:|'|"|\|{b}|$$|$$SET|$SET/|${SET}|${NONE:-d e}|${EMPTY:-d}|${EMPTY-d}|${SET:?no}"#;
/// Parts that only `docker compose` knows.
const COMPOSE_TEXT: &str = "$ |$1|${SET:+x}|${NONE+x}|${NONE:-${SET}}";
/// Parts of a command string.
const WORDS: &str = r#"a| |  |-x=1|é|'b c'|"d e"|''|"f\"g"|'h\i'|j\ k|"\$$l"|\n|"m\tn"|$$o|${NUMBER}|p#q| #r|"s 't'""#;
/// Values in an env file.
const LINES: &str = r#"a|a b|a #b|#a|'a $SET'|"a $SET"|"a\nb"|"a\qb"|a\nb|${SET}|${NONE:-d}| a |a=b||"a" # b"#;
/// `@` is a host port that no other entry has, and `%` is the next one.
const PORTS: &str = "80|'81/udp'|'82-83'|'@:84'|'@:85/udp'|'@-%:86-87'|'0.0.0.0:@:88'|'127.0.0.1:@:89'|'127.0.0.1::90'|\
                     '${EMPTY}:@:91'|'0:92'|{target: 93}|{target: 94, published: @, mode: host}|\
                     {target: 95, published: @, protocol: udp}";
const MOUNTS: &str = "/a|'data:/b'|'data:/c:ro'|'./d:/d'|'./e/../f:/f/:ro'|'/g:/g:rw'|'/h:/h:ro,rslave'|'../i:/i'|\
                      'data:/j:nocopy'|{type: bind, source: ./k, target: /k, read_only: true}|\
                      {type: volume, source: data, target: /l}|{type: tmpfs, target: /m}";
const DURATIONS: &str = "1s|90s|1m30s|1.5s|1500ms|0.5h|2m0s|1m1s1ms|300000us";
const SIZES: &str = "64m|64M|64mb|1g|1.5G|65536k|1GiB|'67108864'|67108864b";

struct Generator {
    runner: TestRunner,
    is_compose: bool,
    last_port: u16,
}

/// A Compose file, and the env files that it refers to by name.
pub fn project(seed: u8, dialect: Dialect) -> (String, BTreeMap<String, String>) {
    let runner = TestRunner::new_with_rng(Config::default(), TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]));
    let mut generator = Generator { runner, is_compose: dialect == Dialect::Compose, last_port: 10_000 };
    let mut text = "version: '3.9'\nx-base: &base {image: localhost/base, user: base}\nservices:\n".to_owned();
    let mut named = BTreeMap::new();
    for index in 0..SERVICES {
        let lines = ["A", "F", "G"].map(|name| format!("{name}={}\n", generator.one(LINES)));
        named.insert(format!("{index}.env"), lines.concat());
        // `docker stack` fails to convert interpolated numbers in a service whose name has a dot.
        let suffixes = if generator.is_compose { "|.test|_a" } else { "|-test|_a" };
        text += &format!("  s{index}{}:\n    <<: *base\n", generator.one(suffixes));
        for (key, value) in generator.service(index) {
            if generator.below(4) > 0 {
                text += &format!("    {key}: {value}\n");
            }
        }
    }
    (text + "volumes: {data: }\nnetworks: {a.net: }\nsecrets: {key: {external: true}}\n", named)
}

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        (0..end).new_tree(&mut self.runner).expect("a number").current()
    }

    fn one(&mut self, choices: &str) -> String {
        let choices: Vec<&str> = choices.split('|').collect();
        choices[self.below(choices.len())].to_owned()
    }

    /// A list of about a third of the choices.
    fn some(&mut self, choices: &str) -> String {
        let mut items = Vec::new();
        for choice in choices.split('|') {
            if self.below(3) == 0 {
                self.last_port += 2;
                let [port, next] = [0, 1].map(|offset| (self.last_port + offset).to_string());
                items.push(choice.replace('@', &port).replace('%', &next));
            }
        }
        format!("[{}]", items.join(", "))
    }

    fn joined(&mut self, parts: &str) -> String {
        (0..=self.below(5)).map(|_| self.one(parts)).collect()
    }

    fn text(&mut self) -> String {
        // A text has at most one variable with a default. Docker's result for several depends on the braces between them.
        let parts = if self.is_compose { format!("{TEXT}|{COMPOSE_TEXT}") } else { TEXT.to_owned() };
        let plain: Vec<&str> = parts.split('|').filter(|part| !part.contains('}')).collect();
        format!("{}{}{}", self.joined(&plain.join("|")), self.one(&parts), self.joined(&plain.join("|")))
    }

    fn pairs(&mut self) -> String {
        let (a, b) = (self.text(), self.text());
        match self.below(2) {
            0 => json!([format!("A={a}"), format!("b.c={b}"), "D=", "SET", "NONE"]).to_string(),
            _ => format!("{{A: {}, b.c: {}, D: {}, SET: , NONE: }}", json!(a), json!(b), self.one("12|-3|1.5|yes|''")),
        }
    }

    fn command(&mut self) -> String {
        match self.below(3) {
            0 => json!(["x", self.text()]).to_string(),
            _ => json!(format!("x {}", self.joined(WORDS))).to_string(),
        }
    }

    fn service(&mut self, index: usize) -> Vec<(&'static str, String)> {
        let test = self.one("a b|[CMD, a, b]|[CMD-SHELL, 'a $$b']");
        let healthcheck =
            format!("{{test: {test}, interval: {}, retries: {}}}", self.one(DURATIONS), self.one("1|120"));
        let deploy = format!(
            "{{replicas: {}, labels: {}, resources: {{limits: {{cpus: '{}', memory: {}}}}}, placement: {{constraints: {}}}}}",
            self.one("0|2|010|0x10|'${NUMBER}'"),
            self.pairs(),
            self.one("0.5|2|0.250|1.0"),
            self.one(SIZES),
            self.some("node.role == manager|node.hostname!=a|node.labels.a.b ==c"),
        );
        vec![
            ("image", self.one("localhost/a|'localhost/a:${NUMBER}'|localhost:5000/a/b:1.0")),
            ("user", self.one("app|'1000:1000'|'${NONE:-0}'|'${EMPTY}'")),
            ("hostname", self.one("a|a.b|'{{.Node.Hostname}}'")),
            ("command", self.command()),
            ("entrypoint", self.command()),
            ("environment", self.pairs()),
            ("env_file", format!("{index}.env")),
            ("labels", self.pairs()),
            ("ports", self.some(PORTS)),
            ("volumes", self.some(MOUNTS)),
            ("networks", self.one("[a.net]|{a.net: {aliases: [a, b.c]}}|{a.net: }")),
            ("secrets", format!("[{{source: key, mode: {}}}]", self.one("0400|256|0o440|288|0x100"))),
            ("healthcheck", healthcheck),
            ("stop_grace_period", self.one(DURATIONS)),
            ("read_only", self.one("true|false|True|'${NONE:-true}'")),
            ("deploy", deploy),
        ]
    }
}

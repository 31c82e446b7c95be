//! Removes secrets from API responses and log messages.
//!
//! The API never returns stored secrets, keys or passwords. But users also put them into specs, and containers print
//! them. So a spec keeps only the text of the fields in [`PUBLIC_FIELDS`], and messages lose the output of containers and
//! every value that was removed from a spec. If a spec cannot be read, any word of a message could be one of its values,
//! so messages keep only the words of a fixed vocabulary.

use std::collections::BTreeSet;

use remuda_api::credentials::has_credentials;
use serde_json::Value;

use super::vocabulary;

pub(super) const REDACTED: &str = "[redacted]";

/// Fields of services and volumes that hold names and options. A field that is added later is redacted.
const PUBLIC_FIELDS: &str = "name mode image image_digest image_platforms user working_dir hostname ports networks \
    network_mode depends_on endpoint_mode constraints placement runtime stop_signal restart traffic dns links sidekicks \
    balancer external update rollback on_partition secrets configs policy identity docker_socket driver \
    health_check.strategy http.hosts http.protocol engine.mounts.kind engine.mounts.source engine.mounts.target \
    engine.cap_add engine.cap_drop engine.devices engine.ulimits engine.sysctls engine.pull engine.log_driver";
const SECRET_WORDS: [&str; 8] = ["pass", "pwd", "secret", "token", "key", "auth", "credential", "private"];
/// How API keys, session tokens, webhook secrets and join tokens start.
const TOKEN_PREFIXES: [&str; 4] = ["remuda_key_", "remuda_session_", "remuda_hook_", "remuda1."];
/// Fields of other responses that hold free text.
const MESSAGE_FIELDS: [&str; 9] =
    ["message", "reason", "error", "errors", "detail", "problems", "warnings", "waiting_for", "cure"];
/// In a message, a colon after one of these is followed by what the container printed.
const BEFORE_OUTPUT: [&str; 5] =
    ["exited with code", "killed by SIG", "out of memory", "stop grace period", "no response within"];
/// A shorter value would match ordinary words and numbers.
const VALUE_MIN_BYTES: usize = 6;

pub(super) fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

#[derive(Default)]
pub(super) struct Redactor {
    /// The removed values, and their parts.
    removed: BTreeSet<String>,
    /// Not every spec was read, so `removed` is incomplete.
    pub lacks_specs: bool,
}

impl Redactor {
    /// Call it for every stack before any other response is redacted.
    pub fn stack_spec(&mut self, spec: &mut Value) {
        for section in ["services", "volumes"] {
            let items = spec.get_mut(section).and_then(Value::as_object_mut);
            items.into_iter().flat_map(|items| items.values_mut()).for_each(|item| self.field("", item));
        }
    }

    /// The definitions that were imported from Traefik can hold what labels can.
    pub fn ingress(&mut self, status: &mut Value) {
        if let Some(definitions) = status.pointer_mut("/settings/definitions") {
            self.field("definitions", definitions);
        }
    }

    fn field(&mut self, path: &str, value: &mut Value) {
        match value {
            _ if PUBLIC_FIELDS.split_whitespace().any(|public| public == path) => {}
            Value::Array(items) => items.iter_mut().for_each(|item| self.field(path, item)),
            Value::Object(map) => {
                let dot = if path.is_empty() { "" } else { "." };
                map.iter_mut().for_each(|(key, value)| self.field(&format!("{path}{dot}{key}"), value));
            }
            Value::String(text) if !text.is_empty() => {
                let text = std::mem::replace(text, REDACTED.to_owned());
                let parts = text.split(|c: char| c.is_whitespace() || "=:,;@&?/'\"`()".contains(c));
                self.removed.extend(parts.chain([text.as_str()]).filter(|part| is_distinctive(part)).map(String::from));
            }
            Value::Number(_) if path.starts_with("metadata.") => *value = REDACTED.into(),
            _ => {}
        }
    }

    /// Redacts a response other than a spec. `key` is the name of the field that holds `value`.
    pub fn response(&self, key: &str, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.response(key, item)),
            Value::Object(map) => {
                // Hosts keep their labels, which explain where containers are placed.
                let is_host = map.contains_key("underlay_ip");
                for (key, value) in map {
                    match value.as_object_mut().filter(|_| key == "labels" && !is_host) {
                        Some(labels) => labels.values_mut().for_each(|label| *label = REDACTED.into()),
                        None => self.response(key, value),
                    }
                }
            }
            Value::String(text) if MESSAGE_FIELDS.contains(&key) => *text = self.message(text),
            Value::String(text) => {
                let matches_on_value = key == "rule" && (text.contains("Header") || text.contains("Query"));
                if is_secret_name(key) && key != "missing_secrets" || has_credentials(text) || matches_on_value {
                    *text = REDACTED.to_owned();
                }
            }
            _ => {}
        }
    }

    /// Redacts one message of a daemon's log. A value can contain spaces, so it ends at a field with a secret's name.
    pub fn log_message(&self, text: &str) -> String {
        let mut words = Vec::new();
        for word in text.split(' ') {
            if TOKEN_PREFIXES.iter().any(|prefix| word.contains(prefix)) {
                words.push(REDACTED.to_owned());
            } else if word.rsplit_once('=').is_some_and(|(names, _)| is_secret_name(names)) {
                let name = word.split('=').next().filter(|_| !has_credentials(word));
                words.push(name.map_or_else(|| REDACTED.to_owned(), |name| format!("{name}={REDACTED}")));
                break;
            } else {
                words.push(word.to_owned());
            }
        }
        self.message(&words.join(" "))
    }

    fn message(&self, text: &str) -> String {
        let line = text.lines().next().unwrap_or_default();
        let output = BEFORE_OUTPUT.iter().filter_map(|mark| {
            let start = line.find(mark)?;
            Some(start + line[start..].find(": ")?)
        });
        let mut line = output.min().map_or_else(|| line.to_owned(), |end| format!("{}: {REDACTED}", &line[..end]));
        let mut found: Vec<&String> = self.removed.iter().filter(|value| line.contains(value.as_str())).collect();
        found.sort_by_key(|value| std::cmp::Reverse(value.len()));
        for value in found {
            line = line.replace(value.as_str(), REDACTED);
        }
        let is_unknown = |word: &str| self.lacks_specs && !word.is_empty() && !vocabulary::is_public(word);
        let words = line.split(' ').map(|word| if has_credentials(word) || is_unknown(word) { REDACTED } else { word });
        words.collect::<Vec<_>>().join(" ")
    }
}

fn is_distinctive(value: &str) -> bool {
    value.len() >= VALUE_MIN_BYTES && !REDACTED.contains(value)
}

#[cfg(test)]
mod status_ui {
    use serde_json::json;

    use super::*;

    #[test]
    fn without_specs_a_message_keeps_only_known_words() {
        let redactor = Redactor { lacks_specs: true, ..Redactor::default() };
        for value in ["hunter2", "postgres", "4711", "12:34:56", "error=swordfish", "`p@ss`", "!?$%", "=="] {
            let kept = redactor.log_message(&format!("cannot reach 192.0.2.1:8443 with {value} (os error 111)"));
            assert_eq!(kept, "cannot reach 192.0.2.1:8443 with [redacted] (os error 111)", "{value}");
        }
    }

    #[test]
    fn messages_lose_container_output_and_the_values_of_specs() {
        let mut redactor = Redactor::default();
        let mut spec = json!({"services": {"web": {"image": "app:1", "environment": {"image": "--pin=PLANTED-1"}}}});
        redactor.stack_spec(&mut spec);
        assert_eq!(spec, json!({"services": {"web": {"image": "app:1", "environment": {"image": REDACTED}}}}));
        for (message, kept) in [
            ("gave up after 2 attempts: exited with code 3: PLANTED-2\nlast lines:\nPLANTED-3", "exited with code 3"),
            ("killed by the kernel: out of memory: PLANTED-4", "out of memory"),
            ("killed by SIGSEGV: PLANTED-5", "SIGSEGV"),
            ("its health check command failed: no response within 5 ms: PLANTED-6", "within 5 ms"),
            ("label `PLANTED-1` is not valid", "is not valid"),
            ("cannot reach https://ann:PLANTED-7@example.test/x in time", "in time"),
        ] {
            let mut response = json!([{"change": {"reason": message}}]);
            redactor.response("", &mut response);
            assert!(!response.to_string().contains("PLANTED") && response.to_string().contains(kept), "{response}");
        }
    }

    #[test]
    fn imported_definitions_are_removed_from_the_ingress_and_its_messages() {
        let definitions = json!({"http.middlewares.a.headers.customRequestHeaders.X-Id": "PLANTED-1"});
        let mut status = json!({"settings": {"definitions": definitions}, "warnings": ["`PLANTED-1` is not valid"]});
        let mut redactor = Redactor::default();
        redactor.ingress(&mut status);
        redactor.response("", &mut status);
        assert!(!status.to_string().contains("PLANTED") && status.to_string().contains("X-Id"), "{status}");
    }
}

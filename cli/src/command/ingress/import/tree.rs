//! Traefik's configuration as a flat list of keys and values, whether it came from YAML, TOML, flags or variables.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use toml::de::{DeTable, DeValue};

/// Keys are written as in labels, such as `tls.domains[0].main`, and compared without regard to case. Reading a key
/// removes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tree(Vec<(String, String)>);

/// The rest of `key` after `prefix`.
fn after<'a>(key: &'a str, prefix: &str) -> Option<&'a str> {
    key.get(..prefix.len()).filter(|start| start.eq_ignore_ascii_case(prefix)).map(|_| &key[prefix.len()..])
}

fn child(parent: &str, name: &str) -> String {
    if parent.is_empty() { name.to_owned() } else { format!("{parent}.{name}") }
}

fn from_toml(value: &DeValue) -> Value {
    match value {
        DeValue::String(text) => text.to_string().into(),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).map_or_else(|_| number.as_str().into(), Value::from)
        }
        DeValue::Float(number) => number.as_str().into(),
        DeValue::Boolean(flag) => (*flag).into(),
        DeValue::Datetime(time) => time.to_string().into(),
        DeValue::Array(items) => items.iter().map(|item| from_toml(item.get_ref())).collect(),
        DeValue::Table(table) => Value::Object(
            table.iter().map(|(key, item)| (key.get_ref().to_string(), from_toml(item.get_ref()))).collect(),
        ),
    }
}

impl Tree {
    /// `name` decides between TOML and YAML.
    pub fn parse(name: &str, text: &str) -> Result<Tree, String> {
        let value = if name.to_ascii_lowercase().ends_with(".toml") {
            // The error's own text quotes the line, which can hold a secret.
            let describe = |error: toml::de::Error| {
                let before = text.bytes().take(error.span().map_or(0, |span| span.start));
                format!("line {}: {}", before.filter(|byte| *byte == b'\n').count() + 1, error.message())
            };
            from_toml(&DeValue::Table(DeTable::parse(text).map_err(describe)?.into_inner()))
        } else {
            // A header value such as `off` is text.
            let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
            let is_blank = text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'));
            let parse = || serde_saphyr::from_str_with_options(text, options).map_err(|error| error.to_string());
            if is_blank { Value::Null } else { parse()? }
        };
        let mut tree = Tree::default();
        match value {
            Value::Object(map) => map.iter().for_each(|(key, value)| tree.add(key.clone(), value)),
            Value::Null => {}
            _ => return Err("it is not a map of options".into()),
        }
        Ok(tree)
    }

    fn add(&mut self, key: String, value: &Value) {
        match value {
            Value::Null => {}
            Value::String(text) => self.push(key, text),
            Value::Array(items) if items.is_empty() => self.push(key, ""),
            Value::Array(items) => {
                items.iter().enumerate().for_each(|(at, item)| self.add(format!("{key}[{at}]"), item))
            }
            // As in `tls: {}`, it switches the section on.
            Value::Object(map) if map.values().all(Value::is_null) => self.push(key, "true"),
            Value::Object(map) => map.iter().for_each(|(name, item)| self.add(child(&key, name), item)),
            other => self.push(key, &other.to_string()),
        }
    }

    /// `--key=value`, `--key value` or `--key`.
    pub fn of_flags(arguments: &[String]) -> Tree {
        let (mut tree, mut arguments) = (Tree::default(), arguments.iter().peekable());
        while let Some(argument) = arguments.next() {
            let Some(flag) = argument.strip_prefix("--") else { continue };
            match flag.split_once('=') {
                Some((key, value)) => tree.push(key, value),
                None => tree.push(flag, arguments.next_if(|next| !next.starts_with('-')).map_or("true", |next| next)),
            }
        }
        tree
    }

    /// `TRAEFIK_A_0_B` is the key `a[0].b`.
    pub fn of_variables(variables: &BTreeMap<String, String>) -> Tree {
        let mut tree = Tree::default();
        for (name, value) in variables.iter().filter_map(|(name, value)| Some((name.strip_prefix("TRAEFIK_")?, value)))
        {
            let join = |key: String, part: &str| match part.parse::<u32>() {
                Ok(index) => format!("{key}[{index}]"),
                Err(_) => child(&key, part),
            };
            tree.push(name.to_ascii_lowercase().split('_').fold(String::new(), join), value);
        }
        tree
    }

    pub fn push(&mut self, key: impl Into<String>, value: &str) {
        self.0.push((key.into(), value.to_owned()));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(key, _)| key.as_str())
    }

    pub fn into_pairs(self) -> Vec<(String, String)> {
        self.0
    }

    /// Whether there is a key below `key`.
    pub fn has_section(&self, key: &str) -> bool {
        self.keys().any(|own| after(own, key).is_some_and(|rest| rest.starts_with('.')))
    }

    /// Reads a key without removing it. The last value wins.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().rfind(|(own, _)| own.eq_ignore_ascii_case(key)).map(|(_, value)| value.as_str())
    }

    /// An empty value counts as none, because it is what an unset variable leaves.
    pub fn take(&mut self, key: &str) -> Option<String> {
        let values = self.0.extract_if(.., |(own, _)| own.eq_ignore_ascii_case(key));
        values.last().map(|(_, value)| value).filter(|value| !value.is_empty())
    }

    pub fn flag(&mut self, key: &str) -> Result<Option<bool>, String> {
        let parse = |text: String| match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => Ok(true),
            "false" | "f" | "0" => Ok(false),
            _ => Err(format!("{key} must be true or false, not {text:?}")),
        };
        self.take(key).map(parse).transpose()
    }

    pub fn number<T: std::str::FromStr>(&mut self, key: &str) -> Result<Option<T>, String> {
        let parse = |text: String| text.parse().map_err(|_| format!("{text:?} is not a valid number for {key}"));
        self.take(key).map(parse).transpose()
    }

    pub fn duration(&mut self, key: &str) -> Result<Option<Duration>, String> {
        let parse = |text: String| crate::common::quantity::duration(&text).map_err(|error| format!("{key}: {error}"));
        self.take(key).map(parse).transpose()
    }

    /// The items of a list, which can also be separated by commas or given by a repeated flag.
    pub fn list(&mut self, key: &str) -> Vec<String> {
        let is_item = |rest: &str| rest.is_empty() || (rest.starts_with('[') && !rest.contains('.'));
        let values: Vec<_> = self.0.extract_if(.., |(own, _)| after(own, key).is_some_and(is_item)).collect();
        let items = values.iter().flat_map(|(_, value)| value.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// Removes the keys below `key`, and returns them without it.
    pub fn section(&mut self, key: &str) -> Tree {
        let prefix = format!("{key}.");
        let inside = self.0.extract_if(.., |(own, _)| after(own, &prefix).is_some());
        Tree(inside.map(|(own, value)| (own[prefix.len()..].to_owned(), value)).collect())
    }

    /// Puts back what is left of a section.
    pub fn restore(&mut self, key: &str, section: Tree) {
        self.0.extend(section.0.into_iter().map(|(own, value)| (child(key, &own), value)));
    }

    /// Removes the named sections below `key`, and returns them in their order.
    pub fn children(&mut self, key: &str) -> Vec<(String, Tree)> {
        let mut children: Vec<(String, Tree)> = Vec::new();
        for (own, value) in self.section(key).0 {
            let (name, rest) = own.split_once('.').unwrap_or((&own, ""));
            let at = children.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
                children.push((name.to_owned(), Tree::default()));
                children.len() - 1
            });
            if !rest.is_empty() {
                children[at].1.push(rest, &value);
            }
        }
        children
    }

    /// Removes `key` and everything below it. Returns whether there was anything.
    pub fn discard(&mut self, key: &str) -> bool {
        let count = self.0.len();
        self.0.retain(|(own, _)| !after(own, key).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '['])));
        self.0.len() < count
    }

    /// Removes a list of `main` and `sans`, and returns all its names in lower case.
    pub fn domains(&mut self, key: &str) -> Vec<String> {
        let values: Vec<_> = self.0.extract_if(.., |(own, _)| after(own, key).is_some()).collect();
        let names = values.iter().flat_map(|(_, value)| value.split(',')).map(|name| name.trim().to_ascii_lowercase());
        // An unset variable leaves an empty name, or `*.`.
        names.map(|name| name.trim_end_matches('.').to_owned()).filter(|name| !name.is_empty() && name != "*").collect()
    }
}

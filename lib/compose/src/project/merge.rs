//! Two trees as one, by Compose's rules for several files: [`files`].
//!
//! Maps are filled in, lists appended, anything else is replaced; [`SERVICE`] says which keys do otherwise. Nothing is
//! checked here: what is wrong stays in the tree, at its place, for those who read it.

use std::collections::HashMap;
use std::rc::Rc;

use super::unique;
use crate::document::value::{Entry, Node, Over, Value};
use crate::project::format::Format;

/// How the values of one key become one.
#[derive(Clone, Copy)]
enum Rule {
    /// Maps are filled in, lists appended, anything else replaced.
    Joined,
    Replaced,
    /// A map from free names to values that follow a rule.
    Named(&'static Rule),
    /// A map some of whose keys have rules of their own.
    Keys(&'static [(&'static str, Rule)]),
    /// A map whose values are replaced.
    Options,
    /// `NAME=value` lines or a map; one value per name.
    Pairs,
    /// Names, or a map from them to more.
    Names,
    /// A list, or one value in place of it; of two values with one key the later counts.
    Unique(fn(&Node) -> Option<String>),
    /// Options belong to their driver.
    Logging,
}

const LABELLED: Rule = Rule::Keys(&[("labels", Rule::Pairs)]);
const SERVICE: Rule = Rule::Keys(&[
    ("command", Rule::Replaced),
    ("entrypoint", Rule::Replaced),
    ("environment", Rule::Pairs),
    ("labels", Rule::Pairs),
    ("annotations", Rule::Pairs),
    ("sysctls", Rule::Pairs),
    ("extra_hosts", Rule::Unique(unique::host)),
    ("depends_on", Rule::Names),
    ("networks", Rule::Names),
    ("ports", Rule::Unique(unique::port)),
    ("volumes", Rule::Unique(unique::target)),
    ("devices", Rule::Unique(unique::target)),
    ("tmpfs", Rule::Unique(unique::folder)),
    ("secrets", Rule::Unique(unique::file)),
    ("configs", Rule::Unique(unique::file)),
    ("env_file", Rule::Unique(unique::path)),
    ("label_file", Rule::Unique(unique::path)),
    ("dns", Rule::Unique(unique::text)),
    ("dns_search", Rule::Unique(unique::text)),
    ("healthcheck", Rule::Keys(&[("test", Rule::Replaced)])),
    ("deploy", LABELLED),
    ("build", Rule::Keys(&[("args", Rule::Pairs), ("labels", Rule::Pairs)])),
    ("logging", Rule::Logging),
    ("x-remuda", Rule::Options),
]);
const SNAPSHOT: Rule = Rule::Keys(&[("before", Rule::Replaced), ("after", Rule::Replaced)]);
const VOLUME: Rule = Rule::Keys(&[("labels", Rule::Pairs), ("x-remuda", Rule::Keys(&[("snapshot", SNAPSHOT)]))]);
const FILE: Rule = Rule::Keys(&[
    ("services", Rule::Named(&SERVICE)),
    ("networks", Rule::Named(&LABELLED)),
    ("volumes", Rule::Named(&VOLUME)),
]);

/// The file whose root is `over` on top of the one whose root is `under`; both are of `format`. Adds to `copied` how many
/// entries and items that took.
pub(super) fn files(under: &Rc<Node>, over: &Rc<Node>, format: Format, copied: &mut usize) -> Rc<Node> {
    match format {
        Format::V1 => joined(Rule::Named(&SERVICE), under, over, copied),
        Format::Sections => joined(FILE, under, over, copied),
    }
}

/// What `extends` makes of the service `own` and the one under it.
pub(super) fn services(under: &Rc<Node>, own: &Rc<Node>) -> Rc<Node> {
    joined(SERVICE, under, own, &mut 0)
}

/// The tree when nothing lies over it any more: without what is `!reset`, and without tags. What has neither is shared, not
/// copied: many files may include one.
pub(super) fn settled(node: &Rc<Node>) -> Rc<Node> {
    let is_kept = |node: &Rc<Node>| node.over != Over::Removes;
    let value = match &node.value {
        _ if !is_kept(node) => Value::Null,
        Value::List(items) => {
            let kept: Vec<Rc<Node>> = items.iter().filter(|item| is_kept(item)).map(settled).collect();
            if node.over == Over::Joins && is_all(kept.iter(), items.iter()) {
                return node.clone();
            }
            Value::List(kept)
        }
        Value::Map(entries) => {
            let kept = entries.iter().filter(|entry| is_kept(&entry.value));
            let kept: Vec<Entry> = kept.map(|entry| Entry { value: settled(&entry.value), ..entry.clone() }).collect();
            if node.over == Over::Joins && is_all(kept.iter().map(|e| &e.value), entries.iter().map(|e| &e.value)) {
                return node.clone();
            }
            Value::Map(kept)
        }
        Value::Null | Value::Text { .. } | Value::Broken => return node.clone(),
    };
    Rc::new(Node::new(node.span, value))
}

fn is_all<'a>(kept: impl Iterator<Item = &'a Rc<Node>>, all: impl Iterator<Item = &'a Rc<Node>>) -> bool {
    kept.map(Rc::as_ptr).eq(all.map(Rc::as_ptr))
}

fn joined(rule: Rule, under: &Rc<Node>, over: &Rc<Node>, copied: &mut usize) -> Rc<Node> {
    if over.over != Over::Joins {
        return over.clone();
    }
    let both = match (rule, &under.value, &over.value) {
        _ if under.over == Over::Removes => over.clone(),
        (Rule::Replaced, ..) => over.clone(),
        // A key without a value says nothing.
        (_, _, Value::Null) => under.clone(),
        (_, Value::Null, _) => over.clone(),
        _ => Rc::new(Node::new(over.span, values(rule, under, over, copied))),
    };
    match under.over {
        Over::Joins => both,
        // What lies below both of them is still to be replaced.
        Over::Replaces | Over::Removes => Rc::new(Node { over: Over::Replaces, ..(*both).clone() }),
    }
}

fn values(rule: Rule, under: &Rc<Node>, over: &Rc<Node>, copied: &mut usize) -> Value {
    match (rule, &under.value, &over.value) {
        (Rule::Unique(key), ..) => Value::List(unique(&lines(under), &lines(over), key, copied)),
        (Rule::Pairs, Value::List(_), Value::Map(_) | Value::List(_))
        | (Rule::Pairs, Value::Map(_), Value::List(_)) => {
            Value::List(unique(&lines(under), &lines(over), unique::name, copied))
        }
        (Rule::Names, Value::Map(entries), Value::List(items)) => match named(items) {
            Some(more) => Value::Map(filled(entries, &more, |_| Rule::Joined, copied)),
            None => over.value.clone(),
        },
        (Rule::Names, Value::List(items), Value::Map(more)) => match named(items) {
            Some(entries) => Value::Map(filled(&entries, more, |_| Rule::Joined, copied)),
            None => under.value.clone(),
        },
        (Rule::Logging, Value::Map(_), Value::Map(_)) if has_other_driver(under, over) => over.value.clone(),
        (_, Value::Map(entries), Value::Map(more)) => Value::Map(filled(entries, more, |key| below(rule, key), copied)),
        (_, Value::List(items), Value::List(more)) => Value::List(unique(items, more, unique::text, copied)),
        _ => over.value.clone(),
    }
}

/// The rule for the value of `key` in a map that follows `rule`.
fn below(rule: Rule, key: &str) -> Rule {
    match rule {
        Rule::Keys(keys) => match keys.iter().find(|(name, _)| *name == key) {
            Some((_, rule)) => *rule,
            None if key.starts_with("x-") => Rule::Replaced,
            None => Rule::Joined,
        },
        Rule::Named(rule) => *rule,
        Rule::Options | Rule::Pairs => Rule::Replaced,
        Rule::Joined | Rule::Replaced | Rule::Names | Rule::Unique(_) | Rule::Logging => Rule::Joined,
    }
}

/// `first` with the entries of `more` in it.
fn filled(first: &[Entry], more: &[Entry], rule: impl Fn(&str) -> Rule, copied: &mut usize) -> Vec<Entry> {
    *copied += first.len() + more.len();
    let mut entries = first.to_vec();
    let places: HashMap<&str, usize> = first.iter().enumerate().map(|(at, entry)| (&*entry.key, at)).collect();
    for over in more {
        match places.get(&*over.key) {
            Some(at) => {
                entries[*at] =
                    Entry { value: joined(rule(&over.key), &first[*at].value, &over.value, copied), ..over.clone() }
            }
            None => entries.push(over.clone()),
        }
    }
    entries
}

/// `first` with what `more` says: an item of the same key takes the place of the earlier one. What has no key is always
/// kept, and so is what one file says twice: that is for its reader to say.
fn unique(
    first: &[Rc<Node>],
    more: &[Rc<Node>],
    key: impl Fn(&Node) -> Option<String>,
    copied: &mut usize,
) -> Vec<Rc<Node>> {
    *copied += first.len() + more.len();
    let mut items = first.to_vec();
    let places = first.iter().enumerate().filter_map(|(at, item)| Some((key(item)?, at)));
    let mut places: HashMap<String, usize> = places.collect();
    for over in more {
        match key(over).and_then(|key| places.remove(&key)) {
            Some(at) => items[at] = over.clone(),
            None => items.push(over.clone()),
        }
    }
    items
}

/// The items of a list, a map written as `NAME=value` lines, or the one value that stands in place of a list.
fn lines(node: &Rc<Node>) -> Vec<Rc<Node>> {
    match &node.value {
        Value::List(items) => items.clone(),
        Value::Map(entries) => entries.iter().flat_map(lines_of).collect(),
        Value::Null | Value::Text { .. } | Value::Broken => vec![node.clone()],
    }
}

/// `NAME=value`, once for each value.
fn lines_of(entry: &Entry) -> Vec<Rc<Node>> {
    let line = |value: &Rc<Node>| {
        let text = match &value.value {
            Value::Null => entry.key.clone(),
            Value::Text { text, .. } => format!("{}={text}", entry.key).into(),
            // Whoever reads it says what is wrong with it.
            Value::List(_) | Value::Map(_) | Value::Broken => return value.clone(),
        };
        Rc::new(Node { over: value.over, ..Node::new(value.span, Value::Text { text, plain: false }) })
    };
    match &entry.value.value {
        Value::List(items) => items.iter().map(line).collect(),
        _ => vec![line(&entry.value)],
    }
}

/// A list of names as a map; None when something else is in it.
fn named(items: &[Rc<Node>]) -> Option<Vec<Entry>> {
    let entry = |item: &Rc<Node>| match &item.value {
        Value::Text { text, .. } => {
            let value = Rc::new(Node::new(item.span, Value::Null));
            Some(Entry { key: text.clone(), key_span: item.span, value })
        }
        _ => None,
    };
    items.iter().map(entry).collect()
}

fn has_other_driver(under: &Node, over: &Node) -> bool {
    let driver = |node: &Node| node.get("driver").and_then(unique::text);
    matches!((driver(under), driver(over)), (Some(one), Some(other)) if one != other)
}

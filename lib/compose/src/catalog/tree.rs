//! Reads and edits the YAML tree without reporting errors. A value of the wrong kind reads as empty.

use std::rc::Rc;

use crate::document::report::{Place, Report};
use crate::document::value::{Entry, Node, Span, Value};

pub(super) fn text(node: &Node) -> &str {
    if let Value::Text { text, .. } = &node.value { text } else { "" }
}

pub(super) fn text_at<'a>(node: &'a Node, key: &str) -> &'a str {
    node.get(key).map_or("", text)
}

pub(super) fn items(node: Option<&Node>) -> &[Rc<Node>] {
    if let Some(Node { value: Value::List(items), .. }) = node { items } else { &[] }
}

pub(super) fn is_empty(node: &Node) -> bool {
    node.is_blank() || matches!(node.value, Value::Null)
}

pub(super) fn entries_mut(node: &mut Rc<Node>) -> &mut [Entry] {
    if let Value::Map(entries) = &mut Rc::make_mut(node).value { entries } else { &mut [] }
}

pub(super) fn child<'a>(node: &'a mut Rc<Node>, key: &str) -> Option<&'a mut Rc<Node>> {
    entries_mut(node).iter_mut().find(|entry| &*entry.key == key).map(|entry| &mut entry.value)
}

pub(super) fn retain_entries(node: &mut Rc<Node>, keep: &mut dyn FnMut(&mut Entry) -> bool) {
    if let Value::Map(entries) = &mut Rc::make_mut(node).value {
        entries.retain_mut(keep);
    }
}

/// Filters the list under `key`.
pub(super) fn retain_items(node: &mut Rc<Node>, key: &str, keep: &mut dyn FnMut(&mut Rc<Node>) -> bool) {
    if let Some(Node { value: Value::List(items), .. }) = child(node, key).map(Rc::make_mut) {
        items.retain_mut(keep);
    }
}

pub(super) fn remove(node: &mut Rc<Node>, key: &str) -> Option<Rc<Node>> {
    let removed = child(node, key)?.clone();
    retain_entries(node, &mut |entry| &*entry.key != key);
    Some(removed)
}

/// Sets `key` in a map. An empty value becomes a map first.
pub(super) fn set(node: &mut Rc<Node>, key: &str, value: Rc<Node>) {
    if is_empty(node) {
        *node = new_map(node.span);
    }
    remove(node, key);
    if let Value::Map(entries) = &mut Rc::make_mut(node).value {
        entries.push(Entry { key: key.into(), key_span: value.span, value });
    }
}

/// Adds items to the list under `key`, which is created if it is missing.
pub(super) fn append(node: &mut Rc<Node>, key: &str, more: &[Rc<Node>]) {
    if let Some(first) = more.first() {
        let all = [items(node.get(key)), more].concat();
        set(node, key, new_list(first.span, all));
    }
}

/// The value of `key` in a map, which is added as an empty map if it is missing.
pub(super) fn ensure<'a>(node: &'a mut Rc<Node>, key: &str) -> Option<&'a mut Rc<Node>> {
    if node.get(key).is_none() {
        let empty = new_map(node.span);
        set(node, key, empty);
    }
    child(node, key)
}

pub(super) fn new_text(span: Span, text: &str) -> Rc<Node> {
    Rc::new(Node::new(span, Value::Text { text: text.into(), plain: false }))
}

pub(super) fn new_list(span: Span, items: Vec<Rc<Node>>) -> Rc<Node> {
    Rc::new(Node::new(span, Value::List(items)))
}

pub(super) fn new_map(span: Span) -> Rc<Node> {
    Rc::new(Node::new(span, Value::Map(Vec::new())))
}

pub(super) fn warn(span: Span, message: impl Into<String>, report: &mut Report) {
    report.notice(Place { span, field: String::new() }, message.into());
}

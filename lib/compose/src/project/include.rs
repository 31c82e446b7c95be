//! `include`: other projects, whose services, networks and volumes become this one's.
//!
//! Each is read as a project of its own: its relative paths begin in its own folder, and its `.env` file has the variables
//! that are set nowhere else. What two projects define differently is refused; a file that lies over both may change it.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use super::loader::{Loader, TOO_MUCH};
use crate::document::context::{Context, File};
use crate::document::field::Field;
use crate::document::limits::{COPY_BYTES, INCLUDES_MAX, NODE_BYTES};
use crate::document::path;
use crate::document::problem::{escaped, shown};
use crate::document::value::{Entry, Node, Value};
use crate::keys;
use crate::project::format::Format;
use crate::variables::env_file::{self, Request};

/// Projects that were included, and the way to the one that is being read.
#[derive(Default)]
pub(super) struct Known {
    /// None: it cannot be read (reported).
    projects: HashMap<Wish, Option<Rc<Node>>>,
    /// First files of the projects around this one.
    way: Vec<String>,
}

/// What one item of `include` asks for; paths are absolute.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Wish {
    files: Vec<String>,
    /// Where relative paths begin.
    directory: String,
    /// Variables that count where they are not set outside.
    defaults: Rc<BTreeMap<String, String>>,
}

const FILE: &str = "the path of a Compose file";

impl Loader<'_, '_> {
    /// The file whose root is `root`, with what it includes; None when some of that cannot be read (reported).
    pub(super) fn with_included(&mut self, root: &Rc<Node>) -> Option<Rc<Node>> {
        let field = Field::root(root);
        let (Value::Map(entries), Some(include)) = (&root.value, field.entry("include")) else {
            return Some(root.clone());
        };
        let mut whole: Vec<Entry> = entries.iter().filter(|entry| &*entry.key != "include").cloned().collect();
        let mut is_complete = true;
        for item in include.items("a list of Compose files", &mut self.context.report) {
            let wish = wish(&item, self.context);
            match wish.and_then(|wish| self.included(&item, &wish)) {
                Some(project) => import(&project, &mut whole, &item, self.context),
                None => is_complete = false,
            }
        }
        is_complete.then(|| Rc::new(Node::new(root.span, Value::Map(whole))))
    }

    fn included(&mut self, item: &Field, wish: &Wish) -> Option<Rc<Node>> {
        if let Some(project) = self.includes.projects.get(wish) {
            return project.clone();
        }
        let first = &wish.files[0];
        if let Some(from) = self.includes.way.iter().position(|path| path == first) {
            let circle: Vec<_> = self.includes.way[from..].iter().chain([first]).map(|path| shown(path)).collect();
            let message = format!("files include each other: {}: remove one of these `include`", circle.join(" -> "));
            item.problem(message, &mut self.context.report);
            return None;
        }
        if self.includes.way.len() >= INCLUDES_MAX {
            let message =
                format!("includes are nested more than {INCLUDES_MAX} levels deep: include the files directly");
            item.problem(message, &mut self.context.report);
            return None;
        }
        let files: Vec<_> =
            wish.files.iter().map(|path| self.add_file(path, item, |text| wish.file(path, text))).collect();
        let files: Option<Vec<u32>> = files.into_iter().collect();
        self.includes.way.push(first.clone());
        let project = files.and_then(|files| self.project(&files));
        self.includes.way.pop();
        let project = project.and_then(|project| {
            if project.format == Format::V1 {
                let message = format!("{} is a Compose 1 file: put its services under `services:`", shown(first));
                item.problem(message, &mut self.context.report);
            }
            (project.format == Format::Sections).then_some(project.root)
        });
        self.includes.projects.insert(wish.clone(), project.clone());
        project
    }
}

impl Wish {
    fn file(&self, path: &str, text: Rc<str>) -> File {
        File { name: path.into(), text, directory: self.directory.as_str().into(), defaults: self.defaults.clone() }
    }
}

/// What `item` asks for; None when it says so wrongly (reported).
fn wish(item: &Field, context: &mut Context) -> Option<Wish> {
    let (mut files, mut directory, mut env_files) = (Vec::new(), None, None);
    if let Value::Map(_) = item.node.value {
        for entry in keys::acted(item, &keys::INCLUDE, &mut context.report) {
            match entry.key() {
                "path" => files = paths(&entry, FILE, context)?,
                "project_directory" => directory = Some(paths(&entry, "the path of a directory", context)?.pop()?),
                _ => env_files = Some(paths(&entry, "the path of an env file", context)?),
            }
        }
    } else {
        files = paths(item, FILE, context)?;
    }
    let Some(first) = files.first() else {
        item.problem("has no `path:`: add the Compose file to include", &mut context.report);
        return None;
    };
    let directory = directory.unwrap_or_else(|| path::folder(first).to_owned());
    let requests = match env_files {
        Some(paths) => paths.iter().map(|path| Request::of(path)).collect(),
        // Which is said where it is read.
        None if !context.may_read(first) => Vec::new(),
        None => vec![Request::if_there(&format!("{directory}/.env"))],
    };
    let defaults = defaults(item, &requests, context)?;
    Some(Wish { files, directory, defaults: Rc::new(defaults) })
}

/// What this file's own project adds to the variables that are set outside, and what `requests` add to that.
fn defaults(item: &Field, requests: &[Request], context: &mut Context) -> Option<BTreeMap<String, String>> {
    let (mut found, earlier_inputs) = (BTreeMap::new(), context.inputs.take());
    for request in requests {
        let pairs = env_file::pairs_of(item, request, context).into_iter();
        found.extend(pairs.filter_map(|(name, value)| Some((name, value?))));
    }
    // These files can hold unrelated credentials. They are recorded as empty, and their variables once they are used.
    for path in context.inputs.replace(earlier_inputs).files.keys() {
        context.inputs.get_mut().add_file(path, "");
    }
    let own = context.files[item.node.span.file as usize].defaults.clone();
    if !context.spend(own.iter().map(|(name, value)| name.len() + value.len() + NODE_BYTES).sum()) {
        item.problem("the variables of the including files are too large: use fewer variables", &mut context.report);
        return None;
    }
    found.extend(own.iter().map(|(name, value)| (name.clone(), value.clone())));
    Some(found)
}

/// One path or several, made absolute; None when one of them is none (reported).
fn paths(field: &Field, expected: &str, context: &mut Context) -> Option<Vec<String>> {
    let mut paths = Vec::new();
    for item in field.one_or_more(expected, &mut context.report) {
        paths.push(file_path(&item, expected, context)?);
    }
    Some(paths)
}

/// The absolute path of a file of this machine; None when `field` names none (reported).
pub(super) fn file_path(field: &Field, expected: &str, context: &mut Context) -> Option<String> {
    let text = field.line(expected, &mut context.report)?;
    if !text.chars().flat_map(escaped).eq(text.chars()) {
        // The path becomes part of messages.
        field.expected(expected, &mut context.report);
        return None;
    }
    if text.contains("://") || text.starts_with("git@") {
        let message =
            format!("{} is a remote file, which is not supported: download it and use the local path", shown(text));
        field.problem(message, &mut context.report);
        return None;
    }
    path::on_host(text, field, context)
}

/// Puts the services, networks and so on of `project` into `whole`.
fn import(project: &Node, whole: &mut Vec<Entry>, item: &Field, context: &mut Context) {
    let Value::Map(sections) = &project.value else {
        return;
    };
    let is_section = |key: &str| matches!(key, "services" | "networks" | "volumes" | "secrets" | "configs" | "models");
    for section in sections.iter().filter(|section| is_section(&section.key)) {
        let Some(at) = whole.iter().position(|entry| entry.key == section.key) else {
            whole.push(section.clone());
            continue;
        };
        let (Value::Map(own), Value::Map(more)) = (&whole[at].value.value, &section.value.value) else {
            if let Value::Null = whole[at].value.value {
                whole[at] = section.clone();
            }
            continue;
        };
        if !context.spend((own.len() + more.len()) * COPY_BYTES) {
            item.problem(TOO_MUCH, &mut context.report);
            return;
        }
        let known: HashMap<&str, &Entry> = own.iter().map(|entry| (&*entry.key, entry)).collect();
        let mut entries = own.clone();
        for entry in more {
            match known.get(&*entry.key) {
                None => entries.push(entry.clone()),
                Some(first) if is_same(&first.value, &entry.value, context) => {}
                Some(first) => {
                    let kind = section.key.trim_end_matches('s');
                    let message = format!(
                        "{kind} {} from {} is already defined at {}: rename one, or change it in an override file \
                         (`path: [included.yaml, changes.yaml]`)",
                        shown(&entry.key),
                        shown(&context.files[entry.key_span.file as usize].name),
                        context.line(first.key_span, item.node.span),
                    );
                    item.problem(message, &mut context.report);
                }
            }
        }
        whole[at].value = Rc::new(Node::new(whole[at].value.span, Value::Map(entries)));
    }
}

/// Both say the same: the same words, and the same paths.
fn is_same(one: &Rc<Node>, other: &Rc<Node>, context: &Context) -> bool {
    let is_same = |one: &Rc<Node>, other: &Rc<Node>| is_same(one, other, context);
    Rc::ptr_eq(one, other)
        || match (&one.value, &other.value) {
            (Value::Null, Value::Null) | (Value::Broken, _) | (_, Value::Broken) => true,
            (Value::Text { text: one_text, .. }, Value::Text { text, .. }) => {
                one_text == text && (!text.starts_with('.') || is_beside(one, other, context))
            }
            (Value::List(items), Value::List(others)) => {
                items.len() == others.len() && items.iter().zip(others).all(|(one, other)| is_same(one, other))
            }
            (Value::Map(entries), Value::Map(others)) => {
                let is_path = |key: &str| matches!(key, "env_file" | "label_file");
                let is_same = |(one, other): (&Entry, &Entry)| {
                    let may_be = !is_path(&one.key) || is_beside(&one.value, &other.value, context);
                    may_be && one.key == other.key && is_same(&one.value, &other.value)
                };
                entries.len() == others.len() && entries.iter().zip(others).all(is_same)
            }
            _ => false,
        }
}

/// Relative paths of both begin in one folder.
fn is_beside(one: &Node, other: &Node, context: &Context) -> bool {
    context.directory(one.span) == context.directory(other.span)
}

//! The top-level `secrets:` and `configs:`, and what their contents are: [`read_all`]. How services find them is in
//! `files`.
//!
//! What a file or a variable holds is not read here: whoever prints a stack needs none of it, and a secret is best read as
//! late as possible ([`crate::Loaded::fill`]).

mod files;

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::{self, BlobKind, BlobSpec, Content, Origin};
use remuda_api::spec::StackSpec;

use crate::document::context::{BlobUse, Context, Source, Wanted};
use crate::document::field::Field;
use crate::document::path;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;
use crate::variables::environment;

pub(crate) use files::read as read_files;

/// Reads one of the sections.
pub(crate) fn read_all(kind: BlobKind, section: &Field, context: &mut Context) -> BTreeMap<String, BlobSpec> {
    let mut blobs = BTreeMap::new();
    let expected = format!("a map from names to {}", kind.plural());
    for entry in section.entries(&expected, &mut context.report) {
        let blob = read_one(kind, &entry, context);
        let name = blob.full_name(context.stack, entry.key());
        // `name@version` is a certain one of those that were made.
        let parts = name.splitn(if blob.external { 2 } else { 1 }, '@');
        if let Some(why) = parts.map(blob::check_name).find_map(Result::err) {
            let message = format!("the name of {} {} {why}", kind.name(), shown(&name));
            context.report.deploy_problem(entry.key_place(), message);
        }
        blobs.insert(entry.key().to_owned(), blob);
    }
    blobs
}

fn read_one(kind: BlobKind, field: &Field, context: &mut Context) -> BlobSpec {
    let mut blob = BlobSpec::default();
    let table = match kind {
        BlobKind::Secret => &keys::SECRET,
        BlobKind::Config => &keys::CONFIG,
    };
    let entries = keys::acted(field, table, &mut context.report);
    for entry in &entries {
        match entry.key() {
            "name" => blob.name = entry.line("a name", &mut context.report).map(str::to_owned).or(blob.name),
            "labels" => blob.labels = environment::read_labels(entry, context),
            "external" => read_external(entry, &mut blob, &mut context.report),
            "content" => {
                let text = entry.text("the content as text", &mut context.report);
                blob.content = text.map(|text| Content(text.as_bytes().to_vec()));
            }
            _ => {}
        }
    }
    let sources: Vec<&Field> =
        entries.iter().filter(|entry| matches!(entry.key(), "file" | "environment" | "content")).collect();
    match sources.as_slice() {
        [source, ..] if blob.external => {
            let message =
                format!("an external {} cannot be defined here: remove `{}` or `external`", kind.name(), source.key());
            context.report.deploy_problem(source.key_place(), message);
        }
        [] if blob.external || matches!(field.node.value, Value::Broken) => {}
        [] => {
            let message = "has no content: add `file:` or `environment:`, or `external: true` if it already exists";
            context.undefined(field.key_place(), message.to_owned());
        }
        [source] => {
            blob.origin = read_origin(source, context);
            want(kind, field.key(), source, blob.origin.as_ref(), context);
        }
        [first, second, ..] => {
            let message = format!("cannot be combined with `{}`: keep one of them", first.key());
            second.problem_at_key(message, &mut context.report);
        }
    }
    if let Some(too_large) = blob.content.as_ref().and_then(|content| size_fault(content.0.len())) {
        field.problem(too_large, &mut context.report);
    }
    blob
}

fn read_external(entry: &Field, blob: &mut BlobSpec, report: &mut Report) {
    match entry.node.value {
        Value::Map(_) => {
            blob.external = true;
            for inner in keys::acted(entry, &keys::EXTERNAL, report) {
                blob.name = inner.line("a name", report).map(str::to_owned).or(blob.name.take());
            }
        }
        Value::List(_) => entry.expected(keys::EXTERNAL.expected, report),
        _ => blob.external = entry.boolean(report).unwrap_or(false),
    }
}

/// None for what is written in place, and where it is wrong (reported).
fn read_origin(source: &Field, context: &mut Context) -> Option<Origin> {
    match source.key() {
        "file" if source.node.is_blank() => {
            source.expected_to_deploy("the path of a file", &mut context.report);
            None
        }
        "file" => {
            let text = source.line("the path of a file", &mut context.report)?;
            path::on_host(text, source, context).map(Origin::File)
        }
        "environment" => {
            let name = source.line("the name of a variable", &mut context.report)?;
            Some(Origin::Variable(name.to_owned()))
        }
        _ => None,
    }
}

/// Notes that the content has to be fetched.
fn want(kind: BlobKind, key: &str, at: &Field, origin: Option<&Origin>, context: &mut Context) {
    let source = match origin {
        None => return,
        Some(Origin::File(path)) => Source::File(path.clone()),
        Some(Origin::Variable(name)) => {
            let look_up = if kind == BlobKind::Secret { Context::secret_variable } else { Context::variable };
            let value = look_up(context, name, at.node.span).map(|value| Content(value.as_bytes().to_vec()));
            Source::Variable { name: name.clone(), value }
        }
    };
    context.contents.push(Wanted { kind, key: key.to_owned(), place: at.place(), source });
}

/// Why content of this size is refused; None = it is not.
pub(crate) fn size_fault(bytes: usize) -> Option<String> {
    let is_too_large = bytes > blob::CONTENT_MAX_BYTES;
    is_too_large.then(|| {
        format!("the content is {bytes} bytes and the limit is {}: use a volume instead", blob::CONTENT_MAX_BYTES)
    })
}

/// What services name exists; what none of them names needs no content.
pub(crate) fn check_uses(spec: &StackSpec, context: &mut Context) {
    let mut used = BTreeSet::new();
    for BlobUse { kind, name, place } in std::mem::take(&mut context.references.blobs) {
        let known = match kind {
            BlobKind::Secret => &spec.secrets,
            BlobKind::Config => &spec.configs,
        };
        if !known.contains_key(&name) && !context.report.is_full() {
            let advice = match keys::nearest(&name, known.keys().map(String::as_str)) {
                Some(near) => format!("did you mean {}?", shown(near)),
                None => format!("add it under the top-level `{}:`", kind.plural()),
            };
            context.undefined(place, format!("unknown {} {}: {advice}", kind.name(), shown(&name)));
        }
        used.insert((kind, name));
    }
    context.contents.retain(|wanted| used.contains(&(wanted.kind, wanted.key.clone())));
}

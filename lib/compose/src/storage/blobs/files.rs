//! `secrets` and `configs` of a service: which of them its containers find, at which path, and who may read them there.

use remuda_api::blob::{BlobFile, BlobKind};

use crate::document::context::{BlobUse, Context};
use crate::document::field::Field;
use crate::document::path;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;
use crate::storage::mounts;

/// Reads the list.
pub(crate) fn read(kind: BlobKind, field: &Field, context: &mut Context) -> Vec<BlobFile> {
    let mut files = Vec::new();
    let expected = format!("a list of {} such as `- {}`", kind.plural(), kind.name());
    for item in field.items(&expected, &mut context.report) {
        let file = match item.node.value {
            Value::Map(_) => read_long(kind, &item, context),
            _ => read_short(kind, &item, &mut context.report),
        };
        let Some(file) = file else { continue };
        context.references.blobs.push(BlobUse { kind, name: file.source.clone(), place: item.place() });
        if mounts::take_target(&item, &file.target, context) {
            files.push(file);
        }
    }
    files
}

/// The name alone.
fn read_short(kind: BlobKind, field: &Field, report: &mut Report) -> Option<BlobFile> {
    let source = field.line(keys::MOUNTED.expected, report)?.to_owned();
    let target = target(kind, &source, field, report)?;
    Some(BlobFile { source, target, ..BlobFile::default() })
}

fn read_long(kind: BlobKind, field: &Field, context: &mut Context) -> Option<BlobFile> {
    let report = &mut context.report;
    let (mut file, mut named) = (BlobFile::default(), None);
    let entries = keys::acted(field, &keys::MOUNTED, report);
    for entry in &entries {
        match entry.key() {
            "source" => file.source = entry.line("a name", report)?.to_owned(),
            "target" if entry.node.is_blank() => {}
            "target" => named = Some((entry, entry.line("a path", report)?)),
            "uid" => file.uid = id(entry, report),
            "gid" => file.gid = id(entry, report),
            _ => file.mode = mounts::read_bits(entry, report),
        }
    }
    if file.source.is_empty() {
        field.problem(format!("has no `source:`: add the name of the {}", kind.name()), report);
        return None;
    }
    file.target = match named {
        Some((entry, text)) => target(kind, text, entry, report)?,
        None => target(kind, &file.source, field, report)?,
    };
    Some(file)
}

/// Numbers only: the names of an image's users are known to nobody but the image.
fn id(entry: &Field, report: &mut Report) -> u32 {
    entry.number("a numeric user or group ID", 0..=u64::from(u32::MAX), report).unwrap_or(0) as u32
}

/// The absolute path of what a file calls `text`.
fn target(kind: BlobKind, text: &str, field: &Field, report: &mut Report) -> Option<String> {
    if text.ends_with('/') {
        field.problem(format!("{} is a directory: expected the path of a file", shown(text)), report);
        return None;
    }
    match text.starts_with('/') {
        true => path::in_container(text, field, report),
        false => path::in_container(&format!("{}/{text}", kind.folder()), field, report),
    }
}

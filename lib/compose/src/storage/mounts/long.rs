//! The long form of a mount: a map with `type:`, `source:` and `target:`.

use remuda_api::engine::Mount;

use super::parts::{BIND, CONSISTENCIES, IMAGE, PROPAGATIONS, TMPFS, VOLUME, bind_of, volume_of};
use super::tmpfs;
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::MEMORY_MAX_BYTES;
use crate::document::path;
use crate::document::quantity;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;

/// The mount; None when it is wrong (reported).
pub(crate) fn read(field: &Field, context: &mut Context) -> Option<Mount> {
    let entries = keys::acted(field, &keys::MOUNT, &mut context.report);
    let find = |key: &str| entries.iter().find(|entry| entry.key() == key);
    let kind = read_kind(field, find("type"), &mut context.report);
    let Some(target) = find("target") else {
        let message = "has no `target:`: add the path inside the container";
        field.problem(message, &mut context.report);
        return None;
    };
    let target =
        read_path(target, &mut context.report).and_then(|text| path::in_container(text, target, &mut context.report));
    let source = find("source").filter(|source| kind == Some(BIND) || !source.node.is_blank());
    let mut mount = read_source(kind?, field, source, context)?;
    mount.target = target?;
    for entry in &entries {
        read_key(entry, &mut mount, &mut context.report);
    }
    Some(mount)
}

fn read_kind(field: &Field, kind: Option<&Field>, report: &mut Report) -> Option<&'static str> {
    let Some(kind) = kind else {
        field.problem("has no `type:`: expected `bind`, `volume`, `tmpfs` or `image`", report);
        return None;
    };
    if let Value::Text { text, .. } = &kind.node.value
        && let Some(reason) = match &**text {
            "npipe" => Some("named pipes exist only on Windows, and hosts run Linux"),
            "cluster" => Some("Swarm cluster volumes are not supported: use `type: volume` with a volume driver"),
            _ => None,
        }
    {
        kind.problem(format!("type {}: {reason}", crate::document::problem::shown(text)), report);
        return None;
    }
    kind.choice(&[(BIND, BIND), (VOLUME, VOLUME), (TMPFS, TMPFS), (IMAGE, IMAGE)], report)
}

fn read_path<'a>(field: &Field<'a>, report: &mut Report) -> Option<&'a str> {
    field.line("a path", report)
}

fn read_source(kind: &str, field: &Field, source: Option<&Field>, context: &mut Context) -> Option<Mount> {
    if let Some(source) = source.filter(|source| source.node.is_blank()) {
        source.expected_to_deploy("a path", &mut context.report);
        return None;
    }
    let text = match source.map(|source| (source, read_path(source, &mut context.report))) {
        Some((_, None)) => return None,
        Some((source, Some(text))) => Some((source, text)),
        None => None,
    };
    match (kind, text) {
        (BIND, Some((source, text))) if path::is_windows(text) => {
            source.problem("is a Windows path, and hosts run Linux", &mut context.report);
            None
        }
        (BIND, Some((source, text))) => bind_of(text, source, context),
        (BIND, None) => {
            field.problem("has no `source:`: add the host path to mount", &mut context.report);
            None
        }
        (VOLUME, Some((source, text))) if path::is_path(text) => {
            let message = "`type: volume` takes the name of a volume: use `type: bind` for a path";
            context.undefined(source.place(), message.to_owned());
            None
        }
        (VOLUME, Some((source, text))) => volume_of(text, source, context),
        (IMAGE, Some((source, _))) => {
            let source = crate::container::engine::image::read_reference(source, &mut context.report)?;
            Some(Mount { kind: IMAGE.to_owned(), source, read_only: true, ..Mount::default() })
        }
        (IMAGE, None) => {
            field.problem("has no `source:`: add the image to mount", &mut context.report);
            None
        }
        (_, Some((source, _))) if kind == TMPFS => {
            source.problem_at_key(
                "a tmpfs mount has no source: remove `source`, or change the `type`",
                &mut context.report,
            );
            None
        }
        _ => Some(Mount { kind: kind.to_owned(), ..Mount::default() }),
    }
}

fn read_key(entry: &Field, mount: &mut Mount, report: &mut Report) {
    match entry.key() {
        "read_only" if mount.kind == IMAGE => {
            if entry.boolean(report) == Some(false) {
                keys::not_yet(entry.key_place(), "read_only", "an image is always mounted read-only", report);
            }
        }
        "read_only" => mount.read_only = entry.boolean(report).unwrap_or(false),
        "consistency" => {
            entry.choice(&CONSISTENCIES.map(|name| (name, ())), report);
        }
        kind @ (BIND | VOLUME | TMPFS | IMAGE) if kind != mount.kind && !matches!(entry.node.value, Value::Null) => {
            keys::not_yet(entry.key_place(), kind, &format!("it requires `type: {kind}`"), report);
        }
        IMAGE => {
            for key in keys::acted(entry, &keys::IMAGE_MOUNT, report) {
                mount.subpath = read_path(&key, report).unwrap_or_default().to_owned();
            }
        }
        BIND => read_bind(entry, mount, report),
        VOLUME => {
            for key in keys::acted(entry, &keys::VOLUME_MOUNT, report) {
                mount.no_copy = key.boolean(report).unwrap_or(false);
            }
        }
        TMPFS => {
            for key in keys::acted(entry, &keys::TMPFS, report) {
                match key.key() {
                    "size" if quantity::is_zero_size(&key) => {}
                    "size" => mount.tmpfs_bytes = quantity::size_bytes(&key, MEMORY_MAX_BYTES, report).unwrap_or(0),
                    _ => mount.tmpfs_mode = read_mode(&key, report),
                }
            }
        }
        _ => {}
    }
}

fn read_bind(field: &Field, mount: &mut Mount, report: &mut Report) {
    for key in keys::acted(field, &keys::BIND, report) {
        match key.key() {
            "create_host_path" => mount.must_exist = !key.boolean(report).unwrap_or(true),
            "selinux" => mount.relabel = key.choice(&[("z", "z"), ("Z", "Z")], report).unwrap_or_default().to_owned(),
            _ => {
                let names = PROPAGATIONS.map(|name| (name, name));
                mount.propagation = key.choice(&names, report).unwrap_or_default().to_owned();
            }
        }
    }
}

/// Reads permission bits as Docker does: a string is octal, and a YAML integer without a leading zero is decimal.
pub(crate) fn read_mode(field: &Field, report: &mut Report) -> u32 {
    let expected = "permission bits in octal such as `0440` or `01777`";
    let Some(text) = field.text(expected, report) else { return 0 };
    let integer = field.node.integer();
    let mode = match integer {
        Some(integer) => u32::try_from(integer).ok().filter(|mode| *mode <= 0o7777),
        None => tmpfs::mode_of(text),
    };
    let Some(mode) = mode else {
        field.expected(expected, report);
        return 0;
    };
    if tmpfs::mode_of(text).is_some_and(|octal| octal != mode) {
        let message = format!(
            "`{text}` has no leading zero, so it is decimal as in Docker and sets mode 0{mode:o}: write `0{text}` if you \
             meant octal"
        );
        report.notice(field.place(), message);
    }
    mode
}

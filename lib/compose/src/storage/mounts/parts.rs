//! The parts that every form of a mount has: its kind, its source and its target.

use remuda_api::engine::Mount;

use crate::document::context::{Context, VolumeUse};
use crate::document::field::Field;
use crate::document::path;
use crate::document::problem::shown;
use crate::document::sources::Dialect;
use crate::storage::shipping;
use crate::variables::templates;

pub(super) const BIND: &str = "bind";

pub(super) const VOLUME: &str = "volume";

pub(super) const TMPFS: &str = "tmpfs";
pub(super) const IMAGE: &str = "image";

/// How mounts made later travel between the host and the container.
pub(super) const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// Said by Docker on a Mac about its virtual machine; nothing to do on Linux.
pub(super) const CONSISTENCIES: [&str; 4] = ["consistent", "cached", "delegated", "default"];

/// Adds a mount whose target no other has.
pub(super) fn add(field: &Field, mount: Mount, mounts: &mut Vec<Mount>, context: &mut Context) {
    if take_target(field, &mount.target, context) {
        mounts.push(mount);
    }
}

/// False if something of this service is there already (reported).
pub(crate) fn take_target(field: &Field, target: &str, context: &mut Context) -> bool {
    let Some(first) = context.mounted.insert(target.to_owned(), field.node.span) else { return true };
    let line = context.line(first, field.node.span);
    let message = format!("something is already mounted at {} ({line}): keep one of them", shown(target));
    field.deploy_problem(message, &mut context.report);
    false
}

/// A mount of `source`; None = a volume of the container's own.
pub(super) fn source_of(source: Option<&str>, field: &Field, context: &mut Context) -> Option<Mount> {
    match source {
        None => Some(Mount { kind: VOLUME.to_owned(), ..Mount::default() }),
        Some("") => {
            let message =
                "the source before the `:` is empty (is a variable not set?): expected a path or a volume name";
            field.problem(message, &mut context.report);
            None
        }
        Some(source) if path::is_path(source) => bind_of(source, field, context),
        Some(source) => volume_of(source, field, context),
    }
}

pub(super) fn bind_of(text: &str, field: &Field, context: &mut Context) -> Option<Mount> {
    templates::check(text, field, context);
    let source = path::on_host(text, field, context)?;
    if text.starts_with('~') {
        let message = shipping::not_copied(&context.directory(field.node.span));
        context.report.notice(field.place(), message);
    } else if !text.starts_with('/') {
        context.references.relative_binds.push((source.clone(), field.place()));
    }
    // Compose creates a missing source, and Swarm rejects it.
    let must_exist = context.dialect == Dialect::Swarm;
    Some(Mount { kind: BIND.to_owned(), source, must_exist, ..Mount::default() })
}

pub(super) fn volume_of(name: &str, field: &Field, context: &mut Context) -> Option<Mount> {
    if !is_volume_name(name) {
        let message = format!(
            "{} is neither a path nor a volume name: a path begins with `/`, `./` or `~/`, and a name contains only \
             letters, digits, `.`, `_` and `-`",
            shown(name)
        );
        context.undefined(field.place(), message);
        return None;
    }
    context.references.volumes.push(VolumeUse { name: name.to_owned(), driver: None, place: field.place() });
    Some(Mount { kind: VOLUME.to_owned(), source: name.to_owned(), ..Mount::default() })
}

/// What Docker calls a volume: at least a letter or digit, then those, `.`, `_`, `-`.
pub(crate) fn is_volume_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

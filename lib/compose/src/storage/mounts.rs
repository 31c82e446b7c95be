//! A service's `volumes`: what of the host, of volumes or of memory is at which path of its containers. `tmpfs` too.

use std::collections::HashMap;

use remuda_api::engine::Mount;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::keys;

use crate::document::path;
use crate::document::problem::shown;

use crate::document::report::Report;
use crate::document::value::Value;

mod long;
mod parts;
mod tmpfs;

pub(crate) use long::read_mode as read_bits;
use parts::{CONSISTENCIES, PROPAGATIONS, VOLUME, add, source_of};
pub(crate) use parts::{is_volume_name, take_target};
pub(crate) use tmpfs::read as read_tmpfs;

/// Reads the list under `volumes`. Of several mounts with one target, the last is used.
pub(crate) fn read(field: &Field, mounts: &mut Vec<Mount>, context: &mut Context) {
    let mut found = Vec::new();
    for item in field.items("a list of volumes such as `- data:/var/lib/data`", &mut context.report) {
        let mount = match item.node.value {
            Value::Map(_) => long::read(&item, context),
            _ => read_short(&item, context),
        };
        found.extend(mount.map(|mount| (item, mount)));
    }
    let last: HashMap<String, usize> =
        found.iter().enumerate().map(|(at, (_, mount))| (mount.target.clone(), at)).collect();
    for (at, (item, mount)) in found.into_iter().enumerate() {
        if last[&mount.target] == at {
            add(&item, mount, mounts, context);
        } else {
            let message = format!("this mount is ignored: a later one has the same target, {}", shown(&mount.target));
            context.report.notice(item.place(), message);
        }
    }
}

/// `[source:]target[:mode,…]`.
fn read_short(field: &Field, context: &mut Context) -> Option<Mount> {
    let text = field.line(keys::MOUNT.expected, &mut context.report)?;
    if path::is_windows(text) {
        let message = format!("{} is a Windows path, and hosts run Linux: use a path such as `./data`", shown(text));
        field.problem(message, &mut context.report);
        return None;
    }
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, modes) = match parts[..] {
        [target] => (None, target, ""),
        [source, target] => (Some(source), target, ""),
        [source, target, modes] => (Some(source), target, modes),
        _ => {
            let message = format!("{} has too many `:`: expected `source:target` or `source:target:ro`", shown(text));
            field.problem(message, &mut context.report);
            return None;
        }
    };
    let target = path::in_container(target, field, &mut context.report)?;
    let mut mount = source_of(source, field, context)?;
    mount.target = target;
    for mode in modes.split(',').filter(|_| parts.len() > 2) {
        read_mode(mode, &mut mount, field, &mut context.report);
    }
    Some(mount)
}

fn read_mode(mode: &str, mount: &mut Mount, field: &Field, report: &mut Report) {
    match mode {
        "rw" | "copy" => {}
        "ro" => mount.read_only = true,
        // A folder of the host is never filled from the image.
        "nocopy" => mount.no_copy = mount.kind == VOLUME,
        "z" | "Z" => mount.relabel = mode.to_owned(),
        _ if PROPAGATIONS.contains(&mode) => mount.propagation = mode.to_owned(),
        _ if CONSISTENCIES.contains(&mode) => {}
        _ => {
            let known = ["ro", "rw", "nocopy", "z", "Z"].into_iter().chain(PROPAGATIONS);
            let advice = match keys::nearest(mode, known) {
                Some(near) if near != mode => format!("did you mean `{near}`?"),
                _ => "expected `ro`, `rw`, `nocopy`, `z`, `Z` or a propagation mode such as `rslave`".to_owned(),
            };
            report.notice(field.place(), format!("unknown mode {} is ignored, as in Docker: {advice}", shown(mode)));
        }
    }
}

//! Bind mounts of project files that are copied to the hosts as configs.
//!
//! A relative bind mount refers to the machine that runs the command, and the container usually runs on another one.
//! [`select`] finds the mounts that can be copied, and [`ship`] replaces them once the caller has read the files.

use std::collections::{BTreeSet, HashMap};

use remuda_api::blob::{BlobFile, BlobSpec, CONTENT_MAX_BYTES, Content, FILES_PER_SERVICE_MAX};
use remuda_api::engine::Mount;
use remuda_api::names;
use remuda_api::spec::{ServiceSpec, StackSpec};

use crate::document::context::{Context, Shipping};
use crate::document::field::Field;
use crate::document::limits::{SHIPPED_FILES_MAX, SHIPPED_MOUNT_MAX_BYTES, SHIPPED_STACK_MAX_BYTES};
use crate::document::path;
use crate::document::problem::{Notice, Position, Problem, escaped, shown};
use crate::document::report::{self, Place};
use crate::document::value::Value;

/// A regular file at or below the source of a bind mount.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalFile {
    /// The path below the source. It is empty if the source is the file.
    pub path: String,
    pub content: Content,
    /// Permission bits.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

/// Returns the files at an absolute path, or the reason why they cannot be read. It may stop once it has exceeded
/// [`SHIPPED_FILES_MAX`] or [`SHIPPED_MOUNT_MAX_BYTES`].
pub type ReadTree<'a> = dyn Fn(&str) -> Result<Vec<LocalFile>, String> + 'a;

/// A bind mount that is to be copied.
#[derive(Clone, Debug, PartialEq)]
pub struct Shippable {
    service: String,
    mount: Mount,
    /// The source relative to the project, so that generated names do not depend on the location of the checkout.
    relative: String,
    /// Whether `x-remuda.ship_mounts` asks for it.
    is_required: bool,
    at: Position,
    field: String,
}

/// Reads `x-remuda.ship_mounts` of `service`.
pub(crate) fn read(field: &Field, service: &str, context: &mut Context) {
    let report = &mut context.report;
    let choice = if let Value::List(_) = field.node.value {
        let items = field.items("", report);
        let target = |item: &Field| path::in_container(item.line("a path in the container", report)?, item, report);
        Shipping::Targets(items.iter().filter_map(target).collect())
    } else if field.boolean(report) == Some(true) {
        Shipping::All
    } else {
        Shipping::Nothing
    };
    context.references.shipping.insert(service.to_owned(), (choice, field.place()));
}

/// Finds the mounts to copy, and warns about the other bind mounts with a relative source.
pub(crate) fn select(spec: &StackSpec, context: &mut Context) -> Vec<Shippable> {
    let binds = std::mem::take(&mut context.references.relative_binds);
    let choices = std::mem::take(&mut context.references.shipping);
    let places: HashMap<&str, &Place> = binds.iter().rev().map(|(source, place)| (source.as_str(), place)).collect();
    let is_relative = |mount: &Mount| mount.kind == "bind" && places.contains_key(mount.source.as_str());
    let is_required = |service: &str, mount: &Mount| match choices.get(service) {
        Some((Shipping::All, _)) => is_relative(mount),
        Some((Shipping::Targets(targets), _)) => is_relative(mount) && targets.contains(&mount.target),
        _ => false,
    };
    let all = || spec.services.iter().flat_map(|(name, one)| one.engine.mounts.iter().map(move |mount| (name, mount)));
    let writers = all().filter(|(name, mount)| is_relative(mount) && !mount.read_only && !is_required(name, mount));
    let written: BTreeSet<&str> = writers.map(|(_, mount)| mount.source.as_str()).collect();
    let (mut selected, mut kept) = (Vec::new(), BTreeSet::new());
    for (name, mount) in all().filter(|(_, mount)| is_relative(mount)) {
        let is_required = is_required(name, mount);
        let is_default = mount.read_only
            && mount.propagation.is_empty()
            && !matches!(choices.get(name), Some((Shipping::Nothing, _)))
            && context.may_read(&format!("{}/", mount.source))
            && !overlaps(&mount.source, &written);
        if is_required || is_default {
            selected.push((places[mount.source.as_str()], name, mount, is_required));
        } else {
            kept.insert(mount.source.as_str());
        }
    }
    for (_, place) in binds.iter().filter(|(source, _)| kept.contains(source.as_str())) {
        let message = not_copied(&context.directory(place.span));
        context.report.notice(place.clone(), message);
    }
    for (name, (choice, place)) in &choices {
        let (Shipping::Targets(targets), Some(service)) = (choice, spec.services.get(name)) else { continue };
        let known: BTreeSet<_> = service.engine.mounts.iter().filter(|m| is_relative(m)).map(|m| &m.target).collect();
        for target in targets.iter().filter(|target| !known.contains(target)) {
            let advice = "list the container path of a mount such as `./conf:/etc/app`";
            let message =
                format!("{} is not the target of a bind mount with a relative source: {advice}", shown(target));
            context.report.problem(place.clone(), message);
        }
    }
    selected.sort_by_key(|(place, ..)| place.span);
    let positions = report::positions(&context.files, selected.iter().map(|(place, ..)| place.span));
    let one = |((place, name, mount, is_required), at): ((&Place, &String, &Mount, bool), Position)| {
        let relative = mount.source.strip_prefix(context.sources.directory).unwrap_or(&mount.source).to_owned();
        Shippable { service: name.clone(), mount: mount.clone(), relative, is_required, at, field: place.field.clone() }
    };
    selected.into_iter().zip(positions).map(one).collect()
}

/// The warning for a bind mount that depends on the machine that runs the command.
pub(crate) fn not_copied(directory: &str) -> String {
    format!(
        "this bind mount is not copied to hosts, so its source must exist on the host that runs the container (relative \
         paths resolve against {directory}, and `~` against your home directory)"
    )
}

/// Whether a container writes at, above or below `source`. A copy would hide those writes from the reader.
fn overlaps(source: &str, written: &BTreeSet<&str>) -> bool {
    let inside = format!("{source}/");
    let mut above = source.match_indices('/').map(|(at, _)| &source[..at]).chain([source]);
    above.any(|folder| written.contains(folder))
        || written.range(inside.as_str()..).next().is_some_and(|other| other.starts_with(&inside))
}

/// Replaces each mount with its files. A mount that cannot be copied stays, with a warning or, if required, an error.
pub(crate) fn ship(spec: &mut StackSpec, all: Vec<Shippable>, read: &ReadTree) -> Result<Vec<Notice>, Vec<Problem>> {
    let (mut notices, mut problems) = (Vec::new(), Vec::new());
    let mut trees = HashMap::new();
    let (mut counted, mut left_bytes) = (BTreeSet::new(), SHIPPED_STACK_MAX_BYTES);
    let original = spec.services.clone();
    for one in all {
        let (source, Some(service)) = (&one.mount.source, spec.services.get(&one.service)) else { continue };
        let tree = trees.entry(source.clone()).or_insert_with(|| read(source).and_then(checked));
        let fitting = tree.as_ref().map_err(String::clone).and_then(|files| {
            let bytes = if counted.contains(source) { 0 } else { size_bytes(files) };
            if service.configs.len().max(service.secrets.len()) + files.len() > FILES_PER_SERVICE_MAX {
                return Err(format!("the service would have more than {FILES_PER_SERVICE_MAX} files"));
            }
            let too_much = || format!("the stack would copy more than {} MiB", SHIPPED_STACK_MAX_BYTES >> 20);
            left_bytes = left_bytes.checked_sub(bytes).ok_or_else(too_much)?;
            counted.insert(source.clone());
            Ok(files)
        });
        let why: String = match fitting {
            Ok(files) => {
                replace(spec, &one, files, &original[&one.service]);
                continue;
            }
            Err(why) => why.chars().flat_map(escaped).collect(),
        };
        let (source, at, field) = (shown(source), one.at, one.field);
        if one.is_required {
            let message = format!("cannot copy {source} to the hosts: {why}");
            problems.push(Problem { at, field, message });
        } else {
            let message =
                format!("{source} is not copied, so it must exist on the host that runs the container: {why}");
            notices.push(Notice { at, field, message });
        }
    }
    if problems.is_empty() { Ok(notices) } else { Err(problems) }
}

fn size_bytes(files: &[LocalFile]) -> usize {
    files.iter().map(|file| file.content.0.len()).sum()
}

/// The files in a stable order, if they are within the limits of one mount.
fn checked(mut files: Vec<LocalFile>) -> Result<Vec<LocalFile>, String> {
    files.sort_by(|one, other| one.path.cmp(&other.path));
    let named = |file: &LocalFile| if file.path.is_empty() { "it".to_owned() } else { shown(&file.path) };
    if files.is_empty() {
        Err("it contains no files".to_owned())
    } else if files.len() > SHIPPED_FILES_MAX {
        Err(format!("it contains more than {SHIPPED_FILES_MAX} files"))
    } else if let Some(file) = files.iter().find(|file| file.content.0.len() > CONTENT_MAX_BYTES) {
        Err(format!("{} is larger than {} KiB", named(file), CONTENT_MAX_BYTES >> 10))
    } else if size_bytes(&files) > SHIPPED_MOUNT_MAX_BYTES {
        Err(format!("it is larger than {} MiB", SHIPPED_MOUNT_MAX_BYTES >> 20))
    } else if let Some(file) = files.iter().find(|file| file.path.contains(':')) {
        Err(format!("the name of {} contains a `:`", named(file)))
    } else {
        Ok(files)
    }
}

/// `original` is the service before any of its mounts was replaced.
fn replace(spec: &mut StackSpec, one: &Shippable, files: &[LocalFile], original: &ServiceSpec) {
    let Some(service) = spec.services.get_mut(&one.service) else { return };
    let root = &one.mount.target;
    service.engine.mounts.retain(|mount| mount.target != *root);
    if files.iter().any(|file| !file.path.is_empty()) {
        // Like the bind mount, an empty file system hides what the image has in the directory.
        let (kind, target, read_only) = ("tmpfs".to_owned(), root.clone(), one.mount.read_only);
        let at = service.engine.mounts.partition_point(|mount| mount.tmpfs_options.is_empty());
        service.engine.mounts.insert(at, Mount { kind, target, read_only, tmpfs_mode: 0o755, ..Mount::default() });
    }
    let blobs = original.secrets.iter().chain(&original.configs).map(|file| &file.target);
    let others = original.engine.mounts.iter().map(|mount| &mount.target).chain(blobs);
    let covering: Vec<&String> = others.filter(|other| path::is_below(other, root)).collect();
    for file in files {
        let below = |base: &str| if file.path.is_empty() { base.to_owned() } else { format!("{base}/{}", file.path) };
        let (target, source) = (below(root), below(&one.relative));
        if covering.iter().any(|other| **other == target || path::is_below(&target, other)) {
            continue;
        }
        let (key, name) = blob_names(&spec.name, &source);
        let blob = BlobSpec { name: Some(name), content: Some(file.content.clone()), ..BlobSpec::default() };
        let mut mounted = BlobFile { source: key.clone(), target, ..BlobFile::default() };
        let is_private = file.mode & 0o004 == 0;
        if is_private {
            (mounted.uid, mounted.gid, mounted.mode) = (file.uid, file.gid, file.mode & 0o777);
        } else if file.mode & 0o111 != 0 {
            mounted.mode = 0o555;
        }
        // The API returns the content of a config, but never that of a secret.
        let (blobs, list) = match is_private || source.ends_with(".env") || source.ends_with(".key") {
            true => (&mut spec.secrets, &mut service.secrets),
            false => (&mut spec.configs, &mut service.configs),
        };
        blobs.insert(key, blob);
        list.push(mounted);
    }
}

/// The key and the full name of the config for the file at `relative`. Both fit the 64 bytes of a name.
fn blob_names(stack: &str, relative: &str) -> (String, String) {
    let file = relative.rsplit('/').next().unwrap_or(relative);
    let file: String = file.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c)).take(24).collect();
    let hash = names::stable_hash(&format!("{stack}/{relative}")) >> 16;
    let key = format!("{file}-{hash:012x}").trim_start_matches(['.', '_', '-']).to_owned();
    let name = format!("{stack:.24}_{key}");
    (key, name)
}

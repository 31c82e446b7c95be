//! Volumes of a stack: their names, and that what is mounted is declared.

use remuda_api::engine::Mount;
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_api::template;

use super::{Faults, shown};
pub use crate::volumes::name::check_name;
use crate::volumes::unnamed::{DISPOSABLE_LABEL, disposable_paths};

/// Mounts of one service: more than anybody has, and a bound on what one request can make a host do.
const MOUNTS_MAX: usize = 200;

pub(super) fn check(spec: &StackSpec, faults: &mut Faults) {
    for (key, volume) in &spec.volumes {
        let field = format!("volumes.{}", shown(key));
        let name = volume.full_name(&spec.name, key);
        let example = template::validate(&name).map_err(|why| format!("the name is not a valid template: {why}"));
        if let Err(why) = example.and_then(|example| check_name(&example)) {
            faults.add(&field, why);
        }
    }
    for (name, service) in &spec.services {
        mounts(name, service, spec, faults);
    }
}

fn mounts(name: &str, service: &ServiceSpec, spec: &StackSpec, faults: &mut Faults) {
    let all = &service.engine.mounts;
    let base = format!("services.{}.engine.mounts", shown(name));
    if all.len() > MOUNTS_MAX {
        return faults.add(base, format!("has {} mounts; the limit for a service is {MOUNTS_MAX}", all.len()));
    }
    for (index, mount) in all.iter().enumerate() {
        let at = |field: &str| format!("{base}[{index}].{field}");
        if let Some((field, why)) = fault(mount, spec) {
            faults.add(at(field), why);
        }
        let volume = spec.volumes.get(&mount.source).filter(|_| mount.kind == "volume");
        if !service.templates && volume.and_then(|volume| volume.name.as_ref()).is_some_and(|name| name.contains("{{"))
        {
            faults
                .add(at("source"), "the name of this volume is a template, and the service does not expand templates");
        }
        let is_allowed = |option: &&String| mount.kind == "tmpfs" && Mount::is_tmpfs_option(option);
        if let Some(option) = mount.tmpfs_options.iter().find(|option| !is_allowed(option)) {
            faults.add(at("tmpfs_options"), format!("`{}` is not a supported option of this mount", shown(option)));
        }
        if !mount.target.starts_with('/') {
            faults.add(at("target"), format!("`{}` is not an absolute path", shown(&mount.target)));
        }
        if all[..index].iter().any(|other| other.target == mount.target) {
            faults.add(at("target"), format!("`{}` is mounted twice", shown(&mount.target)));
        }
    }
}

fn fault(mount: &Mount, spec: &StackSpec) -> Option<(&'static str, String)> {
    match mount.kind.as_str() {
        "bind" if !mount.source.starts_with('/') => {
            Some(("source", format!("`{}` is not an absolute host path", shown(&mount.source))))
        }
        "volume" if !mount.source.is_empty() && !spec.volumes.contains_key(&mount.source) => {
            let name = shown(&mount.source);
            Some(("source", format!("there is no volume `{name}` in this stack: add it under `volumes:`")))
        }
        "tmpfs" if !mount.source.is_empty() => Some(("source", "must be empty for a tmpfs".into())),
        _ if !["", "z", "Z"].contains(&mount.relabel.as_str()) => Some(("relabel", "must be `z` or `Z`".into())),
        _ if !mount.relabel.is_empty()
            && (mount.source.is_empty() || mount.source.contains(':') || mount.target.contains(':')) =>
        {
            Some(("relabel", "Docker relabels only bind mounts and named volumes whose paths have no `:`".into()))
        }
        "image" if mount.source.is_empty() => Some(("source", "must name the image to mount".into())),
        "image" if !mount.read_only => Some(("read_only", "must be set, because an image cannot be written to".into())),
        "image" if mount.subpath.starts_with('/') || mount.subpath.split('/').any(|part| part == "..") => {
            Some(("subpath", "must be a relative path inside the image".into()))
        }
        "bind" | "volume" | "tmpfs" if !mount.subpath.is_empty() => Some(("subpath", "applies only to images".into())),
        "bind" | "volume" | "tmpfs" | "image" => None,
        other => Some(("kind", format!("`{}` is not a mount type: use bind, volume, tmpfs or image", shown(other)))),
    }
}

pub(super) fn check_disposable(service: &ServiceSpec, at: &super::service::At, faults: &mut Faults) {
    if let Some(path) = disposable_paths(service).find(|path| !path.starts_with('/')) {
        let field = if service.service_labels.contains_key(DISPOSABLE_LABEL) { "service_labels" } else { "labels" };
        let why = "list the container paths of disposable data, such as `/cache,/var/log/app`";
        faults.add(at(field), format!("{DISPOSABLE_LABEL}: `{}` is not an absolute path: {why}", shown(path)));
    }
}

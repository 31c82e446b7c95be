//! Edits of the stack that concern several services, or that only some features notice.

use remuda_api::blob::Content;
use remuda_api::spec::{ServiceSpec, StackSpec};

use super::focus::Focus;
use super::settings::{self, JOB, PRIMARY, SIDEKICK};
use super::wish::one_in;
use crate::random::Random;

#[derive(Clone, Copy, Debug)]
pub enum Release {
    /// A program that passes its health command, but never listens or soon stops to.
    Unreachable,
    /// New versions of the primary and its sidekick, of which one may be broken.
    Group,
    /// Adds or removes the sidekick.
    Sidekick,
    /// Gives a service another name, under which it mounts the same volumes.
    Rename,
    /// New contents of the secret and the config.
    Secrets,
    Job,
}

/// Edits `file`, and describes the edit. The result must be deployed with `--prune`.
pub fn edit(file: &mut StackSpec, release: Release, version: u64, focus: Focus, random: &mut Random) -> String {
    let mut set = |name: &str, fault: &str| {
        file.services.get_mut(name).into_iter().for_each(|spec| set_version(spec, version, fault));
        format!("{name}: version {version} {fault}")
    };
    match release {
        Release::Unreachable => set(PRIMARY, random.pick(&["deaf", "deaf", "deaf-later"])),
        Release::Job => set(JOB, random.pick(&["", "", "ends"])),
        Release::Group => {
            let (primary, sidekick) = random.pick(&[("", ""), ("", "ends"), ("", "ends-later"), ("ends", "")]);
            format!("{}, {}", set(PRIMARY, primary), set(SIDEKICK, sidekick))
        }
        Release::Sidekick if file.services.remove(SIDEKICK).is_some() => {
            file.services.values_mut().for_each(|spec| spec.sidekicks.clear());
            "sidekick removed".into()
        }
        Release::Sidekick => {
            settings::add_sidekick(file, focus, random);
            "sidekick added".into()
        }
        Release::Rename => rename(file, random),
        Release::Secrets => {
            let blobs = file.secrets.values_mut().chain(file.configs.values_mut());
            blobs.for_each(|blob| blob.content = Some(Content(version.to_string().into_bytes())));
            format!("secrets of version {version}")
        }
    }
}

fn set_version(spec: &mut ServiceSpec, version: u64, fault: &str) {
    spec.environment = [("VERSION".to_owned(), version.to_string())].into();
    spec.environment.extend((!fault.is_empty()).then(|| ("FAULT".to_owned(), fault.to_owned())));
}

/// The other name of a service is its name with or without a `2` at the end.
pub fn other_name(name: &str) -> String {
    name.strip_suffix('2').map_or_else(|| format!("{name}2"), str::to_owned)
}

fn rename(file: &mut StackSpec, random: &mut Random) -> String {
    let is_movable = |(name, spec): &(&String, &ServiceSpec)| !spec.engine.mounts.is_empty() && *name != SIDEKICK;
    let names: Vec<String> = file.services.iter().filter(is_movable).map(|(name, _)| name.clone()).collect();
    let Some(old) = names.iter().find(|_| one_in(random, 2)).or(names.first()) else { return "no rename".into() };
    let new = other_name(old);
    if let Some(spec) = file.services.remove(old) {
        file.services.insert(new.clone(), spec);
    }
    for spec in file.services.values_mut() {
        if let Some(condition) = spec.depends_on.remove(old) {
            spec.depends_on.insert(new.clone(), condition);
        }
        let rules = spec.balancer.iter_mut().flat_map(|balancer| &mut balancer.rules).map(|rule| &mut rule.service);
        let rules = rules.chain(spec.proxy.iter_mut().flat_map(|proxy| &mut proxy.rules).map(|rule| &mut rule.service));
        let links = spec.links.iter_mut().chain(spec.external.iter_mut().flat_map(|alias| &mut alias.services));
        for target in rules.chain(links.map(|link| &mut link.service)).filter(|target| *target == old) {
            target.clone_from(&new);
        }
    }
    format!("{old}: renamed to {new}")
}

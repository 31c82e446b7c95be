//! Validates the `backup`, `standby` and `snapshot` settings of a stack's volumes.

use std::ops::RangeInclusive;

use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec, VolumeSpec};
use remuda_api::volume::spec::{
    BackupSpec, COMMAND_TIMEOUT_MS, MAX_PAUSE_MS, STANDBY_EVERY_MS, SnapshotSpec, check_command,
};
use remuda_api::{names, template, units};

use super::Faults;
use crate::replicas::templates::{self, Scope};
use crate::state::{Service, State};
use crate::text::shown;
use crate::volumes;
use crate::volumes::operations::settings;
use crate::volumes::options::{self, Place};

/// A service by name.
type Named<'a> = (&'a str, &'a ServiceSpec);

pub(super) fn check(state: &State, spec: &StackSpec, prune: bool, faults: &mut Faults) {
    for (key, volume) in spec.volumes.iter().filter(|(_, volume)| settings::has_any(volume)) {
        let field = format!("volumes.{}", shown(key));
        let kept = state.services_of(&spec.name).filter(|one| !prune && !one.removing);
        let kept = kept.filter(|one| !spec.services.contains_key(&one.name)).map(|one| (one.name.as_str(), &one.spec));
        let services: Vec<Named> = spec.services.iter().map(|(name, one)| (name.as_str(), one)).chain(kept).collect();
        let users: Vec<Named> =
            services.iter().copied().filter(|(_, one)| volumes::keys(one).contains(key.as_str())).collect();
        if let Some(why) = obstacle(state, spec, (key, volume), &users, &services) {
            faults.add(&field, format!("cannot have `backup`, `standby` or `snapshot`, because {why}"));
            continue;
        }
        if let Some(wanted) = &volume.backup {
            let stored = state.stacks.get(&spec.name).and_then(|stack| stack.volumes.get(key)?.backup.as_ref());
            backup(state, wanted, stored, &format!("{field}.backup"), faults);
            verify(wanted, &users, &format!("{field}.backup.verify"), faults);
        }
        if let Some(standby) = &volume.standby {
            range(standby.every_ms, &STANDBY_EVERY_MS, format!("{field}.standby.every_ms"), faults);
            if options::place(volume) == Place::Host {
                faults.add(format!("{field}.standby"), "a volume at a host path cannot fail over: use `backup`");
            }
            host(standby.host.as_ref(), &format!("{field}.standby"), faults);
        }
        if let Some(wanted) = &volume.snapshot {
            snapshot(wanted, &users, &format!("{field}.snapshot"), faults);
        }
    }
}

/// Why the volume has no data on one host that this stack may copy.
fn obstacle(
    state: &State,
    spec: &StackSpec,
    (key, volume): (&str, &VolumeSpec),
    users: &[Named],
    services: &[Named],
) -> Option<String> {
    let name = volume.full_name(&spec.name, key);
    let record = state.volumes.get(&name);
    match options::place(record.and_then(|record| record.created.as_ref()).unwrap_or(volume)) {
        Place::Own | Place::Host => {}
        Place::Memory => return Some("a tmpfs has no lasting data".into()),
        Place::Network | Place::Driver => {
            return Some("its data is not on a host: use the tools of its storage".into());
        }
    }
    let is_global = |user: &str| {
        let primary = |(name, one): &&Named| *name == user || one.sidekicks.iter().any(|sidekick| sidekick == user);
        services.iter().filter(primary).any(|(_, one)| one.mode == ServiceMode::Global)
    };
    if let Some((user, _)) = users.iter().find(|(user, _)| is_global(user)) {
        return Some(format!("service {} is global, so each host has a volume of its own", shown(user)));
    }
    let is_per_task = |(_, one): &Named| {
        templates::scope(&Service { spec: (*one).clone(), ..Service::default() }, &name) == Scope::Container
    };
    if template::is_template(&name) && users.iter().any(is_per_task) {
        return Some("its name depends on the host or the task".into());
    }
    let record = record?;
    let other = match state.stacks.contains_key(&record.stack) {
        true => record.stack.as_str(),
        false => settings::of(state, record)?.stack,
    };
    (other != spec.name).then(|| format!("stack {other} manages volume {name}: set them there"))
}

fn backup(state: &State, wanted: &BackupSpec, stored: Option<&BackupSpec>, field: &str, faults: &mut Faults) {
    // A restore of the server can lose a target. That must not prevent a rollback.
    if !state.volume_targets.contains_key(&wanted.target) && stored.is_none_or(|old| old.target != wanted.target) {
        let target = shown(&wanted.target);
        let why =
            format!("there is no backup target `{target}`: add it with `remuda volume target add NAME REPOSITORY`");
        faults.add(format!("{field}.target"), why);
    }
    match settings::calendar(wanted) {
        Some(Err((part, why))) => {
            faults.add(format!("{field}.{}", if part == "cron" { "schedule" } else { part }), why)
        }
        Some(Ok(calendar)) if calendar.next_ms(0).is_none() => {
            faults.add(format!("{field}.schedule"), "is never due: check its day and month");
        }
        None if wanted.keep.counts().next().is_some() => {
            faults.add(format!("{field}.keep"), "applies only to scheduled backups: add `schedule`, or remove it");
        }
        _ => {}
    }
}

fn snapshot(wanted: &SnapshotSpec, users: &[Named], field: &str, faults: &mut Faults) {
    range(wanted.max_pause_ms, &MAX_PAUSE_MS, format!("{field}.max_pause_ms"), faults);
    range(wanted.command_timeout_ms, &COMMAND_TIMEOUT_MS, format!("{field}.command_timeout_ms"), faults);
    for (part, argv) in [("before", &wanted.before), ("after", &wanted.after)] {
        if let Err(why) = check_command(argv) {
            faults.add(format!("{field}.{part}"), why);
        }
    }
    let has_commands = !wanted.before.is_empty() || !wanted.after.is_empty();
    let why = match &wanted.service {
        Some(_) if !has_commands => Some("has no effect without `before` or `after`: remove it".to_owned()),
        service => service_error(service.as_ref(), users, "the commands").filter(|_| has_commands),
    };
    why.into_iter().for_each(|why| faults.add(format!("{field}.service"), why));
}

fn verify(backup: &BackupSpec, users: &[Named], field: &str, faults: &mut Faults) {
    let Some(wanted) = &backup.verify else { return };
    match settings::drill_calendar(backup) {
        Some(Err(("cron", why))) => faults.add(format!("{field}.schedule"), why),
        // With a schedule, the backup has reported it.
        Some(Err((part, why))) if backup.schedule.is_none() => {
            faults.add(field.replace(".verify", &format!(".{part}")), why)
        }
        Some(Ok(calendar)) if calendar.next_ms(0).is_none() => {
            faults.add(format!("{field}.schedule"), "is never due: check its day and month");
        }
        _ => {}
    }
    if let Err(why) = check_command(&wanted.command) {
        faults.add(format!("{field}.command"), why);
    }
    if let Some(timeout_ms) = wanted.timeout_ms {
        range(timeout_ms, &COMMAND_TIMEOUT_MS, format!("{field}.timeout_ms"), faults);
    }
    host(wanted.host.as_ref(), field, faults);
    if let Some(why) = service_error(wanted.service.as_ref(), users, "a drill") {
        faults.add(format!("{field}.service"), why);
    }
}

/// Why `service` does not select one of the services that mount a volume, in which `what` is to run.
fn service_error(service: Option<&String>, users: &[Named], what: &str) -> Option<String> {
    let listed = users.iter().map(|(name, _)| shown(name)).collect::<Vec<_>>().join(", ");
    Some(match service {
        _ if users.is_empty() => format!("no service of this stack mounts the volume, so {what} cannot run"),
        Some(service) if users.iter().all(|(name, _)| name != service) => {
            format!("`{}` does not mount the volume: choose one of {listed}", shown(service))
        }
        None if users.len() > 1 => format!("is required, because several services mount the volume: {listed}"),
        _ => return None,
    })
}

/// The host need not exist yet, so that a stack can be deployed to a fleet that is being rebuilt.
fn host(host: Option<&String>, field: &str, faults: &mut Faults) {
    if host.is_some_and(|host| host.is_empty() || host.len() > 4 * names::LABEL_MAX_BYTES) {
        faults.add(format!("{field}.host"), "is not a host name: omit it to let the server choose");
    }
}

fn range(value_ms: u64, allowed: &RangeInclusive<u64>, field: String, faults: &mut Faults) {
    if !allowed.contains(&value_ms) {
        let [least, most] = [*allowed.start(), *allowed.end()].map(units::duration_ms);
        faults.add(field, format!("must be between {least} and {most}"));
    }
}

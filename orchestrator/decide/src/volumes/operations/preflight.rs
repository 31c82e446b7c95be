//! The first step of an operation: it checks the target, the space and the host paths before anything stops.

use remuda_api::engine::Mount;
use remuda_api::template;
use remuda_api::units::bytes_rounded_up;
use remuda_api::volume::CHECKS_FEATURE;
use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_api::volume::target::Repository;
use remuda_api::volume::task::Work;

use super::advance::{Flow, STEP_MAX_MS, Step, run_task};
use super::group::{self, Names};
use super::{capture, hold, hosts, ids, images, switch};
use crate::state::{Operation, State};
use crate::volumes::mounts::is_written;
use crate::volumes::unnamed;

/// Measuring a volume with many files takes a while.
const CHECK_MAX_MS: u64 = 6 * STEP_MAX_MS;

/// The node ID of the host that checks.
pub(super) fn host(operation: &Operation) -> u32 {
    if operation.to == 0 { operation.from } else { operation.to }
}

/// Starts the check, or the first step after it if there is nothing to check or an agent or server is too old.
pub(super) fn begin(state: &mut State, operation: &mut Operation, now_ms: u64) {
    operation.bind_sources = bind_sources(state, operation);
    let is_needed = operation.kind == OperationKind::Backup || !operation.bind_sources.is_empty();
    match is_needed && state.has_feature(host(operation), CHECKS_FEATURE) && !hosts::has_older_server(state) {
        true => operation.enter(OperationStep::Checking, Some(CHECK_MAX_MS), now_ms),
        false => proceed(state, operation, now_ms),
    }
}

pub(super) fn proceed(state: &mut State, operation: &mut Operation, now_ms: u64) {
    match operation.is_replacing() {
        true => switch::begin(state, operation, now_ms),
        false => capture::begin(state, operation, now_ms),
    }
}

/// The host paths that the containers mount, if they are to run on another host. Docker would create empty directories.
fn bind_sources(state: &State, operation: &Operation) -> Vec<String> {
    let leaving =
        operation.volumes.iter().filter(|volume| operation.to != 0 && ![0, operation.to].contains(&volume.node_id));
    let names: Names = leaving.map(|volume| volume.name.clone()).collect();
    if names.is_empty() {
        return Vec::new();
    }
    // The user has agreed to leave that data, or will be asked to at the failover.
    let leaves_data = operation.leave_other_data || operation.kind == OperationKind::Standby;
    let units = group::units(state);
    let services = units.iter().filter(|unit| unit.uses(&names)).flat_map(|unit| unit.services(state));
    let needed = services.flat_map(|service| {
        let may_be_empty = move |mount: &Mount| {
            is_written(mount)
                && !mount.must_exist
                && (leaves_data || unnamed::is_disposable(&service.spec, &mount.target))
        };
        service.spec.engine.mounts.iter().filter(move |mount| mount.kind == "bind" && !may_be_empty(mount))
    });
    // The agent can put a socket of its own in the place of Docker's.
    let fixed = needed.filter(|mount| !template::is_template(&mount.source) && !mount.source.ends_with("/docker.sock"));
    fixed.map(|mount| mount.source.clone()).collect::<Names>().into_iter().collect()
}

pub(super) fn work(operation: &Operation) -> Work {
    let is_backup = operation.kind == OperationKind::Backup;
    Work::Preflight {
        repository: is_backup.then(Repository::default),
        bind_sources: operation.bind_sources.clone(),
        copy_of: if is_backup && !operation.is_direct { ids::refs(operation) } else { Vec::new() },
    }
}

pub(super) fn step(state: &mut State, operation: &mut Operation, now_ms: u64) -> Step {
    match run_task(state, operation) {
        // A copy on a host that cannot run the service yet is better than none.
        Err(Flow::Failed(why)) if operation.kind == OperationKind::Standby => images::warn_of_failover(operation, &why),
        Err(flow) => return Err(flow),
        Ok(outcome) => {
            if let Some(lacks_bytes) = outcome.lacks_bytes.filter(|_| operation.kind == OperationKind::Backup) {
                require_idle(state, operation, lacks_bytes)?;
                operation.is_direct = true;
                operation.capture.iter_mut().for_each(|capture| capture.stops = false);
            }
        }
    }
    proceed(state, operation, now_ms);
    Ok(())
}

/// Volumes that no container uses can be read directly, without the consent to a long stop.
fn require_idle(state: &State, operation: &Operation, lacks_bytes: u64) -> Step {
    if hold::users(state, operation).iter().all(|user| !user.is_alive() && (user.is_done || !user.is_wanted())) {
        return Ok(());
    }
    Err(Flow::Failed(format!(
        "{} needs {} more free space for a copy of the volumes: free it, stop their services first, or set `snapshot: \
         {{mode: direct}}`",
        operation.from_host,
        bytes_rounded_up(lacks_bytes)
    )))
}

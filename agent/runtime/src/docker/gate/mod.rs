//! Starts a container on the overlay without a holder.
//!
//! The container's entrypoint is the gate (`hold/gate.rs`), a small static program. Docker starts it in an empty network
//! namespace, the agent connects that namespace, and the gate then executes the application in its own process. While the
//! gate waits, the unit counts as created and not as running. Docker's own network set-up, which costs more than the rest
//! of a start, is turned off, so the agent also supplies `/etc/hosts` and `/etc/resolv.conf`, and from Engine 28 on
//! `/etc/hostname`.

mod files;
mod job;
pub(super) mod process;
#[cfg(test)]
mod tests;

use std::path::Path;

use bollard::models::{ContainerCreateBody, ImageConfig, SystemInfo};
use remuda_agent_model::action::UnitSpec;

pub(super) use files::remove_empty_sources;

/// The gate's path in a container. `/dev` is a tmpfs, so the mount point leaves no trace in the container's file system.
pub(super) const PATH: &str = "/dev/remuda-gate";

/// Whether an engine runs the gate as an ordinary process that can use root's files.
pub(super) fn suits_engine(info: &SystemInfo) -> bool {
    const RUNTIMES: [&str; 4] = ["runc", "crun", "nvidia", "io.containerd.runc.v2"];
    let is_remapped = |option: &String| option.contains("name=userns") || option.contains("name=rootless");
    // Under no-new-privileges, a program gets only those file capabilities that the process before it had.
    let is_restricted = |option: &String| is_remapped(option) || option.contains("name=no-new-privileges");
    info.default_runtime.as_deref().is_some_and(|runtime| RUNTIMES.contains(&runtime))
        && !info.security_options.iter().flatten().any(is_restricted)
}

/// Whether a container behaves the same behind a gate as with a holder.
fn suits_unit(spec: &UnitSpec) -> bool {
    let engine = &spec.engine;
    spec.network_mode == "managed"
        && !spec.needs_holder
        // The hooks need the network before the container starts.
        && engine.pre_start.is_empty()
        && engine.oci_runtime.is_empty()
        // A profile may forbid the gate.
        && engine.security_opt.is_empty()
        // Docker completes such a resolver configuration with the host's.
        && engine.dns.is_empty()
        && !files::is_mounted_at(spec, "/dev")
        && files::hosts(spec).is_some()
}

/// Turns the body of a container that joins its holder into one that starts behind the gate.
fn wrap(body: &mut ContainerCreateBody, spec: &UnitSpec, image: ImageConfig, folder: &Path) -> Result<(), String> {
    // Docker's rules: an entrypoint discards the image's command, and an entrypoint of one empty word is none.
    let has_entrypoint = body.entrypoint.as_ref().is_some_and(|words| !words.is_empty());
    let own_command = body.cmd.take().filter(|words| !words.is_empty());
    let command = own_command.or(image.cmd.filter(|_| !has_entrypoint)).unwrap_or_default();
    let mut entrypoint = body.entrypoint.take().or(image.entrypoint).filter(|words| *words != [""]).unwrap_or_default();
    if entrypoint.is_empty() && command.is_empty() {
        return Err(format!("no command specified: image {} has none, so set `command`", spec.image));
    }
    entrypoint.insert(0, PATH.to_owned());
    (body.entrypoint, body.cmd, body.network_disabled) = (Some(entrypoint), Some(command), Some(true));
    let engine = &spec.engine;
    body.hostname = files::hostname(spec).map(str::to_owned);
    body.domainname = Some(engine.domainname.clone()).filter(|name| !name.is_empty());
    let host = body.host_config.get_or_insert_default();
    host.network_mode = Some("none".into());
    for (key, value) in engine.sysctls.iter().map(|pair| pair.split_once('=').unwrap_or((pair, ""))) {
        host.sysctls.get_or_insert_default().insert(key.to_owned(), value.to_owned());
    }
    host.binds.get_or_insert_default().extend(files::binds(spec, folder).chain([files::program_bind(folder)]));
    Ok(())
}

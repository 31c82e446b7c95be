//! Decides which services receive the read-only Docker socket, and how long a proxy that polls it needs to see a change.

use remuda_api::engine::Mount;
use remuda_api::image::Reference;
use remuda_api::link::docker_api::MOUNT_KIND;
use remuda_api::spec::{DockerSocket, ServiceSpec, StackSpec};

use crate::state::{Container, State};
use crate::text::shown;

/// Well-known images that work on their own host's containers, which the Swarm API does not show.
const ENGINE_IMAGES: [&str; 9] = [
    "amir20/dozzle",
    "containrrr/watchtower",
    "drone/drone-runner-docker",
    "gitlab/gitlab-runner",
    "gliderlabs/logspout",
    "nickfedor/watchtower",
    "portainer/agent",
    "swarmpit/agent",
    "woodpeckerci/woodpecker-agent",
];
const ENGINE_DATA_DIR: &str = "/var/lib/docker";
/// Traefik's default polling interval.
const POLL_DEFAULT_MS: u64 = 15_000;
/// A longer interval would hold up updates for too long.
const POLL_MAX_MS: u64 = 300_000;
/// Traefik applies at most one configuration in 2 s. The rest is for the poll itself.
const POLL_MARGIN_MS: u64 = 5_000;

/// Applies the environment's setting to the services of a stack that is being deployed, and adds the mount to those
/// that choose a socket without one. Returns warnings.
pub fn resolve(state: &State, stack: &mut StackSpec) -> Vec<String> {
    let setting = state.fleet.settings.docker_socket;
    let warning = |(name, spec): (&String, &mut ServiceSpec)| {
        resolve_service(setting, spec).map(|text| format!("service {} {text}", shown(name)))
    };
    stack.services.iter_mut().filter_map(warning).collect()
}

fn resolve_service(setting: DockerSocket, spec: &mut ServiceSpec) -> Option<String> {
    let is_mounted = spec.engine.mounts.iter().any(DockerSocket::is_source_of);
    if spec.docker_socket.is_some() && !is_mounted {
        let path = DockerSocket::PATH.to_owned();
        spec.engine.mounts.push(Mount { kind: "bind".into(), source: path.clone(), target: path, ..Mount::default() });
    }
    if spec.docker_socket.is_some() || !is_mounted {
        return None;
    }
    match (setting, engine_need(spec)) {
        (DockerSocket::Engine, _) => uses_swarm_provider(spec).then(|| {
            "uses Traefik's Swarm provider, but its host's engine does not know this fleet's services: run `remuda env \
             set docker_socket=read-only` and deploy again"
                .to_owned()
        }),
        (DockerSocket::ReadOnly, Some(reason)) => Some(format!(
            "keeps its host's engine although docker_socket=read-only, because {reason}; to override this, set \
             `x-remuda: {{docker_socket: read-only}}`"
        )),
        (DockerSocket::ReadOnly, None) => {
            spec.docker_socket = Some(DockerSocket::ReadOnly);
            let text = "receives the read-only Swarm API as its Docker socket (docker_socket=read-only); if it needs \
                        its host's engine, set `x-remuda: {docker_socket: engine}`";
            Some(text.to_owned())
        }
    }
}

/// Why a service evidently needs the engine itself.
fn engine_need(spec: &ServiceSpec) -> Option<&'static str> {
    let repository = Reference::of(spec.image.as_deref().unwrap_or_default()).repository();
    let is_known =
        |known: &&str| repository.strip_suffix(known).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
    let is_engine_data = |mount: &Mount| {
        mount.kind == "bind" && mount.source.starts_with(ENGINE_DATA_DIR) && {
            let rest = &mount.source[ENGINE_DATA_DIR.len()..];
            ["", "/volumes", "/containers"].contains(&rest.trim_end_matches('/'))
        }
    };
    if spec.engine.privileged {
        Some("it is privileged")
    } else if spec.engine.mounts.iter().any(is_engine_data) {
        Some("it mounts the engine's data directory")
    } else {
        ENGINE_IMAGES.iter().any(is_known).then_some("its image is known to need the engine")
    }
}

/// Traefik's static options from the command line and the environment, with names such as `providers.swarm.endpoint`.
fn traefik_options(spec: &ServiceSpec) -> impl Iterator<Item = (String, &str)> {
    let arguments = spec.entrypoint.iter().chain(&spec.command).flatten();
    let flags =
        arguments.filter_map(|word| word.strip_prefix("--")).map(|flag| flag.split_once('=').unwrap_or((flag, "")));
    let variables =
        spec.environment.iter().filter_map(|(key, value)| Some((key.strip_prefix("TRAEFIK_")?, value.as_str())));
    flags.chain(variables).map(|(name, value)| (name.to_ascii_lowercase().replace('_', "."), value))
}

fn uses_swarm_provider(spec: &ServiceSpec) -> bool {
    let is_swarm = |name: &str| name.starts_with("providers.swarm") || name == "providers.docker.swarmmode";
    traefik_options(spec).any(|(name, value)| is_swarm(&name) && value != "false")
}

fn poll_interval_ms(spec: &ServiceSpec) -> u64 {
    let names = ["providers.swarm.refreshseconds", "providers.docker.swarmmoderefreshseconds"];
    let configured = traefik_options(spec).find(|(name, _)| names.contains(&name.as_str())).and_then(|(_, value)| {
        let (number, unit_ms) = value.strip_suffix('m').map_or((value.trim_end_matches('s'), 1_000), |n| (n, 60_000));
        Some(number.parse::<u64>().ok()?.saturating_mul(unit_ms))
    });
    configured.unwrap_or(POLL_DEFAULT_MS).min(POLL_MAX_MS)
}

/// The mount that a host receives in place of `mount`. It does not name the host's socket, so no agent can mount that.
pub fn assigned_mount(mount: &Mount) -> Mount {
    Mount { kind: MOUNT_KIND.into(), target: mount.target.clone(), read_only: true, ..Mount::default() }
}

/// The services that have the read-only socket, any of which may be a proxy that polls it.
pub struct Pollers(Vec<(u32, u64)>);

impl Pollers {
    /// Finds them, each with its polling interval.
    pub fn of(state: &State) -> Pollers {
        let services =
            state.services.values().filter(|service| service.is_active() && service.spec.has_read_only_socket());
        Pollers(services.map(|service| (service.id, poll_interval_ms(&service.spec))).collect())
    }

    /// How long a draining container must accept new connections, because Traefik may still route to it. 0 if it need not.
    pub fn hold_ms(&self, state: &State, container: &Container) -> u64 {
        let others = self.0.iter().filter(|(id, _)| *id != container.service_id);
        let Some(interval_ms) = others.map(|(_, interval_ms)| *interval_ms).max() else { return 0 };
        let Some(service) = state.services.get(&container.service_id) else { return 0 };
        let spec = &service.spec;
        let labels = || spec.service_labels.iter().filter(|(key, _)| key.starts_with("traefik."));
        let is_routed =
            labels().next().is_some() && !labels().any(|(key, value)| key == "traefik.enable" && value == "false");
        // Without another container to switch to, waiting would only delay the replacement.
        let has_alternative = || state.containers_of(service.id).any(|other| other.is_serving());
        if is_routed && spec.drain_timeout_ms > 0 && container.is_running() && has_alternative() {
            (interval_ms + POLL_MARGIN_MS).max(spec.drain_timeout_ms)
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests;

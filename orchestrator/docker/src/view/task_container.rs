//! Docker's `Container`: the container of a task, on whichever host it runs.

use std::collections::BTreeMap;

use http::StatusCode;
use regex::Regex;
use remuda_api::moment::{rfc3339, unix_ns};
use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::{NetworkMode, PublishMode, RestartPolicy, ServiceSpec};
use remuda_decide::state::{Container, State, replica_name};
use remuda_decide::view::{shown_health, shown_state};
use serde_json::{Map, Value, json};

use super::container::container_spec;
use super::task::{Record, Task, tasks_of};
use super::{View, spec};
use crate::error::{Error, Result};
use crate::json::{Object, map};
use crate::names::{self, HOST_NETWORK};
use crate::request::Target;

const FILTERS: [&str; 10] =
    ["ancestor", "exited", "health", "id", "is-task", "label", "name", "network", "status", "volume"];
const ID_LEN_BYTES: usize = 64;
/// Go's zero time.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// A task has a container once it is in a host's assignment.
pub(crate) fn exists(task: &Task) -> bool {
    task.current_record().is_none_or(|container| container.node_id != 0 && container.is_told())
}

/// Also those of removed services, while they stop.
fn all(view: View<'_>) -> impl Iterator<Item = Task<'_>> {
    let services = view.state.services.values().filter(move |service| view.may_see(&service.stack));
    services.flat_map(move |service| tasks_of(view.state, service)).filter(exists)
}

/// Finds a container by its ID, Docker's name, Remuda's name or a prefix of its ID.
pub(crate) fn find<'a>(view: View<'a>, wanted: &str) -> Result<Task<'a>> {
    let named = view.state.container_named(wanted).filter(|container| view.may_see(&container.stack));
    let named = named.and_then(|one| Some(Task::current(view.state.services.get(&one.service_id)?, one)));
    if let Some(task) = named.filter(exists) {
        return Ok(task);
    }
    // A name contains dots, so it is never a prefix of an ID.
    let is_id = wanted.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_prefix = is_id && wanted.len() < ID_LEN_BYTES;
    let mut found =
        all(view).filter(|task| if is_id { task.container_id().starts_with(wanted) } else { task.name() == wanted });
    match (found.next(), if is_prefix { found.next() } else { None }) {
        (Some(task), None) => Ok(task),
        // Clients recognise these words.
        (None, _) => Err(Error {
            status: StatusCode::NOT_FOUND,
            message: format!("No such container: {}", wanted.escape_debug()),
        }),
        _ => Err(Error::invalid(format!("container {wanted} is ambiguous: use the full ID"))),
    }
}

/// The task with this ID in a later snapshot, if its container is still on its host.
pub(crate) fn follow<'a>(state: &'a State, key: &str, task_id: &str) -> Option<Task<'a>> {
    let container = state.containers.get(key)?;
    Some(Task::current(state.services.get(&container.service_id)?, container)).filter(|task| task.id == task_id)
}

/// The task with this ID in the history of its replica.
pub(crate) fn past<'a>(state: &'a State, key: &str, task_id: &str) -> Option<Task<'a>> {
    let history = state.histories.get(replica_name(key))?;
    let service = state.services.get(&history.service_id)?;
    history.containers.iter().rev().map(|past| Task::past(service, history.replica, past)).find(|one| one.id == task_id)
}

/// The exit code of the run of container `key` that began at `started`, if it is among the recent ones of its host.
pub(crate) fn recent_exit_code(state: &State, node_id: u32, key: &str, started: &str) -> Option<i32> {
    let mut exits = state.live.get(&node_id)?.exits.iter();
    exits.find(|exit| exit.name == key && exit.started == started).map(|exit| exit.code)
}

impl<'a> Task<'a> {
    pub fn current_record(&self) -> Option<&'a Container> {
        match self.record {
            Record::Current(container) => Some(container),
            Record::Past(_) => None,
        }
    }

    pub fn spec(&self) -> &'a ServiceSpec {
        self.service.spec_as_of(self.spec_revision)
    }

    pub fn image(&self) -> &'a str {
        let image = if let Record::Past(past) = self.record { &past.image } else { &self.spec().image };
        image.as_deref().unwrap_or_default()
    }

    /// `created`, `running`, `exited`, or `dead` if its host is.
    pub fn status(&self, state: &State) -> &'static str {
        let Some(container) = self.current_record() else { return "exited" };
        // After an update in place, the host reports the old container for a moment.
        let reported =
            container.status.as_ref().filter(|status| [0, self.spec_revision].contains(&status.spec_revision));
        match container.state() {
            _ if shown_state(state, container) != container.state() => "dead",
            _ if reported.is_some() && container.is_alive() => "running",
            ContainerState::Complete | ContainerState::Stopped => "exited",
            ContainerState::Starting => "created",
            _ if reported.is_none() => "created",
            _ => "exited",
        }
    }

    /// 0 if it is not known.
    pub fn exit_code(&self) -> i32 {
        self.recorded_exit_code().unwrap_or(0)
    }

    /// A status also has the code 0 if the host has seen no exit.
    fn recorded_exit_code(&self) -> Option<i32> {
        match self.record {
            Record::Current(container) => {
                let status = container.status.as_ref()?;
                let is_clean = status.state == "complete" || status.reason.starts_with("exited with code 0");
                (status.exit_code != 0 || is_clean || container.is_done).then_some(status.exit_code)
            }
            Record::Past(past) => {
                let has_exited = past.exit_code != 0 || past.state == ContainerState::Complete;
                past.stop_code.or(has_exited.then_some(past.exit_code))
            }
        }
    }

    /// The exit code of its last run, if its host has reported one. `state` can be a later snapshot.
    pub fn known_exit_code(&self, state: &State) -> Option<i32> {
        let Some(container) = self.current_record() else { return self.recorded_exit_code() };
        let recent = || recent_exit_code(state, self.node_id, &container.name, self.started()?);
        let is_own = container.status.as_ref().is_some_and(|own| [0, self.spec_revision].contains(&own.spec_revision));
        let own = is_own.then(|| self.recorded_exit_code().or_else(recent)).flatten();
        own.or_else(|| past(state, &container.name, &self.id)?.recorded_exit_code())
    }

    /// None if it is not running, or runs without a check and has no fault.
    fn health(&self, state: &State) -> Option<&'static str> {
        let container = self.current_record().filter(|_| self.status(state) == "running")?;
        match shown_health(state, container) {
            Health::Healthy => {
                (self.spec().healthcheck.is_some() || self.spec().health_check.is_some()).then_some("healthy")
            }
            Health::Unhealthy => Some("unhealthy"),
            _ => Some("starting"),
        }
    }

    /// The container's own labels and those that Swarm adds.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = names::with_namespace(&self.spec().labels, &self.service.stack);
        let added = [
            ("node.id", self.node_id.to_string()),
            ("service.id", names::service_id(self.service)),
            ("service.name", names::service_name(self.service)),
            ("task", String::new()),
            ("task.id", self.id.clone()),
            ("task.name", self.name()),
        ];
        labels.extend(added.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)));
        labels
    }

    fn started(&self) -> Option<&'a str> {
        Some(self.current_record()?.status.as_ref()?.started.as_str()).filter(|started| !started.is_empty())
    }

    fn ended_ms(&self) -> Option<u64> {
        if let Record::Past(past) = self.record { Some(past.ended_ms) } else { None }
    }
}

pub(crate) fn list(view: View, target: &Target, now_ms: u64) -> Result<Value> {
    let (state, filters) = (view.state, target.filters(&FILTERS)?);
    let pattern = |text: &String| Regex::new(text).map_err(|why| Error::invalid(format!("invalid name filter: {why}")));
    let patterns: Vec<Regex> = filters.values("name").iter().map(pattern).collect::<Result<_>>()?;
    let limit = target.text("limit").map(str::parse::<i64>).transpose();
    let limit = limit.map_err(|_| Error::invalid("limit must be a number"))?;
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit != 0);
    let has_all = target.flag("all") || limit.is_some() || !filters.values("status").is_empty();
    let has_name = |task: &Task, pattern: &Regex| {
        let own = task.current_record().map(|container| state.public_name(container).into_owned());
        [task.name(), format!("/{}", task.name())].into_iter().chain(own).any(|name| pattern.is_match(&name))
    };
    let matches = |task: &Task| {
        let status = task.status(state);
        let has_mount = |wanted: &str| {
            let mounts = mounts(&container_spec(view, &task.service.stack, task.spec()).into());
            mounts.iter().any(|mount| mount["Name"] == wanted || mount["Destination"] == wanted)
        };
        let is_on = |wanted: &str| {
            networks(state, task).iter().any(|(name, network)| name == wanted || network["NetworkID"] == wanted)
        };
        (has_all || status == "running")
            && filters.equals("status", status)
            && filters.equals("health", task.health(state).unwrap_or("none"))
            && filters.any("exited", &|code| status == "exited" && code == task.exit_code().to_string())
            && filters.any("is-task", &|wanted| matches!(wanted, "true" | "1"))
            && filters.any("id", &|prefix| task.container_id().starts_with(prefix))
            && filters.any("ancestor", &|image| is_same_image(image, task.image()))
            && filters.any("volume", &has_mount)
            && filters.any("network", &is_on)
            && (patterns.is_empty() || patterns.iter().any(|pattern| has_name(task, pattern)))
            && filters.has_labels("label", &task.labels())
    };
    let mut tasks: Vec<Task> = all(view).filter(matches).collect();
    tasks.sort_by_key(|task| std::cmp::Reverse(task.created_ms));
    Ok(tasks.iter().take(limit.unwrap_or(usize::MAX)).map(|task| summary(view, task, now_ms)).collect())
}

pub(crate) fn is_same_image(one: &str, other: &str) -> bool {
    remuda_api::image::Reference::of(one).tagged() == remuda_api::image::Reference::of(other).tagged()
}

fn summary(view: View, task: &Task, now_ms: u64) -> Value {
    let (state, spec) = (view.state, task.spec());
    let since = |ms: u64| elapsed(now_ms.saturating_sub(ms) / 1_000);
    let text = match task.status(state) {
        "running" => {
            let started_ms = task.started().and_then(unix_ns).map_or(task.created_ms, |ns| ns / 1_000_000);
            let health =
                task.health(state).map(|health| format!(" ({})", health.replace("starting", "health: starting")));
            format!("Up {}{}", since(started_ms), health.unwrap_or_default())
        }
        "exited" => {
            let ago = task.ended_ms().map(|ms| format!(" {} ago", since(ms)));
            format!("Exited ({}){}", task.exit_code(), ago.unwrap_or_default())
        }
        "dead" => "Dead".to_owned(),
        _ => "Created".to_owned(),
    };
    let port = |(target, protocol, published): Port| {
        let port = Object::new().with("IP", published.map(|_| "0.0.0.0")).with("PrivatePort", target);
        Value::from(port.with("PublicPort", published).with("Type", protocol))
    };
    let quoted = |word: String| if word.contains(' ') { format!("'{word}'") } else { word };
    json!({
        "Id": task.container_id(),
        "Names": [format!("/{}", task.name())],
        "Image": task.image(),
        "ImageID": spec.image_digest.as_deref().unwrap_or_default(),
        "Command": argv(spec).into_iter().map(quoted).collect::<Vec<_>>().join(" "),
        "Created": task.created_ms / 1_000,
        "Ports": ports(spec).map(port).collect::<Value>(),
        "Labels": map(&task.labels()),
        "State": task.status(state),
        "Status": text,
        "HostConfig": {"NetworkMode": network_mode(spec)},
        "NetworkSettings": {"Networks": networks(state, task)},
        "Mounts": mounts(&container_spec(view, &task.service.stack, spec).into()),
    })
}

pub(crate) fn inspect(view: View, task: &Task) -> Value {
    let (state, spec) = (view.state, task.spec());
    let docker: Value = container_spec(view, &task.service.stack, spec).into();
    let argv = argv(spec);
    let mut bindings = Map::new();
    for (target, protocol, published) in ports(spec) {
        let binding = published.map(|port| json!([{"HostIp": "0.0.0.0", "HostPort": port.to_string()}]));
        bindings.insert(format!("{target}/{protocol}"), binding.into());
    }
    let config = json!({
        "Hostname": spec.hostname,
        "User": spec.user.as_deref().unwrap_or_default(),
        "Tty": spec.engine.tty,
        "OpenStdin": spec.engine.stdin_open,
        "Env": docker["Env"],
        "Entrypoint": docker["Command"],
        "Cmd": docker["Args"],
        "Healthcheck": docker["Healthcheck"],
        "Image": task.image(),
        "WorkingDir": spec.working_dir.as_deref().unwrap_or_default(),
        "Labels": map(&task.labels()),
    });
    json!({
        "Id": task.container_id(),
        "Name": format!("/{}", task.name()),
        "Created": rfc3339(task.created_ms),
        "Path": argv.first().cloned().unwrap_or_default(),
        "Args": argv.get(1..).unwrap_or_default(),
        "State": container_state(state, task),
        "Image": spec.image_digest.as_deref().unwrap_or_default(),
        "RestartCount": task.current_record().and_then(|one| one.status.as_ref()).map_or(0, |status| status.restarts),
        "Platform": "linux",
        "HostConfig": host_config(spec, &bindings),
        "Mounts": mounts(&docker),
        "Config": config,
        "NetworkSettings": {"Ports": bindings, "Networks": networks(state, task)},
    })
}

fn container_state(state: &State, task: &Task) -> Value {
    let status = task.status(state);
    let (pid, reason) = match task.record {
        Record::Current(container) => {
            let shown = remuda_decide::view::container(state, container);
            (shown.pid.filter(|_| status == "running"), shown.reason.unwrap_or_default())
        }
        Record::Past(past) => (None, past.reason.clone()),
    };
    let mut shown = json!({
        "Status": status,
        "Running": status == "running",
        "Paused": false,
        "Restarting": false,
        "OOMKilled": status == "exited" && reason.contains("killed by the kernel: out of memory"),
        "Dead": status == "dead",
        "Pid": pid.unwrap_or(0),
        "ExitCode": task.exit_code(),
        "Error": reason,
        "StartedAt": task.started().unwrap_or(NEVER),
        "FinishedAt": task.ended_ms().map_or_else(|| NEVER.to_owned(), rfc3339),
    });
    if let Some(health) = task.health(state) {
        shown["Health"] = json!({"Status": health});
    }
    shown
}

fn host_config(spec: &ServiceSpec, bindings: &Map<String, Value>) -> Value {
    let restart = match spec.restart {
        RestartPolicy::Always => "always",
        RestartPolicy::OnFailure => "on-failure",
        RestartPolicy::Never => "no",
    };
    let published = bindings.iter().filter(|(_, binding)| !binding.is_null());
    json!({
        "NetworkMode": network_mode(spec),
        "PortBindings": published.map(|(port, binding)| (port.clone(), binding.clone())).collect::<Map<_, _>>(),
        "RestartPolicy": {"Name": restart, "MaximumRetryCount": spec.restart_limits.max_attempts.unwrap_or(0)},
        "Privileged": spec.engine.privileged,
        "ReadonlyRootfs": spec.engine.read_only,
        "CapAdd": Some(&spec.engine.cap_add).filter(|names| !names.is_empty()),
        "CapDrop": Some(&spec.engine.cap_drop).filter(|names| !names.is_empty()),
        "Memory": spec.resources.limit_memory_bytes,
        "NanoCpus": spec.resources.limit_cpu_milli.saturating_mul(1_000_000),
    })
}

/// The server does not know what the image adds.
fn argv(spec: &ServiceSpec) -> Vec<String> {
    spec.entrypoint.iter().chain(&spec.command).flatten().cloned().collect()
}

/// The container's port, its protocol, and the host's port.
type Port = (u16, &'static str, Option<u16>);

/// As in Swarm, only a port in host mode is published by the container itself.
fn ports(spec: &ServiceSpec) -> impl Iterator<Item = Port> {
    let ports = spec.ports.iter();
    ports.map(|port| (port.target, port.protocol.name(), port.published.filter(|_| port.mode == PublishMode::Host)))
}

fn network_mode(spec: &ServiceSpec) -> &'static str {
    match spec.network_mode {
        NetworkMode::Host => HOST_NETWORK,
        NetworkMode::None => "none",
        _ => "default",
    }
}

fn networks(state: &State, task: &Task) -> Map<String, Value> {
    let ip = task.current_record().and_then(|container| container.ip).map(|ip| ip.to_string()).unwrap_or_default();
    let keys = spec::network_keys(task.spec()).into_iter();
    let names = keys.map(|key| names::network_name(state, &task.service.stack, key));
    let host = (task.spec().network_mode == NetworkMode::Host).then(|| HOST_NETWORK.to_owned());
    let endpoint = |name: &str| json!({"NetworkID": names::id("network", name), "IPAddress": ip});
    names.chain(host).map(|name| (name.clone(), endpoint(&name))).collect()
}

/// `docker` is the `ContainerSpec`.
fn mounts(docker: &Value) -> Vec<Value> {
    let mount = |mount: &Value| {
        Object::new()
            .with("Type", mount["Type"].clone())
            .with(if mount["Type"] == "volume" { "Name" } else { "Source" }, mount["Source"].clone())
            .with("Destination", mount["Target"].clone())
            .always("RW", (mount["ReadOnly"] != true).into())
            .into()
    };
    docker["Mounts"].as_array().into_iter().flatten().map(mount).collect()
}

fn elapsed(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (length_s, unit) = units.into_iter().find(|(length_s, _)| seconds >= 2 * length_s).unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / length_s, if seconds == 1 { "" } else { "s" })
}

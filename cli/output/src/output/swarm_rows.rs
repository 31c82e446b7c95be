//! What listings show under Swarm's spelling: its columns. JSON and `-o wide` are as under ours.

use remuda_api::resource::{Availability, Container, ContainerState, Host, HostState, Port, Service};
use remuda_api::spec::PublishMode;
use serde::Serialize;

use crate::output::age;
use crate::output::listing::{Row, first_line, or_dash, word};
use crate::output::rows::running;

/// A row of `service ls` and `stack services`. Both first columns are taken wherever a service is named.
#[derive(Serialize)]
#[serde(transparent)]
pub struct ServiceRow<'a>(pub &'a Service);

impl Row for ServiceRow<'_> {
    const COLUMNS: &'static [&'static str] = &["ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"];
    const WIDE: &'static [&'static str] = &[];
    const BEYOND: &'static [&'static str] = <Service as Row>::BEYOND;
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let Service { stack, name, kind, image, ports, .. } = self.0;
        vec![
            format!("{stack}/{name}"),
            format!("{stack}_{name}"),
            kind.clone(),
            running(self.0),
            image.clone().unwrap_or_default(),
            published(ports, PublishMode::Ingress),
        ]
    }
}

/// A row of `service ps`, `stack ps` and `node ps`: a container and, if it is still there, its service.
#[derive(Serialize)]
#[serde(transparent)]
pub struct TaskRow<'a> {
    pub container: &'a Container,
    #[serde(skip)]
    pub service: Option<&'a Service>,
}

impl Row for TaskRow<'_> {
    const COLUMNS: &'static [&'static str] =
        &["ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS"];
    const WIDE: &'static [&'static str] = &[];
    const BEYOND: &'static [&'static str] = <Container as Row>::BEYOND;
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let Container { name, stack, service, host, state, reason, .. } = self.container;
        let number = self.container.replica();
        vec![
            name.clone(),
            format!("{stack}_{service}.{number}"),
            self.service.and_then(|service| service.image.clone()).unwrap_or_default(),
            or_dash(host),
            desired(*state).into(),
            current(self.container),
            reason.as_deref().map(first_line).unwrap_or_default(),
            self.service.map(|service| published(&service.ports, PublishMode::Host)).unwrap_or_default(),
        ]
    }
}

fn desired(state: ContainerState) -> &'static str {
    match state {
        ContainerState::Draining | ContainerState::Stopping | ContainerState::Stopped => "Shutdown",
        ContainerState::Complete => "Complete",
        _ => "Running",
    }
}

/// With its age, where it is known since when it is so.
fn current(container: &Container) -> String {
    let since = match container.state {
        ContainerState::Pending => Some(container.created.as_str()),
        ContainerState::Running => container.started.as_deref(),
        _ => None,
    };
    let age = since.and_then(age::ago).map(|ago| format!(" {ago}")).unwrap_or_default();
    format!("{}{age}", capital(&word(&container.state)))
}

/// A row of `node ls`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct NodeRow<'a>(pub &'a Host);

impl Row for NodeRow<'_> {
    const COLUMNS: &'static [&'static str] =
        &["ID", "HOSTNAME", "STATUS", "AVAILABILITY", "MANAGER STATUS", "ENGINE VERSION"];
    const WIDE: &'static [&'static str] = &[];
    const BEYOND: &'static [&'static str] = <Host as Row>::BEYOND;
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let status = match self.0.state {
            HostState::Ready => "Ready",
            HostState::Dead => "Down",
            HostState::Joining | HostState::Suspect | HostState::ControlLost => "Unknown",
        };
        let availability = match self.0.availability {
            Availability::Active => "Active",
            Availability::Pause => "Pause",
            Availability::Drain => "Drain",
        };
        let engine = self.0.engine.as_deref().unwrap_or_default();
        vec![
            self.0.node_id.to_string(),
            self.0.name.clone(),
            status.into(),
            availability.into(),
            match self.0.manager_status.as_deref() {
                _ if !self.0.is_manager => "",
                Some("reachable") => "Reachable",
                Some("unreachable") => "Unreachable",
                // A server that reports no status is the only one.
                _ => "Leader",
            }
            .into(),
            engine.strip_prefix("docker ").unwrap_or(engine).into(),
        ]
    }
}

/// `*:8080->80/tcp`.
fn published(ports: &[Port], mode: PublishMode) -> String {
    let own = ports.iter().filter(|port| port.mode == mode);
    let words = own.filter_map(|port| {
        let address = super::rows::before_port(port.host_ip.as_deref().unwrap_or("*"));
        Some(format!("{address}:{}->{}/{}", port.published?, port.target, port.protocol.name()))
    });
    words.collect::<Vec<_>>().join(", ")
}

fn capital(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map(|first| first.to_ascii_uppercase().to_string() + chars.as_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: &str = r#"{"name":"web","stack":"shop","kind":"replicated","vip":null,"desired":3,"running":2,
        "healthy":2,"state":"active","image":"nginx:1","generation":3,"ports":[
        {"published":8080,"target":80,"protocol":"tcp","mode":"ingress"},
        {"published":9000,"target":90,"protocol":"udp","mode":"host"}]}"#;
    const CONTAINER: &str = r#"{"name":"shop-web-2","stack":"shop","service":"web","host":"h1","ip":null,
        "state":"failed","health":"unhealthy","reason":"exited with code 3","pid":null,"restarts":4,
        "created":"2026-11-20T10:03:00.250Z"}"#;
    const HOST: &str = r#"{"name":"h1","node_id":7,"underlay_ip":"192.0.2.1","cidrs":[],"state":"dead",
        "availability":"drain","labels":{},"cpu":2.0,"memory":1024,"containers":0,"generation":3,"version":"0.1.0",
        "engine":"docker 27.3.1","reason":null,"problems":[]}"#;

    #[test]
    fn rows_read_as_in_swarm() {
        let service: Service = serde_json::from_str(SERVICE).unwrap();
        let row = ServiceRow(&service).cells(false);
        assert_eq!(row, ["shop/web", "shop_web", "replicated", "2/3", "nginx:1", "*:8080->80/tcp"]);
        let container: Container = serde_json::from_str(CONTAINER).unwrap();
        let row = TaskRow { container: &container, service: Some(&service) }.cells(false);
        let task =
            ["shop-web-2", "shop_web.2", "nginx:1", "h1", "Running", "Failed", "exited with code 3", "*:9000->90/udp"];
        assert_eq!(row, task);
        let host: Host = serde_json::from_str(HOST).unwrap();
        assert_eq!(NodeRow(&host).cells(false), ["7", "h1", "Down", "Drain", "", "27.3.1"]);
    }

    #[test]
    fn what_runs_or_waits_has_an_age() {
        let container: Container = serde_json::from_str(CONTAINER).unwrap();
        let started = Some("1970-01-02T00:00:00Z".to_owned());
        let runs = Container { state: ContainerState::Running, started, ..container.clone() };
        let waits = Container { state: ContainerState::Pending, created: "1970-01-02T00:00:00Z".into(), ..container };
        assert!(current(&runs).starts_with("Running ") && current(&runs).ends_with(" years ago"), "{}", current(&runs));
        assert!(current(&waits).starts_with("Pending ") && current(&waits).ends_with(" years ago"));
    }
}

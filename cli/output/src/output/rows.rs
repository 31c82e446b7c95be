//! What each listing shows of each resource.

use remuda_api::blob::Blob;
use remuda_api::environment::Environment;
use remuda_api::network::Network;
use remuda_api::resource::{Address, ApiKey, Container, Event, Host, Port, Registry, Service, Stack, Volume};
use remuda_api::spec::PublishMode;
use remuda_api::update::Revision;
use serde::Serialize;

use crate::common::quantity::memory_words;
use crate::output::listing::{Row, first_line, or_dash, plain, word};
use crate::output::{status, volume_rows};

impl Row for Container {
    const COLUMNS: &'static [&'static str] = &["NAME", "HOST", "IP", "STATE", "HEALTH", "REASON"];
    const WIDE: &'static [&'static str] = &["STACK", "SERVICE", "PID", "RESTARTS", "CREATED"];
    const BEYOND: &'static [&'static str] = &["started"];
    const MULTILINE: &'static [&'static str] = &["REASON"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            or_dash(&self.host),
            or_dash(&self.ip),
            word(&self.state),
            status::container_health(self),
            self.reason.as_deref().map(if is_wide { plain } else { first_line }).unwrap_or_default(),
            self.stack.clone(),
            self.service.clone(),
            or_dash(&self.pid),
            self.restarts.to_string(),
            self.created.clone(),
        ]
    }
}

impl Row for Service {
    const COLUMNS: &'static [&'static str] = &["NAME", "KIND", "RUNNING", "HEALTHY", "STATE", "VIP", "PORTS"];
    const WIDE: &'static [&'static str] = &["IMAGE", "GENERATION", "HEALTH", "REASON"];
    const BEYOND: &'static [&'static str] = &["health", "reason", "change"];
    const MULTILINE: &'static [&'static str] = &["REASON"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            format!("{}/{}", self.stack, self.name),
            self.kind.clone(),
            running(self),
            self.healthy.to_string(),
            status::service_state(self),
            or_dash(&self.vip),
            self.ports.iter().map(port).collect::<Vec<_>>().join(", "),
            or_dash(&self.image),
            self.generation.to_string(),
            word(&self.health),
            self.reason.as_deref().map(plain).unwrap_or_default(),
        ]
    }
}

/// `2/3`; of a job also how many have done their work: `0/3 (3 completed)`.
pub fn running(service: &Service) -> String {
    let done = service.completed.map(|completed| format!(" ({completed} completed)")).unwrap_or_default();
    format!("{}/{}{done}", service.running, service.desired)
}

impl Row for Revision {
    const COLUMNS: &'static [&'static str] = &["REVISION", "CREATED", "AUTHOR", "CAUSE"];
    const WIDE: &'static [&'static str] = &["IMAGE"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let mark = if self.current { " (current)" } else { "" };
        vec![
            format!("{}{mark}", self.revision),
            self.created.clone(),
            self.author.clone(),
            self.cause.clone(),
            or_dash(&self.image),
        ]
    }

    fn id(&self) -> String {
        self.revision.to_string()
    }
}

/// An address as it is written before a port: IPv6 has brackets.
pub(super) fn before_port(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}

/// `8080->80/tcp`; `80/tcp` when not published; `8080->80/tcp (host)` where only the container's host answers.
/// A port at one address begins with it: `127.0.0.1:8080->80/tcp`.
fn port(port: &Port) -> String {
    let address = port.host_ip.as_deref().map(|ip| format!("{}:", before_port(ip))).unwrap_or_default();
    let published = port.published.map(|published| format!("{address}{published}->")).unwrap_or_default();
    let mode = if port.mode == PublishMode::Host { " (host)" } else { "" };
    format!("{published}{}/{}{mode}", port.target, port.protocol.name())
}

/// A stack, with the services that its state is derived from.
#[derive(Serialize)]
#[serde(transparent)]
pub struct StackRow<'a> {
    pub stack: &'a Stack,
    #[serde(skip)]
    pub services: &'a [Service],
}

impl Row for StackRow<'_> {
    const COLUMNS: &'static [&'static str] = &["NAME", "SERVICES", "RUNNING", "HEALTHY", "STATE"];
    const WIDE: &'static [&'static str] = &["GENERATION"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let stack = self.stack;
        vec![
            stack.name.clone(),
            stack.services.to_string(),
            format!("{}/{}", stack.running, stack.desired),
            stack.healthy.to_string(),
            status::stack_state(stack, self.services),
            stack.generation.to_string(),
        ]
    }
}

impl Row for Host {
    const COLUMNS: &'static [&'static str] =
        &["NAME", "UNDERLAY", "STATE", "AVAILABILITY", "CPU", "MEMORY", "CONTAINERS"];
    const WIDE: &'static [&'static str] =
        &["REASON", "PROBLEMS", "ID", "CIDRS", "LABELS", "GENERATION", "VERSION", "PATH", "HANDSHAKE"];
    const BEYOND: &'static [&'static str] =
        &["generation", "version", "engine", "reason", "problems", "is_manager", "manager_status", "conditions"];
    const MULTILINE: &'static [&'static str] = &["REASON"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let labels: Vec<String> = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let conditions = self.conditions.iter().map(|condition| &condition.message);
        let faults: Vec<String> = conditions.chain(&self.problems).cloned().collect();
        vec![
            self.name.clone(),
            self.underlay_ip.clone(),
            word(&self.state),
            word(&self.availability),
            self.cpu.to_string(),
            memory_words(self.memory),
            self.containers.to_string(),
            self.reason.as_deref().map(plain).unwrap_or_default(),
            problems(&faults),
            self.node_id.to_string(),
            self.cidrs.join(", "),
            labels.join(", "),
            self.generation.to_string(),
            self.version.clone(),
            self.path.as_ref().map_or_else(
                || "vxlan".to_owned(),
                |path| match path.peers.filter(|peers| peers.native != 0 && peers.tunnel != 0) {
                    Some(peers) => format!("native ({}), vxlan ({})", peers.native, peers.tunnel),
                    None => plain(&path.kind) + if path.is_behind_nat { " (NAT)" } else { "" },
                },
            ),
            self.path
                .as_ref()
                .and_then(|path| crate::output::age::ago(path.last_handshake.as_deref()?))
                .unwrap_or_default(),
        ]
    }
}

/// The first one, and how many more `inspect` shows.
fn problems(problems: &[String]) -> String {
    match problems {
        [] => String::new(),
        [only] => first_line(only),
        [first, others @ ..] => format!("{} (and {} more)", first_line(first), others.len()),
    }
}

impl Row for Volume {
    const COLUMNS: &'static [&'static str] = &["NAME", "HOST", "USED BY"];
    const WIDE: &'static [&'static str] = &["STACK", "DRIVER"];
    const LAST: &'static [&'static str] = &["SIZE", "LAST BACKUP", "STANDBY", "VERIFIED"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        let used = match self.used_by.as_slice() {
            [first, _, others @ ..] if !is_wide => format!("{first} and {} more", others.len() + 1),
            all => all.join(", "),
        };
        vec![
            self.name.clone(),
            or_dash(&self.host),
            used,
            or_dash(&self.stack),
            self.driver.clone(),
            volume_rows::size(self.size_bytes),
            volume_rows::backup(self.backup.as_ref()),
            volume_rows::standby(self.standby.as_ref()),
            volume_rows::age(self.backup.as_ref().and_then(|backup| backup.verified.as_ref())),
        ]
    }
}

impl Row for Network {
    const COLUMNS: &'static [&'static str] = &["NAME", "STACK", "INTERNAL", "USED BY"];
    const WIDE: &'static [&'static str] = &["CREATED", "LABELS"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        let used = match self.used_by.as_slice() {
            [first, _, others @ ..] if !is_wide => format!("{first} and {} more", others.len() + 1),
            all => all.join(", "),
        };
        let labels: Vec<String> = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let internal = if self.internal { "yes" } else { "no" };
        vec![self.name.clone(), or_dash(&self.stack), internal.into(), used, or_dash(&self.created), labels.join(", ")]
    }
}

impl Row for Blob {
    const COLUMNS: &'static [&'static str] = &["NAME", "VERSION", "CREATED", "USED BY"];
    const WIDE: &'static [&'static str] = &["STACK", "BYTES", "LABELS"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let labels: Vec<String> = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        vec![
            self.name.clone(),
            self.version.clone(),
            self.created.clone(),
            self.used_by.join(", "),
            or_dash(&self.stack),
            memory_words(self.bytes),
            labels.join(", "),
        ]
    }
}

impl Row for Registry {
    const COLUMNS: &'static [&'static str] = &["ADDRESS", "USERNAME"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![self.address.clone(), self.username.clone()]
    }
}

impl Row for Address {
    const COLUMNS: &'static [&'static str] = &["ADDRESS", "ANNOUNCED BY", "INTERFACE", "STANDBY", "MESSAGE"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let holder = self.announce.as_ref().map(|status| {
            status.host.clone().unwrap_or_else(|| if status.is_unknown { "unknown" } else { "none" }.into())
        });
        let status = self.announce.clone().unwrap_or_default();
        let cells = [holder, status.interface, Some(status.standby.join(",")), status.message];
        let cells = cells.map(|cell| cell.filter(|text| !text.is_empty()).unwrap_or_else(|| "-".into()));
        [self.address.clone()].into_iter().chain(cells).collect()
    }
}

impl Row for ApiKey {
    const COLUMNS: &'static [&'static str] = &["NAME", "HOST ACCESS", "CREATED", "ROLE", "STACKS", "EXPIRES"];
    const WIDE: &'static [&'static str] = &["DEPENDS ON"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            if self.host_access { "yes" } else { "no" }.into(),
            self.created.clone(),
            if self.admin { "administrator".into() } else { or_dash(&self.role) },
            if self.stacks.is_empty() { "all".into() } else { self.stacks.join(",") },
            self.expires.clone().unwrap_or_else(|| "never".into()),
            or_dash(&self.depends_on),
        ]
    }
}

impl Row for Environment {
    const COLUMNS: &'static [&'static str] = &["NAME", "HOSTS", "STACKS", "CONTAINERS", "ADDRESSES", "VIPS"];
    const WIDE: &'static [&'static str] = &["VNI"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let [hosts, stacks, containers, vni] =
            [self.hosts, self.stacks, self.containers, self.vni].map(|n| n.to_string());
        vec![
            self.name.clone(),
            hosts,
            stacks,
            containers,
            self.overlay_pools.join(", "),
            self.vip_pools.join(", "),
            vni,
        ]
    }
}

impl Row for Event {
    const COLUMNS: &'static [&'static str] = &["TIME", "KIND", "OBJECT", "ACTOR", "MESSAGE"];
    const WIDE: &'static [&'static str] = &["ID"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let (kind, object) = (self.kind.clone(), self.object.clone());
        vec![self.time.clone(), kind, object, or_dash(&self.actor), first_line(&self.message), self.id.to_string()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_api::spec::Protocol;

    fn widths<R: Row>(row: &R) {
        assert_eq!(row.cells(true).len(), R::COLUMNS.len() + R::WIDE.len());
    }

    #[test]
    fn a_port_reads_as_docker_writes_it() {
        let mut http = Port {
            published: Some(8080),
            target: 80,
            protocol: Protocol::Tcp,
            mode: PublishMode::Ingress,
            host_ip: None,
        };
        assert_eq!(port(&http), "8080->80/tcp");
        http.mode = PublishMode::Host;
        assert_eq!(port(&http), "8080->80/tcp (host)");
        http = Port { published: None, protocol: Protocol::Udp, mode: PublishMode::Ingress, ..http };
        assert_eq!(port(&http), "80/udp");
    }

    #[test]
    fn a_host_shows_its_first_problem_and_how_many_there_are() {
        let several = ["port 80 is taken\nby nginx".to_owned(), "b".into(), "c".into()];
        assert_eq!(problems(&several), "port 80 is taken … (and 2 more)");
        assert_eq!((problems(&several[1..2]), problems(&[])), ("b".into(), String::new()));
    }

    #[test]
    fn a_reason_has_one_line_in_a_table_and_all_of_them_where_it_is_wide() {
        let mut failed: Container = serde_json::from_str(CONTAINER).unwrap();
        failed.reason = Some("exited with code 3\nno such file".into());
        assert_eq!(failed.cells(false)[5], "exited with code 3 …");
        assert_eq!(failed.cells(true)[5], "exited with code 3\nno such file");
    }

    #[test]
    fn every_column_has_a_cell() {
        widths(&serde_json::from_str::<Container>(CONTAINER).unwrap());
        widths(&serde_json::from_str::<Service>(SERVICE).unwrap());
        widths(&serde_json::from_str::<Host>(HOST).unwrap());
    }

    const CONTAINER: &str = r#"{"name":"shop-web-1","stack":"shop","service":"web","host":null,"ip":null,
        "state":"pending","health":"initializing","reason":"no host","pid":null,"restarts":0,"created":"x"}"#;
    const SERVICE: &str = r#"{"name":"web","stack":"shop","kind":"replicated","vip":null,"ports":[],"desired":1,
        "running":0,"healthy":0,"state":"active","image":null,"generation":3}"#;
    const HOST: &str = r#"{"name":"h1","node_id":1,"underlay_ip":"192.0.2.1","cidrs":["10.42.0.0/26"],
        "state":"ready","availability":"active","labels":{"zone":"a"},"cpu":2.0,"memory":1024,"containers":0,
        "generation":3,"version":"0.1.0","reason":null,"problems":[]}"#;
}

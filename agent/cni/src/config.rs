//! The plugin's input: the network configuration on standard input and the `CNI_*` variables.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Code, Error};
use crate::message::{Container, Key, Pod, PortMapping};

/// The supported versions of the specification, oldest first.
pub const VERSIONS: [&str; 5] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];
pub const DEFAULT_DATA_DIR: &str = "/var/lib/remuda/agent";
/// The dataplane gives every container's interface this name.
pub const INTERFACE: &str = "eth0";
/// The length of a Kubernetes object name.
const NAME_MAX_BYTES: usize = 253;

/// Returns the value of an environment variable, or an empty string.
pub type Variables<'a> = &'a dyn Fn(&str) -> String;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    pub(crate) cni_version: String,
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    data_dir: Option<PathBuf>,
    /// `STACK/SERVICE`.
    service: Option<String>,
    /// Set on Kubernetes, where the agent reports such host ports in an event. Elsewhere, only an error can report them.
    skip_unsupported_ports: bool,
    ipam: Value,
    runtime_config: RuntimeConfig,
    pub(crate) prev_result: Value,
    #[serde(rename = "cni.dev/valid-attachments")]
    valid_attachments: Option<Vec<Key>>,
    /// The name that early versions of libcni 1.2 use.
    #[serde(rename = "cni.dev/attachments")]
    attachments: Option<Vec<Key>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RuntimeConfig {
    port_mappings: Option<Vec<Mapping>>,
}

/// containerd 1.x writes the field names with a capital letter, which plugins in Go accept.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Mapping {
    #[serde(alias = "HostPort")]
    host_port: u16,
    #[serde(alias = "ContainerPort")]
    container_port: u16,
    #[serde(alias = "Protocol")]
    protocol: String,
    #[serde(rename = "hostIP", alias = "HostIP", alias = "hostIp")]
    host_ip: String,
}

impl Config {
    pub(crate) fn parse(input: &[u8]) -> Result<Config, Error> {
        serde_json::from_slice(input)
            .map_err(|error| Code::Undecodable.error(format!("cannot parse the network configuration: {error}")))
    }

    /// Fails unless the configuration's version is supported and at least `oldest`.
    pub(crate) fn require_version(&self, verb: &str, oldest: &str) -> Result<(), Error> {
        let version = self.cni_version.as_str();
        let allowed: Vec<&str> = VERSIONS.into_iter().filter(|supported| *supported >= oldest).collect();
        if allowed.contains(&version) {
            return Ok(());
        }
        let message = format!("{verb} does not support cniVersion {version:?}: use one of {}", allowed.join(", "));
        Err(Code::IncompatibleVersion.error(message))
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_dir.clone().unwrap_or_else(|| DEFAULT_DATA_DIR.into())
    }

    pub(crate) fn network(&self) -> Result<String, Error> {
        if is_name(&self.name) {
            return Ok(self.name.clone());
        }
        Err(Code::InvalidConfig.error(format!("the network name {:?} is not valid", self.name)))
    }

    /// If the list is missing, no attachment is valid.
    pub(crate) fn valid_attachments(&self) -> Vec<Key> {
        self.valid_attachments.iter().chain(&self.attachments).flatten().cloned().collect()
    }

    /// The subject of ADD or CHECK.
    pub(crate) fn container(&self, variables: Variables) -> Result<Container, Error> {
        let key = key(variables)?;
        if key.ifname != INTERFACE {
            return Err(Code::InvalidVariable.error(format!(
                "CNI_IFNAME is {:?}, but Remuda supports only {INTERFACE}: make it the container's first network",
                key.ifname
            )));
        }
        if self.ipam.as_object().is_some_and(|ipam| !ipam.is_empty()) {
            let message = format!("`ipam` is {}, but the Remuda agent allocates the addresses: remove it", self.ipam);
            return Err(Code::UnsupportedField.error(message));
        }
        let ports = self.ports()?;
        Ok(Container {
            network: self.network()?,
            key,
            netns: netns(variables)?,
            pod: pod(&variables("CNI_ARGS"))?,
            service: self.service.as_deref().map(service).transpose()?,
            ports,
        })
    }

    fn ports(&self) -> Result<Vec<PortMapping>, Error> {
        let mut ports = Vec::new();
        // A container port without a host port needs nothing.
        for mapping in self.runtime_config.port_mappings.iter().flatten().filter(|mapping| mapping.host_port != 0) {
            match mapping.parse() {
                Err(error) if self.skip_unsupported_ports && error.code == Code::UnsupportedField as u32 => {}
                parsed => ports.push(parsed?),
            }
        }
        Ok(ports)
    }
}

impl Mapping {
    fn parse(&self) -> Result<PortMapping, Error> {
        let unsupported = |what: String| Code::UnsupportedField.error(format!("host port {}: {what}", self.host_port));
        let protocol = match self.protocol.to_ascii_lowercase().as_str() {
            "" | "tcp" => 6,
            "udp" => 17,
            other => return Err(unsupported(format!("protocol {other:?} is not supported: use TCP or UDP"))),
        };
        let host_ip = match self.host_ip.as_str() {
            "" | "0.0.0.0" => None,
            text => {
                let ip = text.parse::<Ipv4Addr>();
                Some(ip.map_err(|_| unsupported(format!("hostIP {text:?} is not an IPv4 address")))?)
            }
        };
        if self.container_port == 0 {
            return Err(Code::InvalidConfig.error(format!("host port {} has no containerPort", self.host_port)));
        }
        Ok(PortMapping { protocol, host_port: self.host_port, container_port: self.container_port, host_ip })
    }
}

pub(crate) fn key(variables: Variables) -> Result<Key, Error> {
    let name = |variable: &str| match variables(variable) {
        value if is_name(&value) => Ok(value),
        value if value.is_empty() => Err(Code::InvalidVariable.error(format!("{variable} is not set"))),
        value => Err(Code::InvalidVariable.error(format!("{variable} has the invalid value {value:?}"))),
    };
    Ok(Key { container_id: name("CNI_CONTAINERID")?, ifname: name("CNI_IFNAME")? })
}

pub(crate) fn netns(variables: Variables) -> Result<PathBuf, Error> {
    let path = PathBuf::from(variables("CNI_NETNS"));
    // The agent opens the path, so it must mean the same to another process.
    if path.is_absolute() && !path.starts_with("/proc/self") && !path.starts_with("/proc/thread-self") {
        return Ok(path);
    }
    Err(Code::InvalidVariable.error(format!("CNI_NETNS is {path:?}: expected a path such as /run/netns/NAME")))
}

fn pod(arguments: &str) -> Result<Option<Pod>, Error> {
    let pairs = || arguments.split(';').filter_map(|pair| pair.split_once('='));
    let value = |name: &str| pairs().find(|(key, _)| *key == name).map_or("", |(_, value)| value);
    if let Some(name) = ["IP", "MAC"].into_iter().find(|name| !value(name).is_empty()) {
        return Err(Code::InvalidVariable.error(format!("CNI_ARGS sets {name}, but Remuda chooses the addresses")));
    }
    let (namespace, name) = (value("K8S_POD_NAMESPACE"), value("K8S_POD_NAME"));
    if name.is_empty() {
        return Ok(None);
    }
    if !is_name(name) || !(namespace.is_empty() || is_name(namespace)) {
        return Err(Code::InvalidVariable.error(format!("CNI_ARGS has the invalid pod name {namespace:?}/{name:?}")));
    }
    Ok(Some(Pod { namespace: namespace.into(), name: name.into(), uid: value("K8S_POD_UID").into() }))
}

fn service(text: &str) -> Result<(String, String), Error> {
    match text.split_once('/') {
        Some((stack, name)) if is_name(stack) && is_name(name) => Ok((stack.into(), name.into())),
        _ => Err(Code::InvalidConfig.error(format!("`service` is {text:?}: expected STACK/SERVICE"))),
    }
}

/// The specification's rule for network names and container IDs.
fn is_name(text: &str) -> bool {
    text.len() <= NAME_MAX_BYTES
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

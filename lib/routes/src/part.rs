//! The form in which the server sends a proxy's configuration to agents.
//!
//! The configuration is split into parts, so that a change resends little. Parts name services instead of backends,
//! and the agent fills in the containers that are serving.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Backend, BackendProtocol, BackendTls, Certificate, NamedBackend, Route, Settings, is_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// Exactly one part of a configuration has the settings.
    pub settings: Option<Settings>,
    pub routes: Vec<Route>,
    pub upstreams: BTreeMap<String, Targets>,
    pub certificates: BTreeMap<String, Certificate>,
    pub challenges: BTreeMap<String, String>,
}

/// The services whose containers are the backends of an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Targets {
    pub services: Vec<Target>,
    pub protocol: BackendProtocol,
    /// Further backends. The proxy does not check these addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<Backend>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<NamedBackend>,
    /// Applies if `protocol` is [`BackendProtocol::Https`].
    #[serde(skip_serializing_if = "is_default")]
    pub tls: BackendTls,
}

impl Targets {
    /// Whether only an agent with [`crate::FEATURE`] can read and serve it.
    pub fn needs_feature(&self) -> bool {
        self.protocol == BackendProtocol::Https || !self.addresses.is_empty() || !self.names.is_empty()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub service_id: u32,
    pub port: u16,
    /// The weight of each container.
    pub weight: u32,
}

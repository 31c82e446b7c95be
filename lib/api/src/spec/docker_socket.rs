//! What a service receives as its Docker socket.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::ServiceSpec;
use crate::engine::Mount;

/// What is behind a service's mount of `/var/run/docker.sock`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DockerSocket {
    /// The host's Docker Engine. This requires host access.
    #[default]
    Engine,
    /// The Swarm API of the service's environment, read-only and without environment values or secrets.
    ReadOnly,
}

impl DockerSocket {
    /// Where Docker clients look for the socket.
    pub const PATH: &str = "/var/run/docker.sock";

    /// The spelling in Compose files and settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Engine => "engine",
            Self::ReadOnly => "read-only",
        }
    }

    /// Whether `mount` names the host's Docker socket.
    pub fn is_source_of(mount: &Mount) -> bool {
        mount.kind == "bind" && [Self::PATH, "/run/docker.sock"].contains(&mount.source.as_str())
    }
}

impl ServiceSpec {
    /// Whether its containers receive the read-only Docker socket.
    pub fn has_read_only_socket(&self) -> bool {
        self.docker_socket == Some(DockerSocket::ReadOnly)
    }

    /// Whether the read-only socket takes the place of `mount`, which then exposes nothing of the host.
    pub fn is_read_only_socket(&self, mount: &Mount) -> bool {
        self.has_read_only_socket() && DockerSocket::is_source_of(mount)
    }
}

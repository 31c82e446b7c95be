//! Where an engine stores its data, and which IDs own that data.

use std::path::PathBuf;

use bollard::models::SystemInfo;
use remuda_agent_model::action::UnitSpec;

/// Where Docker looks for the system's containerd. Engines before 27 do not report which one they use.
const DEFAULT_CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";

/// The containerd that stores an engine's images and the writable layers of its containers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImageStore {
    /// In the engine's mount namespace.
    pub socket: PathBuf,
    /// The engine did not report the socket. If it does not exist, containerd keeps its data in the engine's directory.
    pub is_socket_assumed: bool,
    /// The ID of the plugin that holds the layers, such as `overlayfs`.
    pub snapshotter: String,
}

impl ImageStore {
    fn of(info: &SystemInfo) -> Option<ImageStore> {
        let is_used =
            info.driver_status.iter().flatten().any(|row| *row == ["driver-type", "io.containerd.snapshotter.v1"]);
        let address = info.containerd.as_ref().and_then(|containerd| containerd.address.as_deref());
        is_used.then(|| ImageStore {
            socket: address.unwrap_or(DEFAULT_CONTAINERD_SOCKET).trim_start_matches("unix://").into(),
            is_socket_assumed: address.is_none(),
            snapshotter: info.driver.clone().unwrap_or_default(),
        })
    }
}

/// The part of the engine's description that concerns files.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) root_dir: Option<PathBuf>,
    pub(super) image_store: Option<ImageStore>,
    is_remapped: bool,
}

impl Layout {
    pub(super) fn of(info: &SystemInfo) -> Layout {
        Layout {
            root_dir: info.docker_root_dir.as_ref().map(PathBuf::from),
            image_store: ImageStore::of(info),
            is_remapped: info.security_options.iter().flatten().any(|option| option.contains("name=userns")),
        }
    }

    /// The user and group on the host that are root in the container of `spec`.
    pub(super) fn root_ids(&self, spec: &UnitSpec) -> Option<(u32, u32)> {
        if !self.is_remapped || spec.engine.userns_mode == "host" {
            return Some((0, 0));
        }
        // The API has no field for them, but a remapped engine keeps its data in a directory named `UID.GID`.
        let (uid, gid) = self.root_dir.as_ref()?.file_name()?.to_str()?.split_once('.')?;
        Some((uid.parse().ok()?, gid.parse().ok()?))
    }
}

//! Where an engine stores its data, and which IDs own that data.

use std::path::PathBuf;

use bollard::models::SystemInfo;
use remuda_agent_model::action::UnitSpec;

/// The part of the engine's description that concerns files.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) root_dir: Option<PathBuf>,
    is_remapped: bool,
}

impl Layout {
    pub(super) fn of(info: &SystemInfo) -> Layout {
        Layout {
            root_dir: info.docker_root_dir.as_ref().map(PathBuf::from),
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

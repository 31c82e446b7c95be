//! Moving, backing up and replacing the data of volumes.
//!
//! [`spec`] has the settings of a volume, [`operation`] and [`target`] the REST types, [`task`] the work that the server
//! gives to agents, and [`report`] what they return.

pub mod drill;
pub mod operation;
pub mod report;
pub mod spec;
pub mod target;
pub mod task;

/// In [`crate::link::HostFacts::features`]: the agent runs [`task::VolumeTask`]s.
pub const FEATURE: &str = "volume-tasks";
/// In [`crate::link::HostFacts::features`]: the agent also runs the tasks from [`task::Work::Preflight`] on, opens `rest:`
/// repositories, installs old copies and imports one directory of an archive.
pub const CHECKS_FEATURE: &str = "volume-checks";
/// The TCP port at which an agent receives copies, on the overlay address of its host.
pub const TRANSFER_PORT: u16 = 8450;
/// The Docker volume beside whose data an agent stores its copies. No stack can use this name.
pub const STORE_VOLUME: &str = "remuda-copies";

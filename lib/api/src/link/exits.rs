//! The exit codes of containers, which a host reports even if it has removed or restarted the container since.

/// The end of one run of a container.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ContainerExit {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Identifies the run, as [`super::ContainerStatus::started`].
    #[prost(string, tag = "2")]
    pub started: String,
    #[prost(uint64, tag = "3")]
    pub spec_revision: u64,
    #[prost(int32, tag = "4")]
    pub code: i32,
}

impl ContainerExit {
    /// The most recent exits of a host that its agent and the server keep. A host rarely stops more containers at once.
    pub const KEPT_MAX: usize = 128;

    pub fn new(name: String, started: String, spec_revision: u64, code: i32) -> ContainerExit {
        ContainerExit { name, started, spec_revision, code }
    }
}

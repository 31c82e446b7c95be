//! The envelope in which a volume task reaches its host.

use std::fmt;

/// A task in an assignment. It can contain passwords, so a host never stores it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct VolumeTask {
    /// The key. Another attempt has another ID.
    #[prost(string, tag = "1")]
    pub id: String,
    /// A [`crate::volume::task::Work`] as JSON.
    #[prost(string, tag = "2")]
    pub work: String,
}

impl fmt::Debug for VolumeTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VolumeTask({})", self.id)
    }
}

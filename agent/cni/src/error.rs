//! Errors as the CNI specification defines them (section 5).

use serde::{Deserialize, Serialize};

/// The error codes in use. Those from 100 on are specific to this plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    IncompatibleVersion = 1,
    UnsupportedField = 2,
    UnknownContainer = 3,
    InvalidVariable = 4,
    Io = 5,
    Undecodable = 6,
    InvalidConfig = 7,
    TryAgainLater = 11,
    /// Only for STATUS: the plugin cannot serve ADD.
    Unavailable = 50,
    NoAddressLeft = 100,
    /// The interface or a host port exists already.
    Conflict = 101,
    /// The interface could not be set up or removed, or is not as it should be.
    Dataplane = 102,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// A [`Code`]. An agent of another version may send one that the plugin does not know.
    pub code: u32,
    pub msg: String,
}

impl Code {
    pub fn error(self, message: impl Into<String>) -> Error {
        Error { code: self as u32, msg: message.into() }
    }
}

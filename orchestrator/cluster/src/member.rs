//! A server's membership in a fleet with several servers.
//!
//! [`options`] are its flags and [`config`] is what it stores. [`join`] admits it with the messages of [`protocol`].
//! [`process`] runs its etcd member with [`certificates`] from a CA that only servers use, and [`roster`] changes the
//! members of that cluster. [`Members`] holds all this for a running server, and watches the other servers through
//! [`peers`]. [`removed`] records that it was removed, and [`survivor`] recovers a cluster without a quorum.
//! `space` keeps the member's database small, and `version` checks an upgrade of the program. [`rotation`] has
//! the new keys of a rotation.

mod certificates;
pub mod config;
pub mod join;
mod local;
pub mod options;
pub mod peers;
pub mod process;
pub mod protocol;
pub mod removed;
pub mod roster;
pub mod rotation;
mod space;
mod start;
pub mod survivor;
pub mod token;
mod version;

pub use local::Members;
pub use options::{Identity, Options};
pub use start::admit;

//! The Docker Engine API for Swarm objects and their containers, as an adapter around the REST API.
//!
//! Start at [`serve`] or [`read_only`]. Each module imports only from those listed before it:
//!
//! 1. `error`, `json`, `names`, `request`, `body`, `stream`, `backend`: errors, IDs, requests and the calls of the REST API.
//! 2. `view`: services, tasks, containers, nodes, networks, secrets and configs as Docker's JSON, from one state snapshot.
//! 3. `translate`: from Docker's service spec to Remuda's, through the Compose loader.
//! 4. `sent`: stores the client's own form of what it changes.
//! 5. `change`, `wait`, `logs`, `stats`, `events`, `volumes`, `exec`: the routes that call the REST API.
//! 6. `read`, `serve`: dispatch.
//!
//! The crate never changes the state itself, so authorisation, quotas and the audit log apply as for any other client.
//! It uses untyped JSON, because Docker's models would add megabytes to the binary.

mod backend;
mod body;
mod change;
mod error;
mod events;
mod exec;
mod json;
mod logs;
mod names;
mod read;
mod request;
mod sent;
mod serve;
mod stats;
mod stream;
mod translate;
mod view;
mod volumes;
mod wait;

pub use backend::Backend;
pub use exec::{ExecCall, ExecPipes, ExecTable, Execs};
pub use read::read_only;
pub use sent::Sent;
pub use serve::serve;
pub mod relay;

pub mod import;

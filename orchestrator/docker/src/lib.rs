//! The Swarm part of the Docker Engine API, as an adapter around the REST API.
//!
//! Start at [`serve`] or [`read_only`]. Each module imports only from those listed before it:
//!
//! 1. `error`, `json`, `names`, `request`, `backend`: errors, IDs, query parameters and the calls of the REST API.
//! 2. `view`: services, tasks, nodes, networks, secrets and configs as Docker's JSON, from one state snapshot.
//! 3. `translate`: from Docker's service spec to Remuda's, through the Compose loader.
//! 4. `change`, `logs`: the routes that call the REST API.
//! 5. `read`, `serve`: dispatch.
//!
//! The crate never changes the state itself, so authorisation, quotas and the audit log apply as for any other client.
//! It uses untyped JSON, because Docker's models would add megabytes to the binary.

mod backend;
mod change;
mod error;
mod json;
mod logs;
mod names;
mod read;
mod request;
mod serve;
mod translate;
mod view;

pub use backend::Backend;
pub use read::read_only;
pub use serve::serve;
pub mod relay;

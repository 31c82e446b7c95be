//! Access control: who may do what, the audit log, and quotas. It does no I/O.
//!
//! - [`Identity`]: who sends a request; [`Permission`]: what a route requires; [`Caller`]: an identity in one environment
//! - [`keys`]: creating and revoking API keys; [`scope`]: the boundary of a key that is limited to stacks
//! - [`audit`]: the bounded log; [`trail`]: what a handler contributes to its request's entry
//! - [`admission`]: the objects that such a key may name in a spec; [`volumes`]: the rights on the data of volumes
//! - [`exec`]: the rights to run a command in a container
//! - [`quota`]: resource limits; [`hook`]: the decisions of deploy hooks; [`notification`]: the requests that they ignore

pub mod admission;
pub mod audit;
mod caller;
pub mod exec;
pub mod hook;
mod identity;
pub mod keys;
pub mod notification;
mod permission;
pub mod quota;
pub mod scope;
pub mod trail;
pub mod volumes;

pub use caller::{Caller, Denied};
pub use identity::{Actor, ActorKind, Identity, Rights};
pub use permission::Permission;
pub use remuda_decide::state::Grant;

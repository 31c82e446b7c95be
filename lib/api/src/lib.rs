//! The words between the parts of Remuda: data only.
//!
//! Reading order: [`names`] (what may be called what), [`spec`] (what a user wants: stacks and services; [`health`]: how
//! their containers are judged; [`engine`]: what only a container engine can give them; [`traffic`]: how connections
//! are spread over them; [`placement`]: where they run; [`selector`]: which of them others mean by labels; [`dns`]: how their names are answered; [`update`]: how they give way to
//! their successors; [`blob`]: secrets and configs), [`apply`] (a stack declared, and what that changes), [`resource`] (what the REST API shows; [`event`]: what can
//! happen; [`environment`]: fleets that share a server),
//! [`assignment`] (what one host is told: a full set, then chained deltas), [`link`] (everything else an agent and the
//! orchestrator say to each other; [`see`]: what is asked about packets and flows; [`moment`]: times as text).
//!
//! This crate never opens a socket, reads a clock or a file, and never knows about the kernel's maps.

pub mod access;
pub mod apply;
pub mod assignment;
pub mod authority;
pub mod blob;
pub mod block;
pub mod catalog;
pub mod commit;
mod container_state;
pub mod credentials;
pub mod dns;
pub mod encryption;
pub mod engine;
pub mod environment;
pub mod event;
pub mod former_names;
pub mod health;
pub mod image;
pub mod ingress;
pub mod inspection;
pub mod link;
pub mod login;
pub mod moment;
pub mod names;
pub mod network;
pub mod notify;
pub mod placement;
pub mod policy;
pub mod problem;
pub mod resource;
mod revision;
pub mod rotation;
pub mod scaling;
pub mod see;
pub mod selector;
pub mod servers;
#[cfg(not(test))]
mod shared_codecs;
pub mod source;
pub mod spec;
pub mod stats;
pub mod swarm;
pub mod template;
pub mod traffic;
pub mod tunnel;
pub mod units;
pub mod update;
pub mod volume;

/// For `skip_serializing_if`. Omitting a new field at its default lets older builds read the record.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

//! What a service needs from a host, and the rules for starting and stopping its containers.

pub mod blobs;
pub mod docker_socket;
pub mod drain;
pub mod identity;
pub mod leave;
pub mod place;
pub mod rollout;
pub mod runtime;
pub mod sidekicks;
pub mod single;
pub mod templates;
pub mod volume_adoption;
pub mod volume_anonymous;
pub mod volume_copies;
pub mod volume_identity;
pub mod volume_writers;
pub mod volumes;

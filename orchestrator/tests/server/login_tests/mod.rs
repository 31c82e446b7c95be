//! Logins against real providers, sessions, service identities, and the limits on clients.

mod active_directory;
mod browser;
pub mod checks;
mod flood;
mod github;
mod hosts;
mod identity;
mod ldap;
mod limits;
mod local;
pub mod oidc;
mod oidc_variants;
mod samba;
mod slapd;
pub mod world;

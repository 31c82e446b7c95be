//! Logins, and the limits that protect the API from its clients.
//!
//! - [`users`], [`members`], [`sessions`]: changes and views of the stored records; [`cookie`]: sessions in browsers
//! - [`password`]: local accounts; [`provider`]: OpenID Connect, LDAP and GitHub
//! - [`checks`]: ends the access of users whom their provider no longer accepts; [`creators`]: also that of their keys
//! - [`link`]: one-time login links for the web UI
//! - [`identity`]: the short-lived keys of services
//! - [`limits`]: failures per source address, requests per identity, and idle connections
//!
//! A request with a key or session never waits for a provider or a password hash.

pub mod checks;
pub mod cookie;
pub mod creators;
mod error;
pub mod identity;
pub mod limits;
pub mod link;
mod lookup;
pub mod members;
pub mod password;
pub mod provider;
pub mod sessions;
pub mod users;

pub use error::Error;
pub use limits::Source;
pub use sessions::authenticate;

//! Commands for the built-in HTTP ingress.

mod acme;
pub mod cert;
mod import;
mod options;
pub mod routes;
pub mod switch;

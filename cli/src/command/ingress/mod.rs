//! Commands for the built-in HTTP ingress.

mod acme;
pub mod cert;
pub mod routes;
pub mod switch;

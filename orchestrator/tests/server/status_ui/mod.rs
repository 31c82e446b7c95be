//! The fleet's status, and the server side of the web UI.

mod browser;
mod compose;
mod ingress;
mod notify;
mod reports;
mod service_patch;

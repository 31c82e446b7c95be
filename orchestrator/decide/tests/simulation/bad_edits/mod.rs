//! No edit takes a service down: each field of its spec gets a bad value while clients use the service in every way.

mod clients;
mod fields;
mod host;
mod running;
mod world;

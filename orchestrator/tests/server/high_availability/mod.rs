//! The replicated store, the election and the forwarding of requests, with a real etcd that has its default limits.

mod access_control;
pub mod etcd;
mod log;
mod login_tests;
mod rotation;
pub mod servers;
pub mod space;

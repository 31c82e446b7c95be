//! The replicated store, the election and the forwarding of requests, with a real etcd that has its default limits.

pub mod access_control;
mod etcd;
mod log;
mod servers;

//! Real applications, in images made from Debian packages. Each keeps its data through an update and the loss of a host.

mod database;
mod etcd;
mod ingress_wordpress;
pub mod support;
pub mod wordpress;

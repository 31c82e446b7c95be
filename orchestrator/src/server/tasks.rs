//! The server's background tasks. They start again, with new [`Environments`], at each change of role.
//! A panic in one of them ends the server.

use std::sync::Arc;

use remuda_sys::supervise;

use super::admin_key;
use crate::backup::snapshots::{self, Schedule};
use crate::environments::Environments;
use crate::fleet::deliveries::Deliveries;
use crate::link::Discovery;

/// Runs on a single server and on the leader.
pub(super) async fn on_leader(environments: &Arc<Environments>, discovery: &Arc<Discovery>) {
    tokio::join!(
        supervise::task("server membership", crate::servers::lead(environments.clone())),
        supervise::task("user checks", super::user_checks::run(environments)),
        supervise::task("key rotation", crate::rotation::lead(environments.clone(), discovery.clone())),
    );
}

/// Runs in every role. On a follower, the environments are read-only.
pub(super) async fn on_every_server(
    environments: &Arc<Environments>,
    discovery: &Arc<Discovery>,
    schedule: Schedule,
    outages: &Arc<Deliveries>,
) {
    tokio::join!(
        supervise::task("snapshots", snapshots::run(environments.clone(), schedule)),
        supervise::task("backup uploads", crate::backup::uploads::run(environments.clone(), schedule)),
        supervise::task("backup pruning", crate::backup::pruning::run(environments.clone())),
        supervise::task("admin key watch", admin_key::watch(environments.clone())),
        supervise::task("audit log", super::audit::run(environments.clone())),
        supervise::task("server list", crate::servers::watch(environments.clone())),
        supervise::task("problem monitor", crate::status::monitor(environments.clone(), outages.clone())),
        supervise::task("key updates", crate::rotation::follow(environments.clone(), discovery.clone())),
    );
}

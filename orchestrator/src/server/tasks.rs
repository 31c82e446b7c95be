//! The server's background tasks. They start again, with new [`Environments`], at each change of role.

use std::sync::Arc;

use super::admin_key;
use crate::backup::snapshots::{self, Schedule};
use crate::environments::Environments;
use crate::fleet::deliveries::Deliveries;
use crate::link::Discovery;

/// Runs on a single server and on the leader.
pub(super) async fn on_leader(environments: &Arc<Environments>, discovery: &Arc<Discovery>) {
    tokio::join!(
        crate::servers::lead(environments.clone()),
        super::user_checks::run(environments),
        crate::rotation::lead(environments.clone(), discovery.clone()),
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
        snapshots::run(environments.clone(), schedule),
        crate::backup::uploads::run(environments.clone(), schedule),
        crate::backup::pruning::run(environments.clone()),
        admin_key::watch(environments.clone()),
        super::audit::run(environments.clone()),
        crate::servers::watch(environments.clone()),
        crate::status::monitor(environments.clone(), outages.clone()),
        crate::rotation::follow(environments.clone(), discovery.clone()),
    );
}

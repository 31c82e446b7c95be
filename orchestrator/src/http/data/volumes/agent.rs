//! Requests to an agent about volumes and repositories, for which a user waits.

use std::time::Duration;

use http::StatusCode;
use remuda_api::link::{FrameKind, OrderKind};
use remuda_api::volume::task::Request;
use remuda_decide::volumes::operations::Error;

use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::orders::Session;

/// restic retries an unreachable repository for much longer than a user wants to wait.
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(120);
/// Leaves time for a busy disk. The agent waits only a minute for the deletion itself.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);
/// About 100,000 snapshots.
const OUTPUT_MAX_BYTES: usize = 32 << 20;

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error {
            Error::NotFound(what, name) => Refusal::not_found(what, &name),
            Error::Invalid(why) => Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, why),
            Error::Conflict(why) => Refusal::new(StatusCode::CONFLICT, why),
            Error::Unavailable(why) => Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why),
        }
    }
}

pub(super) fn host_name(fleet: &Fleet, node_id: u32) -> String {
    fleet.state().nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default()
}

pub(super) async fn open(fleet: &Fleet, node_id: u32, request: &Request) -> Result<Session, String> {
    let order = OrderKind::Volume(serde_json::to_string(request).map_err(|error| error.to_string())?);
    fleet.orders.open(node_id, order).await.map_err(|error| error.to_string())
}

/// The next piece of the agent's output, or `None` once it has succeeded.
pub(crate) async fn next(session: &mut Session) -> Result<Option<Vec<u8>>, String> {
    loop {
        match session.next().await {
            Some(FrameKind::Stdout(bytes)) => return Ok(Some(bytes)),
            Some(FrameKind::Exit(0)) => return Ok(None),
            Some(FrameKind::Exit(code)) => return Err(format!("exit code {code}")),
            Some(FrameKind::Error(why)) => return Err(why),
            Some(_) => {}
            None => return Err("the connection to the host was lost before its response was complete".into()),
        }
    }
}

/// Runs a request that is not a stream, and returns its whole output. The error starts with the host's name.
pub(super) async fn ask(fleet: &Fleet, node_id: u32, request: &Request) -> Result<Vec<u8>, String> {
    let repository = match request {
        Request::OpenRepository { repository } | Request::Snapshots { repository, .. } => Some(repository),
        Request::Export { .. }
        | Request::Import { .. }
        | Request::RemoveCopies { .. }
        | Request::HasRepository { .. } => None,
    };
    let limit = if matches!(request, Request::RemoveCopies { .. }) { REMOVAL_TIMEOUT } else { REPOSITORY_TIMEOUT };
    let collect = async {
        let (mut session, mut output) = (open(fleet, node_id, request).await?, Vec::new());
        while let Some(bytes) = next(&mut session).await? {
            output.extend(bytes);
            if output.len() > OUTPUT_MAX_BYTES {
                return Err(format!("its response is larger than {} MiB", OUTPUT_MAX_BYTES >> 20));
            }
        }
        Ok(output)
    };
    let result = tokio::time::timeout(limit, collect).await;
    result.unwrap_or_else(|_| Err(format!("no result within {} s", limit.as_secs()))).map_err(|why| {
        let why = repository.into_iter().fold(why, |why, repository| repository.hide_secrets(why));
        format!("host {}: {why}", host_name(fleet, node_id))
    })
}

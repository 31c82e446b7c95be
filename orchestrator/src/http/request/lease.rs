//! Ends streams and WebSockets when their caller loses a right that it had at their start.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures::future::{Either, select};
use futures::{FutureExt, StreamExt, stream};

use super::auth::{Caller, Credentials};
use crate::environments::Environments;
use crate::fleet::Fleet;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
pub const ENDED: &str = "the key or login has expired, was revoked or has lost its role";

/// The rights with which a request was admitted.
#[derive(Clone)]
pub struct Lease(Arc<Terms>);

struct Terms {
    environments: Arc<Environments>,
    fleet: Arc<Fleet>,
    credentials: Credentials,
    caller: Caller,
}

impl Lease {
    pub fn new(environments: Arc<Environments>, fleet: Arc<Fleet>, credentials: Credentials, caller: Caller) -> Lease {
        Lease(Arc::new(Terms { environments, fleet, credentials, caller }))
    }

    fn is_valid(&self) -> bool {
        let Terms { environments, fleet, credentials, caller } = &*self.0;
        let now = credentials.identify(environments).ok().and_then(|identity| Caller::of(&identity, &fleet.state()));
        now.is_some_and(|now| now.covers(&caller.grant) && (now.is_admin || !caller.is_admin))
    }

    pub async fn ended(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if !self.is_valid() {
                return;
            }
        }
    }

    /// Makes a streamed body fail when the lease ends.
    pub fn limit(self, body: Body) -> Body {
        if body.size_hint().exact().is_some() {
            return body;
        }
        let start = Some((self.ended().boxed(), body.into_data_stream()));
        Body::from_stream(stream::unfold(start, |state| async move {
            let (ended, mut chunks) = state?;
            let (chunk, ended) = match select(ended, chunks.next()).await {
                Either::Left(_) => return Some((Err(axum::Error::new(ENDED)), None)),
                Either::Right((chunk, ended)) => (chunk?, ended),
            };
            Some((chunk, Some((ended, chunks))))
        }))
    }
}

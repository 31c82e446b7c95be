//! Answers the requests that agents relay from the read-only sockets of their containers.
//!
//! A busy container is delayed before it is rejected, because Traefik drops the routes of a service whose task list
//! fails to load.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_api::link::docker_api::{ApiRequest, ApiResponse, BODY_MAX_BYTES};
use remuda_decide::state::State;
use remuda_throttle::Rate;
use tokio::sync::Semaphore;

/// Far above the longest filter that a client builds.
const TARGET_MAX_BYTES: usize = 16 << 10;
/// Responses that are built at the same time, for all containers together.
const WORKERS: usize = 2;
/// Every request is charged at least this, which allows a container 200 requests per second.
const COST_MIN: Duration = Duration::from_millis(5);
/// A request is charged this multiple of its duration, which allows a container a tenth of a core.
const COST_FACTOR: u32 = 10;
/// The cheapest requests that a container can send without a delay: one poll of 1,000 services.
const BURST: u32 = 2_001;
/// A request that would have to wait longer is rejected.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// Builds a response from the state.
pub type Build = Box<dyn FnOnce(&State) -> http::Response<Vec<u8>> + Send>;

/// The limits that all containers of a server share.
pub struct Relay {
    budgets: Rate,
    hashing: RandomState,
    workers: Arc<Semaphore>,
}

impl Default for Relay {
    fn default() -> Self {
        Self {
            budgets: Rate::new(BURST, COST_MIN),
            hashing: RandomState::new(),
            workers: Arc::new(Semaphore::new(WORKERS)),
        }
    }
}

impl Relay {
    /// Answers a request from host `node_id`. `state` returns the current state of that host's environment.
    pub async fn answer(
        &self,
        state: &(dyn Fn() -> Arc<State> + Sync),
        node_id: u32,
        request: ApiRequest,
    ) -> ApiResponse {
        if !is_entitled(&state(), node_id, &request.container) {
            return ApiResponse::error(403, "this host runs no container of that name with a read-only Docker socket");
        }
        if request.target.len() > TARGET_MAX_BYTES {
            return ApiResponse::error(414, "the request's path and query are longer than 16 KiB");
        }
        let (Ok(method), Ok(uri)) = (request.method.parse::<http::Method>(), request.target.parse::<http::Uri>())
        else {
            return ApiResponse::error(400, "the request has an invalid method or path");
        };
        let build: Build = Box::new(move |state| crate::read_only(state, &method, &uri));
        self.limited(state, (node_id, request.container), build).await
    }

    /// Runs `build` within the budget of `client`, which is a node id and a container name.
    pub async fn limited(&self, state: &(dyn Fn() -> Arc<State> + Sync), client: Client, build: Build) -> ApiResponse {
        let key = self.hashing.hash_one(client);
        let Ok(delay) = self.budgets.take(key, Instant::now(), DELAY_MAX) else {
            return ApiResponse::error(
                429,
                "this container sends too many requests to its Docker socket or the metadata API: poll less often",
            );
        };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let worker = self.workers.clone().acquire_owned().await;
        // Taken after the waits, so that a proxy never receives a container that has stopped meanwhile.
        let state = state();
        let built = tokio::task::spawn_blocking(move || {
            let (_worker, started) = (worker, Instant::now());
            (build(&state), started.elapsed())
        });
        let Ok((response, elapsed)) = built.await else { return ApiResponse::error(500, "internal error") };
        self.budgets.charge(key, Instant::now(), (elapsed * COST_FACTOR).saturating_sub(COST_MIN));
        relayed(response)
    }
}

fn is_entitled(state: &State, node_id: u32, name: &str) -> bool {
    state.containers.get(name).filter(|container| container.node_id == node_id).is_some_and(|container| {
        let service = state.services.get(&container.service_id);
        service.is_some_and(|service| service.spec_as_of(container.spec_revision).has_read_only_socket())
    })
}

fn relayed(response: http::Response<Vec<u8>>) -> ApiResponse {
    let (head, body) = response.into_parts();
    if body.len() > BODY_MAX_BYTES {
        return ApiResponse::error(500, "the response is larger than 64 MiB: narrow the request with filters");
    }
    let Ok(body) = String::from_utf8(body) else { return ApiResponse::error(500, "the response is not text") };
    let headers = head.headers.iter().filter_map(|(name, value)| Some(format!("{name}:{}", value.to_str().ok()?)));
    ApiResponse { status: head.status.as_u16().into(), headers: headers.collect(), body }
}

/// A node id and a container name.
type Client = (u32, String);

#[cfg(test)]
mod docker_socket_tests {
    use super::*;

    #[test]
    fn a_busy_container_is_delayed_then_rejected_and_others_are_not() {
        let (relay, now, busy, quiet) = (Relay::default(), Instant::now(), 1, 2);
        let admit = |client| relay.budgets.take(client, now, DELAY_MAX).ok();
        let delays: Vec<Duration> = (0..10_000).map_while(|_| admit(busy)).collect();
        assert_eq!(delays.iter().filter(|delay| delay.is_zero()).count(), 2_001);
        assert_eq!((delays.len(), delays.last()), (4_001, Some(&DELAY_MAX)));
        assert_eq!(admit(quiet), Some(Duration::ZERO));
    }
}

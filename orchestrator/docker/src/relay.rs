//! Answers the requests that agents relay from the read-only sockets of their containers.
//!
//! A busy container is delayed before it is rejected, because Traefik drops the routes of a service whose task list
//! fails to load.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use remuda_api::link::docker_api::{ApiRequest, ApiResponse, BODY_MAX_BYTES};
use remuda_decide::state::State;
use tokio::sync::Semaphore;

/// Far above the longest filter that a client builds.
const TARGET_MAX_BYTES: usize = 16 << 10;
/// Responses that are built at the same time, for all containers together.
const WORKERS: usize = 2;
/// Every request is charged at least this, which allows a container 200 requests per second.
const COST_MIN: Duration = Duration::from_millis(5);
/// A request is charged this multiple of its duration, which allows a container a tenth of a core.
const COST_FACTOR: u32 = 10;
/// The charges that a container can run up without a delay: one poll of 1,000 services.
const BURST: Duration = Duration::from_secs(10);
/// A request that would have to wait longer is rejected.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// Builds a response from the state.
pub type Build = Box<dyn FnOnce(&State) -> http::Response<Vec<u8>> + Send>;

/// The limits that all containers of a server share.
pub struct Relay {
    budgets: Mutex<Budgets>,
    workers: Arc<Semaphore>,
}

impl Default for Relay {
    fn default() -> Self {
        Self { budgets: Mutex::default(), workers: Arc::new(Semaphore::new(WORKERS)) }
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
        let Some(delay) = self.budgets().admit(&client, Instant::now()) else {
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
        self.budgets().charge(&client, (elapsed * COST_FACTOR).saturating_sub(COST_MIN), Instant::now());
        relayed(response)
    }

    fn budgets(&self) -> std::sync::MutexGuard<'_, Budgets> {
        self.budgets.lock().unwrap_or_else(PoisonError::into_inner)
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

/// For each client, the time at which its charges are paid off (the generic cell rate algorithm).
#[derive(Default)]
struct Budgets(BTreeMap<Client, Instant>);

impl Budgets {
    /// Charges one request and returns its delay, or `None` if it is rejected.
    fn admit(&mut self, client: &Client, now: Instant) -> Option<Duration> {
        if !self.0.contains_key(client) {
            self.0.retain(|_, paid_off| *paid_off > now);
        }
        let debt = self.0.get(client).map_or(Duration::ZERO, |paid_off| paid_off.saturating_duration_since(now));
        let delay = Some(debt.saturating_sub(BURST)).filter(|delay| *delay <= DELAY_MAX)?;
        self.charge(client, COST_MIN, now);
        Some(delay)
    }

    fn charge(&mut self, client: &Client, cost: Duration, now: Instant) {
        let paid_off = self.0.entry(client.clone()).or_insert(now);
        *paid_off = now.max(*paid_off) + cost;
    }
}

#[cfg(test)]
mod docker_socket_tests {
    use super::*;

    #[test]
    fn a_busy_container_is_delayed_then_rejected_and_others_are_not() {
        let (mut budgets, now) = (Budgets::default(), Instant::now());
        let (busy, quiet) = ((1, "busy".to_owned()), (1, "quiet".to_owned()));
        let delays: Vec<Duration> = (0..10_000).map_while(|_| budgets.admit(&busy, now)).collect();
        assert_eq!(delays.iter().filter(|delay| delay.is_zero()).count(), 2_001);
        assert_eq!((delays.len(), delays.last()), (4_001, Some(&DELAY_MAX)));
        assert_eq!(budgets.admit(&quiet, now), Some(Duration::ZERO));
        let later = now + Duration::from_secs(60);
        assert_eq!(budgets.admit(&(2, "new".to_owned()), later), Some(Duration::ZERO));
        assert_eq!(budgets.0.len(), 1, "clients without a debt are removed");
    }
}

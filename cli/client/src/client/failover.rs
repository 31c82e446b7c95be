//! Sends each request to a server that responds, in a fleet that has several.
//!
//! Every request can be repeated: a POST has an `Idempotency-Key`, and the other methods are idempotent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use remuda_api::link::discovery::SERVERS_HEADER;
use remuda_throttle::Backoff;
use reqwest::header::RETRY_AFTER;
use reqwest::{Method, Request, Response, StatusCode, Url};

use super::connection::{Connection, api_url, known};
use super::{Client, REPEAT_LIMIT, Refusal, fault, limited_body, problem_of};
use crate::common::escape::errln;
use crate::common::failure::Failure;

/// Marks a response from a server that has no leader.
pub(super) const STALE_HEADER: &str = "remuda-stale";
/// While a response is outstanding, the server is probed this often. A paused or isolated one resets no connection.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// In the first round over the servers. Each further round adds as much, so a slow link still works.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a stream that may be open for days.
const STREAM_PROBE_INTERVAL: Duration = Duration::from_secs(2);
const STREAM_PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY: Backoff = Backoff::from_millis(100, 500);
/// Far more than a fleet has.
const SERVERS_MAX: usize = 32;

/// The addresses of one fleet, as HTTPS origins.
pub(super) struct Servers {
    list: Mutex<List>,
    has_checked_ca: AtomicBool,
    has_warned_of_stale: AtomicBool,
}

struct List {
    /// The server that last responded.
    current: String,
    /// The value of [`SERVERS_HEADER`].
    announced: String,
}

/// A response, and whether an earlier attempt may have been applied.
pub(super) struct Sent {
    pub(super) response: Response,
    pub(super) is_repeated: bool,
}

/// Why one server gave no final response.
enum Miss {
    /// It did not get the request.
    Unreachable(Failure),
    /// It did not respond to a probe, so the request was not sent.
    Silent(Failure),
    /// It may have applied the request.
    Lost(Failure),
    /// It has no leader, or lost it during the request.
    Unavailable(Failure),
    /// It has no leader, and answered from its own copy.
    Stale(Box<Response>),
}

impl Servers {
    pub(super) fn new(connection: &Connection) -> Self {
        let list = List { current: connection.api.clone(), announced: known::load(&connection.api) };
        Self {
            list: Mutex::new(list),
            has_checked_ca: AtomicBool::new(false),
            has_warned_of_stale: AtomicBool::new(false),
        }
    }

    pub(super) fn current(&self) -> String {
        self.list().current.clone()
    }

    fn list(&self) -> MutexGuard<'_, List> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Whether another server could take over.
    pub fn has_several_servers(&self) -> bool {
        self.addresses().len() > 1
    }

    /// The current one, then the configured ones, then the announced ones.
    fn addresses(&self) -> Vec<String> {
        let list = self.servers.list();
        let configured = [&list.current, &self.connection.api].into_iter().chain(&self.connection.other_apis);
        let announced = list.announced.split(',').take(SERVERS_MAX).filter_map(|address| api_url(address).ok());
        // A single server announces itself under an address that may differ from the configured one.
        let announced = announced.filter(|_| list.announced.contains(','));
        let mut all = Vec::new();
        for address in configured.cloned().chain(announced) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    pub(super) async fn execute(&self, request: Request) -> Result<Sent, Refusal> {
        let began = Instant::now();
        let (mut is_repeated, mut may_recover, mut backoff, mut round) = (false, false, RETRY, 1);
        loop {
            let (mut tried, mut misses) = (Vec::new(), Vec::new());
            // The first response may announce further servers.
            while let Some(address) = self.addresses().into_iter().find(|address| !tried.contains(address)) {
                let Some(copy) = request.try_clone() else { return self.execute_once(request).await };
                match self.attempt(copy, &address, PROBE_TIMEOUT * round).await {
                    Ok(response) => return Ok(self.accept(address, response, is_repeated).await),
                    Err(miss) => {
                        is_repeated |= matches!(miss, Miss::Lost(_) | Miss::Unavailable(_));
                        may_recover |= !matches!(miss, Miss::Unreachable(_));
                        misses.push(miss);
                    }
                }
                tried.push(address);
            }
            if let Some(at) = misses.iter().position(|miss| matches!(miss, Miss::Stale(_)))
                && let Miss::Stale(response) = misses.swap_remove(at)
            {
                if !self.servers.has_warned_of_stale.swap(true, Ordering::Relaxed) {
                    errln!("warning: the servers have no leader, so this information may be out of date");
                }
                return Ok(self.accept(tried.swap_remove(at), *response, is_repeated).await);
            }
            if tried.len() == 1 || !may_recover || began.elapsed() > REPEAT_LIMIT {
                return Err(give_up(misses, is_repeated));
            }
            tokio::time::sleep(backoff.next_delay()).await;
            round += 1;
        }
    }

    /// For a body that is a stream.
    async fn execute_once(&self, request: Request) -> Result<Sent, Refusal> {
        let response = self.http.execute(request).await.map_err(|error| self.lost(&error))?;
        Ok(Sent { response, is_repeated: false })
    }

    async fn attempt(&self, mut request: Request, address: &str, probe_timeout: Duration) -> Result<Response, Miss> {
        let has_several = self.has_several_servers();
        redirect(request.url_mut(), address);
        // A paused server would read a change from an idle connection when it resumes, and undo later changes with it. A
        // new connection does not get past the handshake.
        let is_guarded = has_several && request.method() != Method::GET;
        let http = if is_guarded { &self.unpooled } else { &self.http };
        // A server that was silent from the start cannot have applied the change.
        if is_guarded && is_silent(&self.http, address, probe_timeout).await {
            return Err(Miss::Silent(not_responding(address)));
        }
        let response = tokio::select! {
            response = http.execute(request) => response.map_err(|error| {
                let failure = fault::transport_at(&self.connection, address, &error);
                if error.is_connect() { Miss::Unreachable(failure) } else { Miss::Lost(failure) }
            })?,
            () = silence(self.http.clone(), address.to_owned(), PROBE_INTERVAL, probe_timeout), if has_several => {
                return Err(Miss::Lost(not_responding(address)));
            }
        };
        self.learn(&response);
        if response.headers().contains_key(STALE_HEADER) {
            return Err(Miss::Stale(Box::new(response)));
        }
        if response.status() == StatusCode::SERVICE_UNAVAILABLE && response.headers().contains_key(RETRY_AFTER) {
            let problem = problem_of(response.status(), &limited_body(response).await);
            return Err(Miss::Unavailable(Failure::new(fault::sentence(&problem))));
        }
        Ok(response)
    }

    fn learn(&self, response: &Response) {
        let announced = response.headers().get(SERVERS_HEADER).and_then(|value| value.to_str().ok());
        // An error may come from a proxy, which announces nothing.
        let Some(announced) = announced.or(response.status().is_success().then_some("")) else { return };
        let mut list = self.servers.list();
        if list.announced != announced {
            announced.clone_into(&mut list.announced);
            known::store(&self.connection.api, announced);
        }
    }

    async fn accept(&self, address: String, response: Response, is_repeated: bool) -> Sent {
        self.servers.list().current = address;
        if response.status().is_success() && !self.servers.has_checked_ca.swap(true, Ordering::Relaxed) {
            self.follow_ca(response.headers()).await;
        }
        Sent { response, is_repeated }
    }

    /// Resolves when the current server stops responding, if another one could take over.
    pub(super) fn stream_silence(&self) -> impl Future<Output = Failure> + Send + use<> {
        let (http, address, has_several) = (self.http.clone(), self.servers.current(), self.has_several_servers());
        async move {
            if !has_several {
                std::future::pending::<()>().await;
            }
            silence(http, address.clone(), STREAM_PROBE_INTERVAL, STREAM_PROBE_TIMEOUT).await;
            not_responding(&address)
        }
    }
}

/// A probe that fails at once proves nothing about other connections.
async fn is_silent(http: &reqwest::Client, address: &str, timeout: Duration) -> bool {
    http.get(format!("{address}/healthz")).timeout(timeout).send().await.is_err_and(|error| error.is_timeout())
}

/// Resolves when a probe gets no response in time.
async fn silence(http: reqwest::Client, address: String, interval: Duration, timeout: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        if is_silent(&http, &address, timeout).await {
            return;
        }
    }
}

fn not_responding(address: &str) -> Failure {
    Failure::new(format!("the server at {address} does not respond"))
}

fn redirect(url: &mut Url, address: &str) {
    if let Ok(mut moved) = Url::parse(address) {
        moved.set_path(url.path());
        moved.set_query(url.query());
        *url = moved;
    }
}

/// The error after the last round. A server's own explanation is more useful than the list of those that are down.
fn give_up(misses: Vec<Miss>, is_repeated: bool) -> Refusal {
    let mut failures = Vec::new();
    for miss in misses {
        match miss {
            Miss::Unavailable(failure) => {
                return Refusal::Other(failure.advice("check the servers with `remuda servers`"));
            }
            Miss::Unreachable(failure) | Miss::Silent(failure) | Miss::Lost(failure) => failures.push(failure),
            Miss::Stale(_) => {}
        }
    }
    let failure = match <[Failure; 1]>::try_from(failures) {
        Ok([only]) => only,
        Err(all) => Failure::new(format!("cannot reach any of the {} servers", all.len()))
            .details(all.iter().map(ToString::to_string)),
    };
    if is_repeated { Refusal::Lost(failure) } else { Refusal::Unreachable(failure) }
}

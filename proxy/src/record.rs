//! A client connection and one of its requests, as logs, metrics and the watchdog see them.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use http::HeaderValue;
use remuda_routes::{EntryPoint, Settings};
use remuda_sys::clock::now_ms;

use crate::activity::Activity;
use crate::backend::Logins;
use crate::blocks::NamedClients;
use crate::exchange::Origin;
use crate::headers;
use crate::log::{Access, shortened};
use crate::metrics::Reason;
use crate::middleware::Permit;
use crate::shared::{Admission, Shared};
use crate::table::Route;
use crate::upstream::Upstream;

pub(crate) struct Client {
    admission: Admission,
    pub entry_point: EntryPoint,
    pub activity: Activity,
    pub logins: Logins,
    /// The peer's address, formatted once for all requests.
    pub address_value: HeaderValue,
}

impl Client {
    pub(crate) fn new(admission: Admission, entry_point: EntryPoint) -> Arc<Client> {
        let activity = Activity { expects_head: true.into(), ..Activity::default() };
        let address_value = headers::address_value(admission.peer);
        Arc::new(Client { admission, entry_point, activity, logins: Logins::new(), address_value })
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.admission.shared
    }

    pub(crate) fn peer(&self) -> IpAddr {
        self.admission.peer
    }

    /// The addresses that the kernel has not checked against the blocks. `original` is the client of a request.
    pub(crate) fn named(&self, original: IpAddr) -> NamedClients {
        [self.admission.is_named.then_some(self.peer()), (original != self.peer()).then_some(original)]
    }

    /// The first of [`Client::named`] that is blocked.
    pub(crate) fn blocked(&self, original: IpAddr) -> Option<IpAddr> {
        self.named(original).into_iter().flatten().find(|client| self.shared().blocks.borrow().contains(*client))
    }

    /// Also counts a hit for the client's block.
    pub(crate) fn log_blocked(&self, client: IpAddr) {
        self.shared().blocks.borrow().count_hit(client, now_ms());
        self.shared().log.error(Reason::Blocked, client, "the client is blocked");
    }

    pub(crate) fn log_error(&self, reason: Reason, detail: &str) {
        self.shared().log.error(reason, self.peer(), detail);
    }
}

/// A request or stream in progress. Dropping it counts and logs it, so a cancelled one is recorded too.
pub(crate) struct Record {
    pub client: Arc<Client>,
    pub route: Option<Arc<Route>>,
    /// The position of `route` in the table.
    pub position: usize,
    pub backend: Option<SocketAddr>,
    /// The client of an admitted request, which a trusted proxy may have named.
    pub original_client: Option<IpAddr>,
    /// Present if the access log is on.
    pub access: Option<Box<Access>>,
    /// 0 until there is a response.
    pub status: u16,
    pub bytes: u64,
    /// Of the limits on requests in progress.
    pub permits: Vec<Permit>,
    started: Instant,
    is_waiting: bool,
}

impl Record {
    pub(crate) fn new(client: Arc<Client>) -> Record {
        client.activity.open_requests.fetch_add(1, Relaxed);
        client.activity.expects_head.store(false, Relaxed);
        client.activity.has_partial_head.store(false, Relaxed);
        let (started, permits) = (Instant::now(), Vec::new());
        Record {
            client,
            route: None,
            position: 0,
            backend: None,
            original_client: None,
            access: None,
            status: 0,
            bytes: 0,
            permits,
            started,
            is_waiting: false,
        }
    }

    /// The route's upstream in the current table. `None` if the route has been removed or has another upstream.
    pub(crate) fn upstream(&self) -> Option<Arc<Upstream>> {
        let table = self.client.shared().table();
        let (route, upstream) = table.target(self.position)?;
        if route.upstream == self.route.as_ref()?.upstream { upstream.clone() } else { None }
    }

    /// Notes whether the response has handed over data and not been asked for more.
    pub(crate) fn set_waiting(&mut self, is_waiting: bool) {
        let waiting_responses = &self.client.activity.waiting_responses;
        match (std::mem::replace(&mut self.is_waiting, is_waiting), is_waiting) {
            (false, true) => _ = waiting_responses.fetch_add(1, Relaxed),
            (true, false) => _ = waiting_responses.fetch_sub(1, Relaxed),
            _ => {}
        }
    }
}

impl Origin for Record {
    fn peer(&self) -> IpAddr {
        self.client.peer()
    }

    fn entry_point(&self) -> EntryPoint {
        self.client.entry_point
    }

    fn settings(&self) -> Arc<Settings> {
        self.client.shared().table().settings.clone()
    }

    fn logins(&self) -> &Logins {
        &self.client.logins
    }

    fn side_upstream(&self, name: &str) -> Option<Arc<Upstream>> {
        self.client.shared().table().side_upstreams.get(name).cloned()
    }

    fn set_user(&mut self, user: &str) {
        if let Some(access) = &mut self.access {
            access.user = Some(shortened(user).to_owned());
        }
    }

    fn keep(&mut self, permit: Permit) {
        self.permits.push(permit);
    }

    fn log_error(&self, reason: Reason, detail: &str) {
        match &self.route {
            Some(route) => self.client.log_error(reason, &format!("route {}: {detail}", route.rule.name)),
            None => self.client.log_error(reason, detail),
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.set_waiting(false);
        let activity = &self.client.activity;
        activity.open_requests.fetch_sub(1, Relaxed);
        activity.expects_head.store(true, Relaxed);
        activity.advance();
        if self.status == 0 {
            activity.cancellations.fetch_add(1, Relaxed);
        }
        let duration = self.started.elapsed();
        if let Some(route) = &self.route {
            route.counters.count(self.status, duration, self.bytes);
        }
        if let Some(mut access) = self.access.take() {
            (access.status, access.bytes, access.backend) = (self.status, self.bytes, self.backend);
            access.duration_ms = duration.as_micros() as f64 / 1000.0;
            access.route = self.route.as_ref().map(|route| route.rule.name.to_string());
            self.client.shared().log.access(&access);
        }
    }
}

//! The part of the API that every server answers itself: where the servers are, which one leads, and which CA applies.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures::stream;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, StatusCode};
use prost::Message;
use remuda_api::link::SERVICE;
use remuda_api::link::discovery::{DIRECTORY_INTERVAL_MS, DISCOVER_METHOD, Directory, LEADER_HEADER, SERVERS_HEADER};
use remuda_api::rotation::{CaPhase, RETIRED_HEADER, STEP_HEADER, TRUSTED_HEADER};
use remuda_login::limits::Source;
use tokio::sync::watch;
use tonic::Status;

use super::is_known;
use super::revocation::Revocation;
use crate::environments::Environments;
use crate::pki::Ca;
use crate::pki::keys::Signer;
use crate::pki::verifier::{Leaf, Peer};

/// Whether this server accepts agents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    /// With the leader's `ADDRESS:PORT`, if there is a leader.
    Follower {
        leader: Option<String>,
    },
}

#[derive(Clone, PartialEq, Eq)]
struct View {
    role: Role,
    servers: Vec<String>,
    /// The IPv6 addresses of dual-stack servers, by the address that they advertise.
    addresses6: BTreeMap<String, String>,
    /// Changes when the CA does, which wakes the streams.
    ca_step: u64,
}

impl View {
    /// A client that connects over IPv6 may have no IPv4, so it gets a server's IPv6 address if there is one.
    fn address(&self, advertised: &str, is_ipv6: bool) -> String {
        self.addresses6.get(advertised).filter(|_| is_ipv6).map_or(advertised, String::as_str).to_owned()
    }

    /// The advertised addresses always stay in the list, because a server need not listen on IPv6.
    fn servers(&self, is_ipv6: bool) -> Vec<String> {
        let second = self.servers.iter().filter_map(|server| self.addresses6.get(server)).filter(|_| is_ipv6);
        second.chain(&self.servers).cloned().collect()
    }
}

/// Lives as long as the server process, whatever its role.
pub struct Discovery {
    ca: Arc<Ca>,
    view: watch::Sender<View>,
    /// Decides which hosts may open a stream. It is replaced when the role changes.
    environments: Mutex<Weak<Environments>>,
    /// By node id, the key of the certificate with which a host last connected, and the digest of the CA that signed it.
    /// Empty until the first rotation.
    certificates: Mutex<BTreeMap<u32, (String, String)>>,
}

impl Discovery {
    /// Begins as the leader and only server.
    pub fn new(ca: Arc<Ca>) -> Arc<Discovery> {
        let view =
            View { role: Role::Leader, servers: Vec::new(), addresses6: BTreeMap::new(), ca_step: ca.keys().step() };
        let (environments, certificates) = (Mutex::default(), Mutex::default());
        Arc::new(Discovery { ca, view: watch::Sender::new(view), environments, certificates })
    }

    pub fn set_role(&self, role: Role) {
        self.update(|view| view.role = role);
    }

    /// Sets the `ADDRESS:PORT` of all members, including those that are down.
    pub fn set_servers(&self, servers: Vec<String>) {
        self.update(|view| view.servers = servers);
    }

    pub(crate) fn set_addresses6(&self, addresses6: BTreeMap<String, String>) {
        self.update(|view| view.addresses6 = addresses6);
    }

    pub(crate) fn set_environments(&self, environments: &Arc<Environments>) {
        *self.environments.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(environments);
    }

    /// Informs the connected agents if the CA has changed.
    pub(crate) fn announce_ca(&self) {
        self.update(|view| view.ca_step = self.ca.keys().step());
    }

    /// The key of the host's certificate, if the host has connected with one from the CA with this digest.
    pub(crate) fn key_certified_by(&self, node_id: u32, ca_digest: &str) -> Option<String> {
        let certificates = self.certificates.lock().unwrap_or_else(PoisonError::into_inner);
        certificates.get(&node_id).filter(|(_, digest)| digest == ca_digest).map(|(key, _)| key.clone())
    }

    /// Puts discovery in front of `app`, which receives agents' calls only while this server leads.
    pub fn wrap(self: &Arc<Self>, app: Router) -> Router {
        Router::new().fallback_service(app).layer(from_fn_with_state(self.clone(), intercept))
    }

    fn update(&self, edit: impl FnOnce(&mut View)) {
        self.view.send_if_modified(|view| {
            let before = view.clone();
            edit(view);
            *view != before
        });
    }

    /// Treats a certificate from a retired CA as expired, and records one from the current CA.
    fn check_certificate(&self, request: &mut Request) {
        let keys = self.ca.keys();
        let Some(Leaf(leaf)) = request.extensions().get::<Leaf>().filter(|_| keys.step() > 0) else { return };
        let signer = keys.signer_of(leaf);
        let Some(Peer::Node { node_id, key, is_expired, .. }) = request.extensions_mut().get_mut::<Peer>() else {
            return;
        };
        match signer {
            Signer::Current => {
                let mut certificates = self.certificates.lock().unwrap_or_else(PoisonError::into_inner);
                certificates.insert(*node_id, (key.clone(), keys.digest()));
            }
            Signer::Trusted => {}
            Signer::Retired => *is_expired = true,
        }
    }

    fn directory(&self, view: &View, is_ipv6: bool) -> Directory {
        let keys = self.ca.keys();
        // Until the switch is complete, a host that dropped the old CA could not verify every server.
        let is_announced = keys.step() > 0 && keys.phase() != CaPhase::Switch;
        Directory {
            servers: view.servers(is_ipv6),
            is_leader: view.role == Role::Leader,
            ca_digest: if is_announced { keys.digest() } else { String::new() },
        }
    }

    /// An expired certificate counts, because its host must find the leader to renew it.
    fn authorise(&self, request: &Request) -> Result<(), Status> {
        let Some(Peer::Node { node_id, key, is_renewable: true, .. }) = request.extensions().get() else {
            return Err(Status::unauthenticated("the request requires a host certificate"));
        };
        let environments = self.environments.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let environments = environments.ok_or_else(|| Status::unavailable("the server is starting"))?;
        let fleet = environments.find(|state| is_known(state, *node_id, key));
        let fleet = fleet.ok_or_else(|| Status::permission_denied("this host is not a member of the fleet"))?;
        if let Some(revocation) = request.extensions().get::<Revocation>() {
            revocation.track(&fleet, *node_id);
        }
        Ok(())
    }

    /// The call `Discover`: a message at once, after every change, and as a heartbeat if it lists several addresses.
    fn stream(self: Arc<Self>, is_ipv6: bool) -> Response {
        let messages = stream::unfold((self.view.subscribe(), true), move |(mut views, is_first)| {
            let discovery = self.clone();
            async move {
                let has_heartbeat = views.borrow().servers(is_ipv6).len() > 1;
                if !is_first {
                    tokio::select! {
                        changed = views.changed() => changed.ok()?,
                        () = tokio::time::sleep(Duration::from_millis(DIRECTORY_INTERVAL_MS)), if has_heartbeat => {}
                    }
                }
                let message = discovery.directory(&views.borrow_and_update(), is_ipv6).encode_to_vec();
                // "gRPC over HTTP2", Length-Prefixed-Message, not compressed.
                let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
                Some((Ok::<_, Infallible>(Bytes::from(framed)), (views, false)))
            }
        });
        ([(CONTENT_TYPE, "application/grpc")], Body::from_stream(messages)).into_response()
    }

    /// The answer to an agent's call, unless this server leads.
    fn redirect(&self, is_ipv6: bool) -> Option<Response> {
        let Role::Follower { leader } = self.view.borrow().role.clone() else { return None };
        let leader = leader.map(|leader| self.view.borrow().address(&leader, is_ipv6));
        let message = match &leader {
            Some(leader) => format!("this server is not the leader; the leader is {leader}"),
            None => "the servers have no leader: an election is in progress, or most of them are down".to_owned(),
        };
        let mut response: Response = Status::unavailable(message).into_http();
        set(response.headers_mut(), LEADER_HEADER, &leader.unwrap_or_default());
        set(response.headers_mut(), SERVERS_HEADER, &self.view.borrow().servers(is_ipv6).join(","));
        Some(response)
    }

    fn describe(&self, response: &mut Response, is_authenticated: bool, is_ipv6: bool) {
        if is_authenticated {
            set(response.headers_mut(), SERVERS_HEADER, &self.view.borrow().servers(is_ipv6).join(","));
        }
        let keys = self.ca.keys();
        if keys.step() > 0 {
            let [trusted, retired] = keys.digests();
            set(response.headers_mut(), TRUSTED_HEADER, &trusted);
            set(response.headers_mut(), RETIRED_HEADER, &retired);
        }
        // Replaces the leader's value in a forwarded response.
        let step = if keys.step() > 0 { keys.step().to_string() } else { String::new() };
        set(response.headers_mut(), STEP_HEADER, &step);
    }
}

async fn intercept(State(discovery): State<Arc<Discovery>>, mut request: Request, next: Next) -> Response {
    let is_ipv6 = request.extensions().get::<Source>().is_some_and(|source| source.0.is_ipv6());
    let path = request.uri().path();
    let method = path.strip_prefix('/').and_then(|path| path.strip_prefix(SERVICE)?.strip_prefix('/'));
    let Some(is_discover) = method.map(|method| method == DISCOVER_METHOD) else {
        let needs_key = path.starts_with("/v1/");
        let mut response = next.run(request).await;
        let is_authenticated = needs_key && response.status() != StatusCode::UNAUTHORIZED;
        discovery.describe(&mut response, is_authenticated, is_ipv6);
        return response;
    };
    discovery.check_certificate(&mut request);
    if is_discover {
        return match discovery.authorise(&request) {
            Ok(()) => discovery.stream(is_ipv6),
            Err(status) => status.into_http(),
        };
    }
    match discovery.redirect(is_ipv6) {
        Some(response) => response,
        None => next.run(request).await,
    }
}

/// An empty value removes the header.
fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    match HeaderValue::from_str(value).ok().filter(|value| !value.is_empty()) {
        Some(value) => headers.insert(name, value),
        None => headers.remove(name),
    };
}

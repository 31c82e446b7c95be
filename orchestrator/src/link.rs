//! The agents' side of the server: gRPC service `remuda.v1.AgentLink` (messages and rules: `remuda_api::link`).
//!
//! A host is who its certificate says, if the store knows that host with that key: a removed host's calls and
//! streams end at once. Each host speaks for itself and sees its own assignment only.

mod assignments;
mod discovery;
mod images;
mod reconnection;
mod resync;
pub(crate) mod revocation;
mod slow_backends;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use remuda_api::event::EventKind;
use remuda_api::link::docker_api::{ApiRequest, ApiResponse};
use remuda_api::link::metadata::MetadataRequest;
use remuda_api::link::{
    Chunk, ContentRequest, Credentials, Frame, HostFacts, ImageManifest, JoinRequest, LeaveReply, LeaveRequest, Order,
    OrdersRequest, PermitRequest, Permits, RenewRequest, Report, ReportEnd, ResyncReply, ResyncRequest, SERVICE,
    SlowBackends, SlowBackendsRequest,
};
use remuda_api::resource::HostState;
use remuda_decide::health;
use remuda_decide::hosts::underlay;
use remuda_decide::join::{self, JoinError};
use remuda_decide::state::State;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub use self::discovery::{Discovery, Role};
use self::revocation::Revocation;
use crate::clock::rfc3339;
use crate::environments::Environments;
use crate::fleet::{ChangeError, Fleet};
use crate::images::store::ImageStore;
use crate::pki::token::{self, TokenError};
use crate::pki::verifier::Peer;
use crate::pki::{NodeCertificate, PkiError};

mod stubs {
    include!(concat!(env!("OUT_DIR"), "/remuda.v1.AgentLink.rs"));
}
pub use stubs::agent_link_server::{AgentLink, AgentLinkServer};

/// Largest message an agent may send: a complete report of a full host stays far below.
const MESSAGE_MAX_BYTES: usize = 16 << 20;
/// A session's first frame names its order at once.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Link {
    docker_api: remuda_docker_api::relay::Relay,
    environments: Arc<Environments>,
}

/// All calls of the service.
pub fn router(environments: Arc<Environments>) -> axum::Router {
    let link = Arc::new(Link { docker_api: Default::default(), environments });
    let others = AgentLinkServer::from_arc(link.clone()).max_decoding_message_size(MESSAGE_MAX_BYTES);
    let assign = move |request: axum::extract::Request| async move {
        link.assign(Request::from_http(request)).await.unwrap_or_else(Status::into_http)
    };
    axum::Router::new()
        .route(&format!("/{SERVICE}/Assign"), axum::routing::post(assign))
        .route_service(&format!("/{SERVICE}/{{*method}}"), others)
}

type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl AgentLink for Link {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<Credentials>, Status> {
        let JoinRequest { token_secret, csr_pem, facts } = request.into_inner();
        let Some(facts) = facts else {
            if !csr_pem.is_empty() {
                return Err(Status::invalid_argument("the join request has no host facts"));
            }
            // `remuda join` checks the port before it spends its token.
            let tunnel_port = tunnel_port(&self.environments.default);
            return Ok(Response::new(Credentials { tunnel_port, ..Credentials::default() }));
        };
        let joined = self.environments.alone(|all| let_in(all, token_secret, csr_pem, facts));
        joined.await.map(Response::new)
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<Credentials>, Status> {
        let Some(Peer::Node { node_id, key, is_expired, is_renewable }) = request.extensions().get().cloned() else {
            return Err(Status::unauthenticated("renewal requires the host's certificate"));
        };
        let own = self.environments.find(|state| is_known(state, node_id, &key));
        let fleet = own.as_ref().unwrap_or(&self.environments.default);
        if !is_renewable || own.is_none() {
            let why = "this certificate belongs to a removed host or is too old to be renewed: join again with a new \
                       token, which stops this host's containers and abandons their anonymous volumes";
            fleet.audit_refusal(format!("renewal of node {node_id}"), why.into()).await;
            return Err(Status::unauthenticated(why));
        }
        let (ca, csr_pem) = (fleet.ca.clone(), request.into_inner().csr_pem);
        let outcome = fleet.change(move |state, now_ms| {
            let certificate = ca.node(node_id, &csr_pem)?;
            // The old key stays good until the new certificate is in use: the answer may get lost.
            set_keys(state, node_id, vec![certificate.key.clone(), key]);
            let name = state.nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default();
            let message = if is_expired { "renewed an expired certificate" } else { "renewed its certificate" };
            state.record(now_ms, EventKind::CertificateRenewed, name, message);
            Ok::<_, Refusal>(certificate)
        });
        match outcome.await {
            Ok((certificate, _)) => Ok(Response::new(credentials(fleet, node_id, certificate))),
            Err(error) => Err(refused(fleet, format!("renewal of node {node_id}"), error).await),
        }
    }

    async fn report(&self, request: Request<Streaming<Report>>) -> Result<Response<ReportEnd>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        let mut reports = request.into_inner();
        let restart = fleet.streams.connect(node_id);
        fleet.liveness.connected(node_id);
        let (mut has_skipped, opened) = (false, tokio::time::Instant::now());
        loop {
            let report = tokio::select! {
                next = reports.message() => next?,
                () = restart.notified() => return Err(Status::aborted("reconnect and send a full report")),
            };
            let Some(mut report) = report else { return Ok(Response::new(ReportEnd {})) };
            fleet.liveness.reported(node_id, &report);
            let state = fleet.state();
            reconnection::omit_past_outage(&mut report, opened.elapsed(), state.nodes.len());
            fleet.connections.report(&state, node_id, &report.connections, fleet.now_ms());
            let has_news = fleet.memory.report_volumes(&state, &fleet.vault, node_id, &report);
            if fleet.memory.report(&state, node_id, &report, fleet.now_ms()) || has_news {
                fleet.wake.notify_one();
            }
            fleet.stats.report(&state, node_id, report.stats.take().as_ref(), fleet.now_ms());
            if let Some(inspection) = &report.inspection {
                crate::status::inspections(&fleet).insert(node_id, inspection.clone(), fleet.now_ms());
            }
            if state.restore.suspends(node_id) {
                // It describes containers that the state may not have yet.
                has_skipped = true;
            } else if has_skipped {
                return Err(Status::aborted("reconnect and send a full report"));
            } else if says_something(&state, node_id, &report) {
                drop(state);
                fleet.report(node_id, report).await;
            }
        }
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveReply>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        let removed = fleet.remove_host(node_id, "left the fleet", |_| Ok::<_, ()>(())).await;
        removed.map_err(|error| match error {
            ChangeError::Refused(()) => Status::internal("internal error while removing the host"),
            other => Status::unavailable(other.to_string()),
        })?;
        Ok(Response::new(LeaveReply {}))
    }

    async fn permit(&self, request: Request<PermitRequest>) -> Result<Response<Permits>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        // The state may still place a single-writer container on a host from which it has moved.
        if fleet.state().restore.suspends(node_id) {
            return Err(Status::unavailable("the server was restored and grants no leases until it has resynced"));
        }
        let containers = fleet.permit(node_id, &request.into_inner().containers);
        // A permit counts from the agent's request, and the next leader assumes none from after its own election.
        fleet.store().confirm().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(Permits { containers }))
    }

    async fn resync(&self, request: Request<ResyncRequest>) -> Result<Response<ResyncReply>, Status> {
        // An expired certificate counts, because a host that the backup lacks cannot renew it before this call.
        let Some(Peer::Node { node_id, key, is_renewable: true, .. }) = request.extensions().get().cloned() else {
            return Err(Status::unauthenticated("the request requires a host certificate"));
        };
        resync::answer(&self.environments, node_id, &key, request.into_inner()).await?;
        Ok(Response::new(ResyncReply {}))
    }

    async fn docker_api(&self, request: Request<ApiRequest>) -> Result<Response<ApiResponse>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        // A proxy would replace its routes with those of the backup.
        if fleet.state().restore.suspends(node_id) {
            return Err(Status::unavailable("the server was restored and has not resynced yet"));
        }
        Ok(Response::new(self.docker_api.answer(&|| fleet.state(), node_id, request.into_inner()).await))
    }

    async fn metadata(&self, request: Request<MetadataRequest>) -> Result<Response<ApiResponse>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        if fleet.state().restore.suspends(node_id) {
            return Err(Status::unavailable("the server was restored and has not resynced yet"));
        }
        let request = request.into_inner();
        // An agent cannot obtain further budgets by inventing names.
        let is_known = fleet.state().containers.get(&request.container).is_some_and(|known| known.node_id == node_id);
        let client = (node_id, if is_known { request.container.clone() } else { String::new() });
        let build: remuda_docker_api::relay::Build =
            Box::new(move |state| remuda_catalog::metadata::answer(state, node_id, &request));
        Ok(Response::new(self.docker_api.limited(&|| fleet.state(), client, build).await))
    }

    async fn manifest(&self, request: Request<ContentRequest>) -> Result<Response<ImageManifest>, Status> {
        images::manifest(&*self.images(&request)?, &request.get_ref().digest).map(Response::new)
    }

    type DownloadStream = Outgoing<Chunk>;

    async fn download(&self, request: Request<ContentRequest>) -> Result<Response<Self::DownloadStream>, Status> {
        let chunks = images::blob(&*self.images(&request)?, &request.get_ref().digest).await?;
        Ok(Response::new(Box::pin(chunks)))
    }

    type OrdersStream = Outgoing<Order>;

    async fn orders(&self, request: Request<OrdersRequest>) -> Result<Response<Self::OrdersStream>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        let orders = ReceiverStream::new(fleet.orders.connect(node_id));
        Ok(Response::new(Box::pin(orders.map(Ok))))
    }

    type SlowBackendsStream = Outgoing<SlowBackends>;

    async fn slow_backends(
        &self,
        request: Request<SlowBackendsRequest>,
    ) -> Result<Response<Self::SlowBackendsStream>, Status> {
        let (fleet, _) = self.authorise(&request)?;
        Ok(Response::new(Box::pin(slow_backends::stream(&fleet).map(Ok))))
    }

    type SessionStream = Outgoing<Frame>;

    async fn session(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::SessionStream>, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        let mut frames = request.into_inner();
        let first = tokio::time::timeout(FIRST_FRAME_TIMEOUT, frames.message())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the session's first frame"))??
            .ok_or_else(|| Status::invalid_argument("the session ended before its first frame"))?;
        let answered = fleet.orders.answer(node_id, first, frames);
        let stream = answered.ok_or_else(|| Status::not_found("the request was cancelled or timed out"))?;
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

impl Link {
    async fn assign(&self, request: Request<axum::body::Body>) -> Result<axum::response::Response, Status> {
        let (fleet, node_id) = self.authorise(&request)?;
        assignments::answer(fleet, node_id, request.into_inner()).await
    }

    /// The pushed images of the calling host's environment.
    fn images<T>(&self, request: &Request<T>) -> Result<Arc<ImageStore>, Status> {
        let (fleet, _) = self.authorise(request)?;
        fleet.images.get().cloned().ok_or_else(|| Status::unavailable("the image store is not open"))
    }

    /// The host that calls and its fleet, if its certificate is good for more than renewing.
    fn authorise<T>(&self, request: &Request<T>) -> Result<(Arc<Fleet>, u32), Status> {
        match request.extensions().get::<Peer>() {
            Some(Peer::Node { node_id, key, is_expired, .. }) => {
                match self.environments.find(|state| is_known(state, *node_id, key)) {
                    Some(_) if *is_expired => Err(Status::unauthenticated(
                        "the host's certificate has expired or its CA was replaced: renew it",
                    )),
                    Some(fleet) => {
                        if let Some(revocation) = request.extensions().get::<Revocation>() {
                            revocation.track(&fleet, *node_id);
                        }
                        Ok((fleet, *node_id))
                    }
                    None => Err(resync::unknown_host(&self.environments)),
                }
            }
            Some(Peer::Anonymous) | None => Err(Status::unauthenticated("the request requires a host certificate")),
        }
    }
}

/// Into the environment whose token it has; the default one says what is wrong with any other.
async fn let_in(
    all: Arc<Environments>,
    secret: String,
    csr_pem: String,
    facts: HostFacts,
) -> Result<Credentials, Status> {
    let digest = token::digest_of(&secret);
    let fleet = all.find(|state| state.tokens.contains_key(&digest)).unwrap_or_else(|| all.default.clone());
    let states: Vec<Arc<State>> = all.all().iter().map(|fleet| fleet.state()).collect();
    let (name, ca) = (facts.name.clone(), fleet.ca.clone());
    let outcome = fleet.change(move |state, now_ms| {
        // An agent whose reply was lost sends the same key again. It gets the same id and spends no second use.
        let earlier = state.node_by_name(&facts.name).map(|node| node.id);
        let is_retry = |id: &u32| state.tokens.contains_key(&digest) && state.host_state(*id) == HostState::Joining;
        if let Some(node_id) = earlier.filter(is_retry) {
            let certificate = ca.node(node_id, &csr_pem)?;
            if is_known(state, node_id, &certificate.key) {
                return Ok((node_id, certificate));
            }
        }
        token::spend(state, &secret, now_ms)?;
        let is_taken = |id| states.iter().any(|other| other.nodes.contains_key(&id));
        crate::prefix6::enable_for_first_host(state, &facts);
        let node_id = join::join_beside(state, &facts, is_taken, now_ms)?;
        let certificate = ca.node(node_id, &csr_pem)?;
        set_keys(state, node_id, vec![certificate.key.clone()]);
        Ok::<_, Refusal>((node_id, certificate))
    });
    match outcome.await {
        Ok(((node_id, certificate), _)) => {
            let warnings = underlay::warnings(&fleet.state(), node_id);
            Ok(Credentials { warnings, ..credentials(&fleet, node_id, certificate) })
        }
        Err(error) => Err(refused(&fleet, format!("join of {}", shorten(&name)), error).await),
    }
}

fn credentials(fleet: &Fleet, node_id: u32, certificate: NodeCertificate) -> Credentials {
    Credentials {
        node_id,
        certificate_pem: certificate.pem,
        ca_pem: fleet.ca.keys().signing_pem().to_owned(),
        not_after: rfc3339(certificate.not_after_ms),
        warnings: Vec::new(),
        tunnel_port: tunnel_port(fleet),
    }
}

fn tunnel_port(fleet: &Fleet) -> u32 {
    fleet.state().fleet.tunnel_port.unwrap_or(crate::server::DEFAULT_TUNNEL_PORT).into()
}

async fn refused(fleet: &Arc<Fleet>, object: String, error: ChangeError<Refusal>) -> Status {
    let status = match &error {
        ChangeError::Refused(Refusal::Token(why)) => Status::unauthenticated(why.to_string()),
        ChangeError::Refused(Refusal::Join(why @ JoinError::Full(_))) => Status::resource_exhausted(why.to_string()),
        ChangeError::Refused(Refusal::Join(why)) => Status::failed_precondition(why.to_string()),
        ChangeError::Refused(Refusal::Pki(why)) => Status::invalid_argument(why.to_string()),
        _ => return Status::unavailable(error.to_string()),
    };
    fleet.audit_refusal(object, status.message().to_owned()).await;
    status
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(transparent)]
    Pki(#[from] PkiError),
}

pub(crate) fn is_known(state: &State, node_id: u32, key: &str) -> bool {
    state.nodes.get(&node_id).is_some_and(|node| node.keys.iter().any(|known| known == key))
}

fn set_keys(state: &mut State, node_id: u32, keys: Vec<String>) {
    if let Some(node) = state.nodes.get_mut(&node_id) {
        Arc::make_mut(node).keys = keys;
    }
}

/// False for a report that only renews the lease.
fn says_something(state: &State, node_id: u32, report: &Report) -> bool {
    let Some(live) = state.live.get(&node_id) else { return true };
    let is_news =
        live.generation != report.generation || live.problems != report.problems || live.prefetched != report.images;
    let is_news = is_news || live.failed_ports != report.failed_ports || !report.exits.is_empty();
    let is_back = report.generation > 0 && live.state != HostState::Ready;
    let is_back = is_back || (live.is_upgrading && report.has_applied());
    let has_content = !report.containers.is_empty() || !report.gone.is_empty() || report.facts.is_some();
    let is_news = is_news || remuda_decide::encryption::is_news(state, node_id, report.encryption.as_ref());
    let is_found = health::is_news(live, report) || live.native != report.native;
    let is_disk_news = report.inspection.as_ref().is_some_and(|found| found.is_disk_full() != live.is_disk_full);
    is_news || is_found || is_disk_news || is_back || has_content || report.complete
}

fn shorten(name: &str) -> String {
    name.chars().filter(|c| !c.is_control()).take(remuda_api::names::LABEL_MAX_BYTES).collect()
}

//! `/v1/trace`, `/v1/flows`, `/v1/drops`, `/v1/traffic`, `/v1/names`: what hosts see of packets. The hosts answer; this
//! asks them, follows a traced packet from one to the next, and puts answers together.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures::StreamExt;
use futures::future::join_all;
use http::StatusCode;
use remuda_api::link::{FrameKind, OrderKind, SeeOrder};
use remuda_api::problem::ProblemKind;
use remuda_api::resource::{HostState, Problem};
use remuda_api::see::{
    Answers, AskedName, Begin, Dial, Drop, Flow, FlowFilter, Hop, LiveResult, Question, Trace, TraceVerdict, Traffic,
};
use remuda_api::tunnel::family::placeholder_node;
use remuda_decide::{floating, state};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};
use crate::http::workloads::containers;
use crate::orders::Session;

/// Hosts that one packet may visit: its ingress, four owners of a slot at most, and the way back.
const HOSTS_MAX: usize = 6;
/// One host's answer.
const ANSWER_MAX_BYTES: usize = 64 << 20;
/// Names are counted over three seconds, drops over one; everything else takes milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// `remuda up` asks for traffic before it changes anything: a host that hangs must not hold it up.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(3);
/// Several checks wait for replies that may not come. The client gives up after 30 seconds.
const CHECKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Lines on their way to a follower before hosts wait.
const LINES_BACKLOG: usize = 256;
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Trace a packet through the fleet
///
/// The packet starts in a container (`from`), or comes from an external client (`client`) to a host (`at`).
#[utoipa::path(get, path = "/v1/trace", tag = "packets", operation_id = "trace_packet",
    params(("from" = Option<String>, Query, description = "Source container."),
        ("client" = Option<String>, Query, description = "Address of the external client."), ("at" = Option<String>, Query, description = "The host that receives the external packet."),
        ("to" = Option<String>, Query, description = "Destination address. For an external packet, the default is the host's address."),
        ("port" = Option<u16>, Query,),
        ("protocol" = Option<String>, Query, description = "tcp, udp or icmp. The default is tcp."),
        ("source_port" = Option<u16>, Query,),
        ("live" = Option<bool>, Query, description = "Also send a real packet. Requires `from`.")),
    responses((status = 200, body = Trace), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn trace(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Trace>, Refusal> {
    let query = query.only(&["from", "client", "at", "to", "port", "protocol", "source_port", "live"])?;
    let text = |key: &str| query.text(key).unwrap_or_default().to_owned();
    let packet = Dial {
        to: text("to"),
        port: query.number("port")?,
        protocol: text("protocol"),
        source_port: query.number("source_port")?,
    };
    let dialled = packet.clone();
    let (node_id, begin) = match (query.text("from"), query.text("client")) {
        (Some(container), None) => {
            query.required("to")?;
            let found = containers::find(&fleet.state(), container)?;
            let why = || format!("container `{container}` is not scheduled yet: {}", found.pending_reason);
            if found.node_id == 0 {
                return Err(Refusal::new(StatusCode::CONFLICT, why()));
            }
            (found.node_id, Begin::Container { container: found.name.clone(), packet })
        }
        (None, Some(client)) => {
            let at = query.required("at")?;
            let state = fleet.state();
            let node = state.node_by_name(at).ok_or_else(|| Refusal::not_found("host", at))?;
            (node.id, Begin::Outside { client: client.to_owned(), packet })
        }
        _ => return Err(Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, "specify exactly one of `from` and `client`")),
    };
    let source = match (query.flag("live")?, &begin) {
        (false, _) => None,
        (true, Begin::Container { container, packet }) => Some((container.clone(), packet.clone())),
        (true, _) => return Err(wrong("live", "requires `from`: the server cannot send as an external client")),
    };
    let announced = match &begin {
        Begin::Outside { packet, .. } => packet.to.parse().ok().and_then(|ip| floating::status(&fleet.state(), ip)),
        _ => None,
    };
    let mut trace = follow_packet(&fleet, node_id, begin).await?;
    floating::explain_closed(&fleet.state(), &mut trace, &dialled);
    if let Some(status) = announced {
        trace = floating::explain(trace, &status);
    }
    if let Some((container, packet)) = source {
        let send = Question::Send { container, packet, traced: trace.first_frame() };
        trace.live = ask::<LiveResult>(&fleet, node_id, &send).await?.pop();
    }
    Ok(Json(trace))
}

/// The host with this underlay address. A private address can exist in several networks, so the sender's comes first.
fn host_at<'a>(state: &'a state::State, sender: &state::Node, ip: &str) -> Option<&'a Arc<state::Node>> {
    let is_near = |node: &state::Node| node.facts.private_network == sender.facts.private_network;
    let private = state.nodes.values().find(|node| node.facts.private_ip == ip && is_near(node));
    let public = || state.nodes.values().find(|node| node.facts.underlay_ip == ip || node.facts.underlay_ip6 == ip);
    private.or_else(public).or_else(|| state.nodes.get(&placeholder_node(ip.parse().ok()?)?))
}

/// The last hop of a packet that is known not to reach the next host.
fn lost_between(fleet: &Fleet, state: &state::State, from: &state::Node, to: &state::Node) -> Option<Hop> {
    if state.host_state(to.id) == HostState::Dead {
        return Some(Hop::lost_in_tunnel(&from.name, "host-dead".into(), &format!("{} is dead", to.name)));
    }
    if from.lacks_common_family(to) {
        let why = format!("{} and {} have no address family in common", from.name, to.name);
        return Some(Hop::lost_in_tunnel(&from.name, ProblemKind::NoCommonFamily.name().into(), &why));
    }
    let failure = fleet.liveness.tunnel_failure(state, from.id, to.id)?;
    let why = format!("the tunnel to {} does not work: {}", to.name, failure.explain(state));
    Some(Hop::lost_in_tunnel(&from.name, failure.cause.condition_kind(), &why))
}

async fn follow_packet(fleet: &Fleet, mut node_id: u32, mut begin: Begin) -> Result<Trace, Refusal> {
    let mut hops: Vec<Hop> = Vec::new();
    for _ in 0..HOSTS_MAX {
        let answered = ask::<Hop>(fleet, node_id, &Question::Trace(begin)).await;
        match answered {
            Ok(more) => hops.extend(more),
            // What is known already is worth more than nothing.
            Err(why) if !hops.is_empty() => {
                let host = fleet.state().nodes.get(&node_id).map_or_else(String::new, |node| node.name.clone());
                let says = format!("cannot continue the trace on {host}: {why}");
                hops.push(Hop { host, says, verdict: TraceVerdict::Passed, ..Hop::default() });
            }
            Err(NoAnswer::Order(error)) => {
                return Err(Refusal::from(error).context(&containers::unreachable_host(fleet, node_id)));
            }
            Err(why) => return Err(why.into()),
        }
        let next = hops.last().and_then(|hop| Some((hop.next_underlay_ip.clone()?, hop.bytes_out.clone())));
        let Some((ip, packet)) = next else { break };
        let state = fleet.state();
        let Some(sender) = state.nodes.get(&node_id) else { break };
        let Some(node) = host_at(&state, sender, &ip) else { break };
        if let Some(lost) = lost_between(fleet, &state, sender, node) {
            hops.push(lost);
            break;
        }
        (node_id, begin) = (node.id, Begin::Arrives { packet });
    }
    Ok(Trace::of(hops))
}

/// List tracked flows
#[utoipa::path(get, path = "/v1/flows", tag = "packets", operation_id = "list_flows",
    params(("host" = Option<String>, Query,), ("service" = Option<String>, Query, description = "A service, as stack/service."),
        ("from" = Option<String>, Query, description = "Client address or container."),
        ("to" = Option<String>, Query, description = "Destination or backend: an address, address:port or container."),
        ("follow" = Option<bool>, Query,)),
    responses((status = 200, body = Answers<Flow>, description = "The flows, or a text/event-stream of Flow with follow=true.")))]
pub async fn flows(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["host", "service", "from", "to", "follow"])?;
    let text = |key: &str| query.text(key).unwrap_or_default().to_owned();
    let follow = query.flag("follow")?;
    let filter = FlowFilter { service: text("service"), from: text("from"), to: text("to"), follow };
    let hosts = hosts(&fleet, &query)?;
    match follow {
        true => Ok(stream_of(fleet, hosts, Question::Flows(filter))),
        false => Ok(Json(ask_all::<Flow>(&fleet, hosts, &Question::Flows(filter)).await).into_response()),
    }
}

/// List dropped packets by reason, with samples
#[utoipa::path(get, path = "/v1/drops", tag = "packets", operation_id = "list_drops",
    params(("host" = Option<String>, Query,), ("follow" = Option<bool>, Query,)),
    responses((status = 200, body = Answers<Drop>, description = "The counters, or a text/event-stream of DroppedPacket with follow=true.")))]
pub async fn drops(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["host", "follow"])?;
    let follow = query.flag("follow")?;
    let hosts = hosts(&fleet, &query)?;
    match follow {
        true => Ok(stream_of(fleet, hosts, Question::Drops { follow })),
        false => Ok(Json(ask_all::<Drop>(&fleet, hosts, &Question::Drops { follow }).await).into_response()),
    }
}

/// List traffic counters by frontend and host
///
/// The counters only increase. To get a rate, divide the difference of two readings by the difference of `read_ms`.
#[utoipa::path(get, path = "/v1/traffic", tag = "packets", operation_id = "list_traffic",
    params(("host" = Option<String>, Query,), ("stack" = Option<String>, Query, description = "Return only this stack's services.")),
    responses((status = 200, body = Answers<Traffic>)))]
pub async fn traffic(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Answers<Traffic>>, Refusal> {
    let query = query.only(&["host", "stack"])?;
    let hosts = hosts(&fleet, &query)?;
    let stack = query.text("stack").unwrap_or_default().to_owned();
    Ok(Json(ask_all(&fleet, hosts, &Question::Traffic { stack }).await))
}

/// List the most queried DNS names by host
///
/// Samples queries for three seconds.
#[utoipa::path(get, path = "/v1/names", tag = "packets", operation_id = "list_names",
    params(("host" = Option<String>, Query,)),
    responses((status = 200, body = Answers<AskedName>)))]
pub async fn names(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Answers<AskedName>>, Refusal> {
    let query = query.only(&["host"])?;
    let hosts = hosts(&fleet, &query)?;
    Ok(Json(ask_all(&fleet, hosts, &Question::Names).await))
}

type Hosts = Vec<(u32, String)>;

/// The named host, or all of them; by name.
pub(crate) fn hosts(fleet: &Fleet, query: &Query) -> Result<Hosts, Refusal> {
    let state = fleet.state();
    let id_and_name = |node: &Arc<state::Node>| (node.id, node.name.clone());
    if let Some(name) = query.text("host") {
        let node = state.node_by_name(name).ok_or_else(|| Refusal::not_found("host", name))?;
        return Ok(vec![id_and_name(node)]);
    }
    let mut all: Hosts = state.nodes.values().map(id_and_name).collect();
    all.sort_by(|a, b| a.1.cmp(&b.1));
    Ok(all)
}

/// Why a host gave no answer.
enum NoAnswer {
    Order(crate::orders::OrderError),
    /// In the host's words, or about them.
    Said(String),
}

impl std::fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Order(error) => write!(f, "{error}"),
            Self::Said(why) => f.write_str(why),
        }
    }
}

impl From<NoAnswer> for Refusal {
    fn from(why: NoAnswer) -> Refusal {
        match why {
            NoAnswer::Order(error) => error.into(),
            NoAnswer::Said(why) => Refusal::new(StatusCode::CONFLICT, why),
        }
    }
}

async fn open(fleet: &Fleet, node_id: u32, question: &Question) -> Result<Session, NoAnswer> {
    let question = serde_json::to_string(question).map_err(|error| NoAnswer::Said(error.to_string()))?;
    fleet.orders.open(node_id, OrderKind::See(SeeOrder { question })).await.map_err(NoAnswer::Order)
}

/// One host's answer, all of it.
async fn ask<T: DeserializeOwned>(fleet: &Fleet, node_id: u32, question: &Question) -> Result<Vec<T>, NoAnswer> {
    let collected = async {
        let mut session = open(fleet, node_id, question).await?;
        let mut bytes = Vec::new();
        while let Some(piece) = next(&mut session).await? {
            bytes.extend(piece);
            if bytes.len() > ANSWER_MAX_BYTES {
                return Err(NoAnswer::Said("the response is too large: narrow the query with a filter".to_owned()));
            }
        }
        Ok(bytes)
    };
    let limit = match question {
        Question::Traffic { .. } => TRAFFIC_TIMEOUT,
        Question::Checkup(_) => CHECKUP_TIMEOUT,
        _ => ANSWER_TIMEOUT,
    };
    let late = |_| NoAnswer::Said(format!("the host did not finish its response within {} s", limit.as_secs()));
    let bytes = tokio::time::timeout(limit, collected).await.map_err(late)??;
    let rows = serde_json::Deserializer::from_slice(&bytes).into_iter::<T>().collect::<Result<_, _>>();
    rows.map_err(|error| NoAnswer::Said(format!("the host sent an invalid response: {error}")))
}

/// The next piece of an answer; None at its end.
async fn next(session: &mut Session) -> Result<Option<Vec<u8>>, NoAnswer> {
    loop {
        match session.next().await {
            Some(FrameKind::Stdout(bytes)) => return Ok(Some(bytes)),
            Some(FrameKind::Error(why)) => return Err(NoAnswer::Said(why)),
            Some(FrameKind::Exit(_)) => return Ok(None),
            Some(_) => {}
            None => {
                return Err(NoAnswer::Said(
                    "the connection to the host was lost before its response was complete".to_owned(),
                ));
            }
        }
    }
}

pub(crate) async fn ask_all<T: DeserializeOwned>(fleet: &Fleet, hosts: Hosts, question: &Question) -> Answers<T> {
    let asked = hosts.into_iter().map(|(id, name)| async move { (name, ask::<T>(fleet, id, question).await) });
    let mut answers = Answers { rows: Vec::new(), unanswered: Vec::new() };
    for (name, answered) in join_all(asked).await {
        match answered {
            Ok(rows) => answers.rows.extend(rows),
            Err(why) => answers.unanswered.push(format!("{name}: {why}")),
        }
    }
    answers
}

/// What all the hosts say, as they say it, until the last one has gone or nobody reads.
fn stream_of(fleet: Arc<Fleet>, hosts: Hosts, question: Question) -> Response {
    let (lines, merged) = mpsc::channel(LINES_BACKLOG);
    for (id, name) in hosts {
        tokio::spawn(copy(fleet.clone(), id, name, question.clone(), lines.clone()));
    }
    let messages = ReceiverStream::new(merged).map(Ok::<_, Infallible>);
    Sse::new(messages).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response()
}

async fn copy(fleet: Arc<Fleet>, node_id: u32, name: String, question: Question, lines: mpsc::Sender<Message>) {
    let problem = |why: NoAnswer| Message::default().event("unanswered").data(format!("{name}: {why}"));
    let mut session = match open(&fleet, node_id, &question).await {
        Ok(session) => session,
        Err(why) => return drop(lines.send(problem(why)).await),
    };
    loop {
        let piece = tokio::select! {
            piece = next(&mut session) => piece,
            () = lines.closed() => return,
        };
        let messages: Vec<Message> = match piece {
            // An agent sends whole lines.
            Ok(Some(bytes)) => objects(&bytes),
            Ok(None) => return,
            Err(why) => return drop(lines.send(problem(why)).await),
        };
        for message in messages {
            if lines.send(message).await.is_err() {
                return;
            }
        }
    }
}

fn objects(bytes: &[u8]) -> Vec<Message> {
    let text = String::from_utf8_lossy(bytes);
    text.lines().filter(|line| !line.is_empty()).map(|line| Message::default().data(line)).collect()
}

//! One order, one session: what the user gets to see, and what went wrong instead.

use remuda_api::image::ResolveOrder;
use remuda_api::link::{
    DnsOrder, ExecOrder, Frame, FrameKind, LeaveOrder, LogsOrder, Order, OrderKind, RemoveVolumeOrder, SeeOrder,
};
use remuda_api::stats::METRICS_QUESTION;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::forward::forward;
use super::out::Out;
use crate::handles::Agent;
use crate::link::Client;
use crate::reconcile::Request;
use crate::runtime::{ExecInput, ExecOutput, Stream};
use crate::see;

/// Frames under way; HTTP/2's window holds back a fast writer behind them.
const FRAMES_MAX: usize = 16;
/// Metrics are sent in frames of this size, far below the limit of a message.
const METRICS_FRAME_BYTES: usize = 64 << 10;

/// Opens the session, does the order, and closes with `Exit` or `Error`.
pub(crate) async fn answer(client: Client, agent: Agent, order: Order) {
    let Some((input, out)) = open(client, &order.id).await else { return };
    let outcome = carry_out(&agent, order.kind, input, &out).await;
    out.close(outcome).await;
}

/// Opens the session only to say `why` there is nothing.
pub(crate) async fn refuse(client: Client, order: Order, why: &'static str) {
    if let Some((_, out)) = open(client, &order.id).await {
        out.close(Err(why.to_owned())).await;
    }
}

/// None: nobody waits any more.
async fn open(mut client: Client, order_id: &str) -> Option<(Streaming<Frame>, Out)> {
    let (send, receive) = mpsc::channel(FRAMES_MAX);
    send.send(Frame { order_id: order_id.to_owned(), kind: None }).await.ok()?;
    let opened = client.session(ReceiverStream::new(receive)).await;
    let input = opened.inspect_err(|status| tracing::debug!("session {order_id}: {status}")).ok()?;
    Some((input.into_inner(), Out(send)))
}

async fn carry_out(agent: &Agent, order: Option<OrderKind>, input: Streaming<Frame>, out: &Out) -> Result<i32, String> {
    match order {
        Some(OrderKind::Dns(order)) => dns(agent, &order, out).await,
        Some(OrderKind::Leave(order)) => leave(agent, &order).await,
        Some(OrderKind::Logs(order)) => logs(agent, &order, out).await,
        Some(OrderKind::Exec(order)) => exec(agent, &order, None, input, out).await,
        Some(OrderKind::ExecWith(order)) => exec(agent, &order.exec, Some(&order.settings), input, out).await,
        Some(OrderKind::RemoveVolume(order)) => remove_volume(agent, &order).await,
        Some(OrderKind::See(order)) if order.question == METRICS_QUESTION => metrics(agent, out).await,
        Some(OrderKind::See(order)) => see(agent, &order, out).await,
        Some(OrderKind::Forward(order)) => forward(&agent.parts.runtimes, &order, input, out).await,
        Some(OrderKind::Resolve(order)) => resolve(agent, &order, out).await,
        Some(OrderKind::CheckLogin(login)) => check_login(agent, &login, out).await,
        Some(OrderKind::Promote(order)) => super::promote::promote(&agent.options.data_dir, &order).await,
        Some(OrderKind::Volume(json)) => super::volume::answer(agent.volumes.as_ref(), &json, input, out).await,
        Some(OrderKind::Swarm(json)) => swarm(agent, &json, out).await,
        None => Err("this agent does not support the request: it is older than the server".to_owned()),
    }
}

async fn metrics(agent: &Agent, out: &Out) -> Result<i32, String> {
    let text = crate::telemetry::scrape(agent).await.encode();
    for piece in text.as_bytes().chunks(METRICS_FRAME_BYTES) {
        out.send(FrameKind::Stdout(piece.to_vec())).await;
    }
    Ok(0)
}

async fn swarm(agent: &Agent, json: &str, out: &Out) -> Result<i32, String> {
    let swarm = agent.parts.runtimes.swarm().ok_or("the agent does not use Docker")?;
    let request = serde_json::from_str(json).map_err(|error| format!("cannot parse the request: {error}"))?;
    let answer = tokio::select! {
        answer = swarm.answer(request) => answer?,
        () = out.closed() => return Ok(0),
    };
    for piece in answer.chunks(METRICS_FRAME_BYTES) {
        out.send(FrameKind::Stdout(piece.to_vec())).await;
    }
    Ok(0)
}

async fn remove_volume(agent: &Agent, order: &RemoveVolumeOrder) -> Result<i32, String> {
    agent.parts.runtimes.remove_volume(&order.name).await.map_err(|error| error.to_string())?;
    Ok(0)
}

async fn resolve(agent: &Agent, order: &ResolveOrder, out: &Out) -> Result<i32, String> {
    let images = agent.parts.runtimes.images().ok_or("the agent does not use Docker")?;
    let resolution = tokio::select! {
        resolution = images.resolve(order) => resolution?,
        () = out.closed() => return Ok(0),
    };
    out.send(FrameKind::Stdout(serde_json::to_vec(&resolution).map_err(|error| error.to_string())?)).await;
    Ok(0)
}

async fn check_login(agent: &Agent, login: &remuda_api::assignment::Registry, out: &Out) -> Result<i32, String> {
    let images = agent.parts.runtimes.images().ok_or("the agent does not use Docker")?;
    let check = images.check_login(login).await?;
    out.send(FrameKind::Stdout(serde_json::to_vec(&check).map_err(|error| error.to_string())?)).await;
    Ok(0)
}

async fn logs(agent: &Agent, order: &LogsOrder, out: &Out) -> Result<i32, String> {
    let runtimes = &agent.parts.runtimes;
    let logs = match order.past_spec_revision {
        0 => runtimes.logs(&order.container, order.follow, order.tail).await,
        revision => runtimes.past_logs(&order.container, order.past_endpoint_id, revision, order.tail).await,
    };
    let mut chunks = logs.map_err(|error| error.to_string())?;
    loop {
        let chunk = tokio::select! {
            chunk = chunks.recv() => chunk,
            () = out.0.closed() => return Ok(0), // who follows a log goes away at some time
        };
        let Some(chunk) = chunk else { return Ok(0) };
        if chunk.time_ms < order.since_ms {
            continue;
        }
        let bytes = match order.dated {
            true => [format!("{} ", chunk.time_ms).as_bytes(), &chunk.bytes].concat(),
            false => chunk.bytes,
        };
        let kind = match chunk.stream {
            Stream::Stdout => FrameKind::Stdout(bytes),
            Stream::Stderr => FrameKind::Stderr(bytes),
        };
        out.send(kind).await;
    }
}

async fn exec(
    agent: &Agent,
    order: &ExecOrder,
    settings: Option<&remuda_api::link::ExecSettings>,
    mut input: Streaming<Frame>,
    out: &Out,
) -> Result<i32, String> {
    let side = |cells: u32| u16::try_from(cells).unwrap_or(u16::MAX);
    let terminal = (order.rows != 0 && order.columns != 0).then(|| (side(order.rows), side(order.columns)));
    let session = agent.parts.runtimes.exec_with(&order.container, &order.argv, terminal, settings).await;
    let mut session = session.map_err(|error| error.to_string())?;
    // The directions are independent, because a command may not read until its output has been read.
    let copy_input = async {
        while let Some(kind) = input.message().await.ok().flatten().and_then(|frame| frame.kind) {
            let input = match kind {
                FrameKind::Stdin(bytes) => ExecInput::Bytes(bytes),
                FrameKind::Resize(size) => ExecInput::Resize(side(size.rows), side(size.columns)),
                FrameKind::StdinEnd(_) => ExecInput::End,
                _ => continue,
            };
            let _ = session.input.send(input).await;
        }
        let _ = session.input.send(ExecInput::End).await;
        std::future::pending().await
    };
    let copy_output = async {
        loop {
            let frame = match session.output.recv().await {
                Some(ExecOutput::Stdout(bytes)) => FrameKind::Stdout(bytes),
                Some(ExecOutput::Stderr(bytes)) => FrameKind::Stderr(bytes),
                Some(ExecOutput::Exited(code)) => return Ok(code),
                None => return Err(format!("{} disappeared before the command finished", order.container)),
            };
            if !out.send(frame).await {
                return Ok(0);
            }
        }
    };
    tokio::select! {
        outcome = copy_output => outcome,
        outcome = copy_input => outcome,
        () = out.0.closed() => Ok(0), // dropping the session hangs the command up
    }
}

async fn dns(agent: &Agent, order: &DnsOrder, out: &Out) -> Result<i32, String> {
    let shown = agent.shown.borrow().clone();
    let told = shown.told.as_ref().ok_or("this host has no assignment yet")?;
    let asked = agent.parts.names.lock().await.look_up(told.rest(), order)?;
    let mut answer = asked.answer(order).await?;
    agent.parts.names.lock().await.explain(asked, &mut answer, &shown.containers);
    out.send(FrameKind::Stdout(serde_json::to_vec(&answer).map_err(|error| error.to_string())?)).await;
    Ok(0)
}

/// Each object is a frame of its own, with its line's end.
async fn see(agent: &Agent, order: &SeeOrder, out: &Out) -> Result<i32, String> {
    let (lines, mut said) = mpsc::channel::<String>(see::LINES_MAX);
    let pass_on = async move {
        while let Some(line) = said.recv().await {
            if !out.send(FrameKind::Stdout((line + "\n").into_bytes())).await {
                return;
            }
        }
    };
    let answer = async move { see::answer(&agent.observer(), &order.question, &lines).await };
    tokio::select! {
        (outcome, ()) = async { tokio::join!(answer, pass_on) } => outcome.map(|()| 0),
        () = out.0.closed() => Ok(0), // who follows goes away at some time
    }
}

async fn leave(agent: &Agent, _order: &LeaveOrder) -> Result<i32, String> {
    let (reply, left) = oneshot::channel();
    agent.requests.send(Request::Leave(reply)).await.map_err(|_| "the agent is shutting down")?;
    left.await.map_err(|_| "the agent exited before the host left the fleet")??;
    agent.answered.notify_one();
    Ok(0)
}

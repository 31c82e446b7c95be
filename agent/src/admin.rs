//! The admin socket: one JSON object per line in, one per line out; for root on this host, tests and `remuda leave`.
//!
//! `{"do": "status"}`, `counters`, `desired`, `observed`, `plan`, `assignment`, `leave`, `shutdown`. An answer has `error` if
//! there is nothing else to say. `{"do": "see", "question": …}` (a [`remuda_api::see::Question`]) is answered by any number
//! of lines and a last one, `{"done": true}` or `error`.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

pub use remuda_agent_doctor::admin::{SOCKET, ask};
use remuda_api::assignment::Assignment;
use remuda_api::link::{CheckOutcome, CheckResult, PeerSeen, SHUTDOWN_PROBLEM};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

use crate::handles::Agent;
use crate::reconcile::Request;
use crate::see;

/// A request is a few words.
const REQUEST_MAX_BYTES: u64 = 4096;

/// Asks a running agent about packets and flows; `each` is given every object of the answer as JSON, and ends it by
/// returning false.
///
/// Errors if no agent listens, if it hangs up, or with what it says is wrong.
pub async fn ask_about(
    socket: &Path,
    question: &remuda_api::see::Question,
    mut each: impl FnMut(&str) -> bool,
) -> io::Result<()> {
    let (read, mut write) = UnixStream::connect(socket).await?.into_split();
    write.write_all(format!("{}\n", json!({ "do": "see", "question": question })).as_bytes()).await?;
    let mut lines = BufReader::new(read).lines();
    while let Some(line) = lines.next_line().await? {
        let value: Value = serde_json::from_str(&line).map_err(io::Error::other)?;
        if let Some(error) = value["error"].as_str() {
            return Err(io::Error::other(error.to_owned()));
        }
        if value["done"] == true || !each(&line) {
            return Ok(());
        }
    }
    Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the agent closed the connection"))
}

/// Opens the socket, 0600, in place of one left by an agent before.
pub fn listen(data_dir: &Path) -> io::Result<UnixListener> {
    listen_at(&data_dir.join(SOCKET))
}

/// The same for any socket whose name ends in `.sock`.
pub(crate) fn listen_at(path: &Path) -> io::Result<UnixListener> {
    let beside = path.with_extension("sock.new");
    let _ = std::fs::remove_file(&beside);
    let listener = UnixListener::bind(&beside)?;
    std::fs::set_permissions(&beside, std::fs::Permissions::from_mode(0o600))?;
    std::fs::rename(&beside, path)?;
    Ok(listener)
}

/// Answers until the agent ends.
pub async fn serve(listener: UnixListener, agent: Agent) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(session(stream, agent.clone()))),
            Err(error) => {
                tracing::warn!("admin socket: {error}");
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    }
}

async fn session(stream: UnixStream, agent: Agent) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut read = BufReader::new(read);
    loop {
        let mut line = String::new();
        if (&mut read).take(REQUEST_MAX_BYTES).read_line(&mut line).await? == 0 {
            return Ok(());
        }
        if let Some(question) = question(&line) {
            see(&question, &agent, &mut write).await?;
            continue;
        }
        let answer = answer(&line, &agent).await;
        write.write_all(format!("{answer}\n").as_bytes()).await?;
        if answer.get("left").is_some() {
            agent.answered.notify_one();
        }
    }
}

/// What is asked about packets and flows, as JSON.
fn question(line: &str) -> Option<String> {
    let request: Value = serde_json::from_str(line).ok()?;
    (request["do"] == "see").then(|| request["question"].to_string())
}

async fn see(question: &str, agent: &Agent, write: &mut OwnedWriteHalf) -> io::Result<()> {
    let (lines, mut said) = mpsc::channel::<String>(see::LINES_MAX);
    let answer = async move { see::answer(&agent.observer(), question, &lines).await };
    // Who goes away ends this, and with `said` gone the answer ends at its next line.
    let pass_on = async move {
        while let Some(line) = said.recv().await {
            write.write_all(format!("{line}\n").as_bytes()).await?;
        }
        io::Result::Ok(write)
    };
    let (outcome, passed) = tokio::join!(answer, pass_on);
    let write = passed?;
    let last = outcome.map_or_else(|error| json!({ "error": error }), |()| json!({ "done": true }));
    write.write_all(format!("{last}\n").as_bytes()).await
}

async fn answer(line: &str, agent: &Agent) -> Value {
    let request: Value = match serde_json::from_str(line) {
        Ok(request) => request,
        Err(error) => return json!({ "error": format!("invalid JSON: {error}") }),
    };
    let shown = agent.shown.borrow().clone();
    match request["do"].as_str() {
        Some("status") => json!({
            "node_id": agent.node_id,
            "generation": shown.generation,
            "wanted_generation": shown.wanted_generation,
            "synced": shown.synced,
            "problems": agent.parts.problems.lines(),
            "plan": shown.plan,
            "containers": shown.containers,
            "peers": agent.peers.ages().iter().map(peer).collect::<Vec<_>>(),
            "checks": agent.checks.borrow().values().map(check).collect::<Vec<_>>(),
            "xdp": agent.xdp().await,
            "flow_rates": agent.flow_rates,
            "rss_bytes": rss_bytes(),
        }),
        Some("counters") => counters(agent).await,
        Some("desired") => json!({ "desired": format!("{:#?}", shown.desired) }),
        Some("observed") => json!({ "observed": format!("{:#?}", shown.observed) }),
        Some("plan") => json!({ "plan": shown.plan }),
        Some("assignment") => {
            json!({ "assignment": shown.told.as_ref().map(|told| without_passwords(&told.assignment())) })
        }
        Some("leave") => leave(agent).await,
        Some("shutdown") => {
            agent.parts.problems.set(SHUTDOWN_PROBLEM, "the host is shutting down and takes no new containers");
            let floating = agent.peers.floating().view.subscribe();
            let still_running = agent.shutdown.run(&agent.options.data_dir, agent.shown.clone(), floating).await;
            json!({ "still_running": still_running })
        }
        _ => json!({
            "error": "expected one of status, counters, desired, observed, plan, assignment, see, leave, shutdown"
        }),
    }
}

fn peer(seen: &PeerSeen) -> Value {
    json!({ "node_id": seen.node_id, "gossip_ms": seen.gossip_ms, "probe_ms": seen.probe_ms })
}

fn check(found: &CheckResult) -> Value {
    let outcome = match found.outcome() {
        CheckOutcome::Unknown => "unknown",
        CheckOutcome::Passing => "passing",
        CheckOutcome::Failing => "failing",
    };
    json!({ "endpoint_id": found.endpoint_id, "outcome": outcome, "reason": found.reason })
}

/// Credentials for registries and what secrets hold are shown nowhere, not even to root of this host.
fn without_passwords(assignment: &Assignment) -> Assignment {
    let mut shown = assignment.clone();
    let registries = shown.environment.iter_mut().flat_map(|environment| &mut environment.registries);
    registries.for_each(|registry| registry.password.clear());
    shown.blobs.iter_mut().for_each(|blob| blob.content.clear());
    shown
}

async fn counters(agent: &Agent) -> Value {
    match agent.counters().await {
        Ok(counters) => json!({ "counters": counters.into_iter().collect::<std::collections::BTreeMap<_, _>>() }),
        Err(error) => json!({ "error": error }),
    }
}

/// The orchestrator hears of it first, so that nothing new is placed here; an unreachable one keeps nobody.
async fn leave(agent: &Agent) -> Value {
    let untold = match &agent.identity {
        Some(identity) => identity.say_farewell().await.err(),
        None => None,
    };
    let (reply, left) = oneshot::channel();
    if agent.requests.send(Request::Leave(reply)).await.is_err() {
        return json!({ "error": "the agent is shutting down" });
    }
    match left.await {
        Ok(Ok(())) => json!({ "left": true, "untold": untold }),
        Ok(Err(error)) => json!({ "error": error }),
        Err(_) => json!({ "error": "the agent exited before the host left the fleet" }),
    }
}

/// Resident memory of this process (proc(5), `statm`, in pages).
pub(crate) fn rss_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = text.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok()).unwrap_or(0);
    pages * nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten().unwrap_or(4096) as u64
}

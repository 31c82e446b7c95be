//! What becomes of packets, and why: answers to [`Question`]s, from the live maps and programs of this host.
//!
//! Reading order: [`trace`] (one packet) with [`hop`] and [`early`] (through one program of tc and XDP, explained and done),
//! [`words`] and [`packet`]; [`flows`], [`drops`], [`traffic`], [`clients`], [`asked`] (names that containers ask for);
//! [`names`] says whose an address is. Nothing here changes what packets meet.
//!
//! [`checkup`], [`reach`], [`transfer`] and [`live`] send real packets, for `remuda doctor --fleet` and `remuda trace --live`.

mod asked;
mod checkup;
mod clients;
mod direct;
pub(crate) mod drops;
mod early;
mod flows;
mod hop;
mod live;
mod names;
pub(crate) mod nat;
mod packet;
mod policy;
mod reach;
mod resolve;
mod scene;
mod trace;
pub(crate) mod traffic;
mod transfer;
mod underlay;
mod words;

use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_abi::event::EventKind;
use remuda_agent_model::blocks::hits_by_set;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::Assignment;
use remuda_api::see::{FlowFilter, Question};
use serde::Serialize;
use tokio::sync::{broadcast, mpsc, watch};

use crate::ingress::ProxyHits;
use crate::kernel::live::LiveMaps;
pub(crate) use checkup::HostHandles;
pub(crate) use names::Names;
use scene::Scene;

/// Lines on their way to who asked.
pub const LINES_MAX: usize = 64;
/// Drops are counted twice for their rate.
const RATE_OVER: Duration = Duration::from_secs(1);
/// Followed flows are looked at this often: a look reads all of them.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The agent's handles that are needed to answer a question.
pub(crate) struct Observer {
    pub(crate) node_id: u16,
    pub(crate) uplinks: Vec<String>,
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
    pub(crate) lately: drops::Lately,
    pub(crate) proxy_hits: ProxyHits,
    pub(crate) host: HostHandles,
}

/// Answers with lines of JSON until there is no more to say, or nobody listens.
///
/// Errors say what is missing on this host and what there is instead.
pub(crate) async fn answer(agent: &Observer, question: &str, lines: &mpsc::Sender<String>) -> Result<(), String> {
    let question: Question = serde_json::from_str(question).map_err(|error| {
        format!("this agent does not support the request ({error}): it may be older than the client")
    })?;
    match question {
        Question::Trace(begin) => {
            let uplinks = agent.uplinks.clone();
            let hops = look(agent, move |maps, names, assignment| {
                let random = rand::random();
                trace::trace(&Scene { maps, names, assignment, uplinks: &uplinks, random }, &begin)
            });
            say_all(lines, hops.await?).await
        }
        Question::Flows(filter) if filter.follow => follow_flows(agent, filter, lines).await,
        Question::Flows(filter) => say_all(lines, all_flows(agent, filter).await?).await,
        Question::Drops { follow: true } => follow_drops(agent, lines).await,
        Question::Drops { follow: false } => {
            let (lately, began) = (agent.lately.clone(), Instant::now());
            let before = look(agent, |maps, _, _| drops::counts(maps)).await?;
            tokio::time::sleep(RATE_OVER).await;
            let seconds = began.elapsed().as_secs_f64();
            let drops = look(agent, move |maps, names, _| drops::drops(maps, names, &lately, &before, seconds));
            say_all(lines, drops.await?).await
        }
        Question::Traffic { stack } => {
            let traffic = look(agent, move |maps, names, _| traffic::traffic(maps, names, &stack));
            say_all(lines, traffic.await?).await
        }
        Question::BlockHits => {
            let sets = agent.shown.borrow().told.as_ref().map(|told| told.block_sets().clone()).unwrap_or_default();
            let hits = look(agent, move |maps, _, _| {
                Ok(hits_by_set(&sets, maps.block_hits().map_err(|error| format!("read the block hits: {error}"))?))
            });
            say_all(lines, [hits.await?, agent.proxy_hits.rows()].concat()).await
        }
        Question::Clients { limit } => {
            let desired = agent.shown.borrow().desired.clone().ok_or("this host has no assignment yet")?;
            let clients = look(agent, move |maps, names, assignment| {
                clients::clients(maps, names, &desired, &assignment.block_sets, limit)
            });
            say_all(lines, clients.await?).await
        }
        Question::Names => say_all(lines, look(agent, |_, names, told| asked::asked(names, told)).await?).await,
        Question::Checkup(options) => {
            let shown = agent.shown.borrow().clone();
            say(lines, &checkup::checkup(&agent.host, &shown, &options).await?).await
        }
        Question::Links { peer_ip } => {
            let shown = agent.shown.borrow().clone();
            say_all(lines, checkup::links(&agent.host, &shown, 0, peer_ip.as_deref()).await?).await
        }
        Question::Send { container, mut packet, traced } => {
            if packet.to.parse::<std::net::IpAddr>().is_err() {
                let (from, to) = (container.clone(), packet.to.clone());
                let resolved = look(agent, move |_, _, assignment| {
                    let record = assignment.containers.iter().find(|record| record.name == from);
                    let namespace = from.split('/').next().unwrap_or_default();
                    resolve::address(assignment, &to, record.map_or(namespace, |record| record.stack.as_str()))
                });
                packet.to = resolved.await?.to_string();
            }
            let netns = agent.host.namespace(&container);
            let netns = netns.ok_or_else(|| format!("{container} has no network namespace on this host"))?;
            say(lines, &live::send(&netns, &packet, &traced).await?).await
        }
    }
}

/// Looks at the kernel on a thread where that may take its time.
async fn look<T: Send + 'static>(
    agent: &Observer,
    work: impl FnOnce(&LiveMaps, &Names, &Assignment) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let told = agent.shown.borrow().told.clone().ok_or("this host has no assignment yet")?;
    let node_id = agent.node_id;
    let looked = tokio::task::spawn_blocking(move || {
        let assignment = told.assignment();
        work(&LiveMaps::of_node(node_id), &Names::of(&assignment), &assignment)
    });
    looked.await.map_err(|error| format!("the inspection ended early: {error}"))?
}

async fn all_flows(agent: &Observer, filter: FlowFilter) -> Result<Vec<remuda_api::see::Flow>, String> {
    let runtimes = agent.host.runtimes.clone();
    let attached = crate::attached::namespaces(&agent.host.options).into_iter().map(|(_, netns)| netns).collect();
    look(agent, move |maps, names, assignment| {
        flows::flows(maps, names, &filter, direct::flows(maps, names, assignment, &runtimes, attached))
    })
    .await
}

/// The traffic counters of every frontend, or none if they cannot be read.
pub(crate) async fn all_traffic(agent: &Observer) -> Vec<remuda_api::see::Traffic> {
    look(agent, |maps, names, _| traffic::traffic(maps, names, "")).await.unwrap_or_default()
}

async fn say_all<T: Serialize>(lines: &mpsc::Sender<String>, all: Vec<T>) -> Result<(), String> {
    for one in all {
        say(lines, &one).await?;
    }
    Ok(())
}

async fn say(lines: &mpsc::Sender<String>, one: &impl Serialize) -> Result<(), String> {
    let line = serde_json::to_string(one).map_err(|error| error.to_string())?;
    lines.send(line).await.map_err(|_| "the client disconnected".to_owned())
}

/// Flows that begin are told by the programs, as they do; what changed and ended is found by looking.
async fn follow_flows(agent: &Observer, filter: FlowFilter, lines: &mpsc::Sender<String>) -> Result<(), String> {
    let (_wanted, mut news) = (agent.lately.want_flows(), agent.lately.follow());
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut known, mut is_first) = (Vec::new(), true);
    loop {
        let event = tokio::select! {
            () = lines.closed() => return Ok(()),
            _ = looks.tick() => None,
            Ok(event) = news.recv(), if !is_first => Some(event),
        };
        let (filter, before) = (filter.clone(), known.clone());
        let told = match event {
            Some(event) => {
                // What else was told meanwhile costs no look of its own.
                let events: Vec<_> =
                    std::iter::once(event).chain(std::iter::from_fn(|| news.try_recv().ok())).collect();
                let begun = look(agent, move |maps, names, _| Ok(flows::begun(maps, names, &filter, &events))).await?;
                known.extend(begun);
                flows::changes(&before, &known)
            }
            None => {
                known = all_flows(agent, filter).await?;
                flows::changes(&before, &known)
            }
        };
        for mut flow in told {
            if is_first {
                flow.event = Some("is".to_owned());
            }
            say(lines, &flow).await?;
        }
        is_first = false;
    }
}

async fn follow_drops(agent: &Observer, lines: &mpsc::Sender<String>) -> Result<(), String> {
    let mut news = agent.lately.follow();
    loop {
        let event = tokio::select! {
            event = news.recv() => event,
            () = lines.closed() => return Ok(()),
        };
        match event {
            Ok(event) if event.kind != EventKind::Drop as u32 => {}
            Ok(event) => {
                say(lines, &look(agent, move |maps, names, _| Ok(drops::packet(maps, names, &event))).await?).await?
            }
            Err(broadcast::error::RecvError::Lagged(_)) => {}
            Err(broadcast::error::RecvError::Closed) => return Ok(()),
        }
    }
}

//! The routes that move, copy and replace the data of volumes, with simulated hosts.

mod archives;
mod moves;
mod permissions;
mod server_backups;
mod targets;

use std::sync::{Arc, Mutex};

use remuda_api::link::{Frame, FrameKind, HostFacts, Order, OrderKind, OrdersRequest, VolumeInventory};
use remuda_api::resource::VolumeDetails;
use remuda_api::volume::operation::{OperationState, OperationStep, VolumeOperation};
use remuda_api::volume::target::Snapshot;
use remuda_api::volume::task::Request;
use remuda_api::volume::{CHECKS_FEATURE, FEATURE};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::transport::Channel;

use crate::access_control::ok;
use crate::common::{Api, Fleet, Host, disk, facts, path, server_stream};
use crate::high_availability::servers::eventually;

const PASSWORD: &str = "hunter2-repository";
const PIECE_BYTES: usize = 64 << 10;

/// How the agents answer requests, and what they have received.
#[derive(Default)]
struct Script {
    snapshots: Vec<Snapshot>,
    /// The pieces of an export, and how many have been sent.
    pieces: usize,
    sent_pieces: usize,
    /// A request ends with this error instead of succeeding.
    error: Option<String>,
    imported: Vec<u8>,
    requests: Vec<Request>,
}

/// A fleet with the hosts `h1` and `h2`.
struct Site {
    _fleet: Fleet,
    api: Api,
    hosts: Vec<Host>,
    script: Arc<Mutex<Script>>,
}

impl Site {
    async fn start() -> Site {
        Site::on(Fleet::start().await).await
    }

    /// Its agents are those of release 0.2.0.
    async fn on(fleet: Fleet) -> Site {
        Site::with_features(fleet, &[FEATURE]).await
    }

    async fn current() -> Site {
        Site::with_features(Fleet::start().await, &[FEATURE, CHECKS_FEATURE]).await
    }

    async fn with_features(fleet: Fleet, features: &[&str]) -> Site {
        let (mut hosts, script) = (Vec::new(), Arc::<Mutex<Script>>::default());
        for n in 1..=2 {
            let facts = HostFacts {
                name: format!("h{n}"),
                underlay_ip: format!("192.0.2.{n}"),
                runtimes: vec!["docker".into()],
                engine: "docker 20.10.24".into(),
                features: features.iter().map(|feature| (*feature).into()).collect(),
                volumes: Some(VolumeInventory::default()),
                ..facts()
            };
            let token = ok(&fleet.api, "POST", "/v1/tokens", json!({})).await;
            let identity = fleet.join(token["token"].as_str().unwrap(), facts.clone()).await.unwrap();
            let mut client = fleet.client(&identity).await;
            let mut orders = server_stream::<_, Order>(&mut client, "Orders", OrdersRequest {}).await.unwrap();
            let host = Host::run(&fleet, identity, facts).await;
            let (script, disk) = (script.clone(), host.disk.clone());
            tokio::spawn(async move {
                while let Ok(Some(order)) = orders.message().await {
                    tokio::spawn(answer(client.clone(), order, script.clone(), disk.clone()));
                }
            });
            hosts.push(host);
        }
        fleet.api.until_ready(2).await;
        let has_reports = async || fleet.server().current().default.observed_state().volume_reports.len() == 2;
        eventually("the hosts' reports", has_reports).await;
        Site { api: fleet.api.clone(), _fleet: fleet, hosts, script }
    }

    fn script<T>(&self, edit: impl FnOnce(&mut Script) -> T) -> T {
        edit(&mut self.script.lock().unwrap())
    }

    /// Deploys a stack whose service `db` mounts its volume `data` on h1. `engine` has further engine settings.
    async fn deploy(&self, stack: &str, engine: Value, volume: Value) {
        let name = volume["name"].as_str().map_or_else(|| format!("{stack}_data"), str::to_owned);
        ok(&self.api, "PATCH", "/v1/hosts/h2", json!({"availability": "pause"})).await;
        ok(&self.api, "PUT", &format!("/v1/stacks/{stack}"), spec(stack, engine, volume)).await;
        eventually("the volume on its host", async || self.details(&name).await.id.is_some()).await;
        ok(&self.api, "PATCH", "/v1/hosts/h2", json!({"availability": "active"})).await;
    }

    async fn details(&self, volume: &str) -> VolumeDetails {
        self.api.get(&format!("/v1/volumes/{volume}")).await
    }

    async fn add_target(&self) {
        let repository = json!({"location": "/mnt/backups", "password": PASSWORD});
        ok(&self.api, "POST", "/v1/volume-targets", json!({"name": "offsite", "repository": repository})).await;
    }

    async fn add_old_copy(&self, host: usize, id: &str, volume: &str, stack: &str) {
        self.hosts[host].disk.lock().unwrap().add_old_copy(id, volume, stack);
        eventually("the copy", async || self.details(volume).await.copies.iter().any(|copy| copy.id == id)).await;
    }
}

fn spec(stack: &str, mut engine: Value, volume: Value) -> Value {
    engine["mounts"] = json!([{"kind": "volume", "source": "data", "target": "/data"}]);
    let db = json!({"image": "localhost/db", "engine": engine, "drain_timeout_ms": 0});
    json!({"spec": {"name": stack, "services": {"db": db}, "volumes": {"data": volume}}})
}

/// Starts an operation and returns its path.
async fn start(api: &Api, volume: &str, action: &str, body: Value) -> String {
    let (status, started) = api.send("POST", &format!("/v1/volumes/{volume}/{action}"), Some(body)).await;
    assert_eq!(status, 202, "{action} {volume}: {started}");
    format!("/v1/volume-operations/{}", started["id"].as_str().unwrap())
}

/// Waits for a step of an operation, or for its end.
async fn reach(api: &Api, operation: &str, step: Option<OperationStep>) -> VolumeOperation {
    let is_reached = |now: VolumeOperation| now.state != OperationState::Running || Some(now.step) == step;
    eventually(operation, async || is_reached(api.get(operation).await)).await;
    api.get(operation).await
}

async fn answer(mut client: Grpc<Channel>, order: Order, script: Arc<Mutex<Script>>, disk: disk::Shared) -> Option<()> {
    let (output, frames) = mpsc::channel(1);
    output.send(Frame { order_id: order.id, kind: None }).await.ok()?;
    client.ready().await.ok()?;
    let codec = tonic_prost::ProstCodec::<Frame, Frame>::default();
    let opened = client.streaming(tonic::Request::new(ReceiverStream::new(frames)), path("Session"), codec).await;
    let mut input = opened.ok()?.into_inner();
    let send = |kind| output.send(Frame { order_id: String::new(), kind: Some(kind) });
    let locked = || script.lock().unwrap();
    match order.kind? {
        OrderKind::RemoveVolume(order) => drop(disk.lock().unwrap().volumes.remove(&order.name)),
        OrderKind::Volume(json) => {
            let request: Request = serde_json::from_str(&json).unwrap();
            locked().requests.push(request.clone());
            match request {
                Request::OpenRepository { .. } => {}
                Request::HasRepository { .. } => send(FrameKind::Stdout(b"false".into())).await.ok()?,
                Request::Snapshots { .. } => {
                    let lines: Vec<String> = locked().snapshots.iter().map(|one| json!(one).to_string()).collect();
                    send(FrameKind::Stdout(lines.join("\n").into())).await.ok()?;
                }
                Request::Export { .. } => {
                    let pieces = locked().pieces;
                    for n in 0..pieces {
                        send(FrameKind::Stdout(vec![n as u8; PIECE_BYTES])).await.ok()?;
                        locked().sent_pieces = n + 1;
                    }
                }
                Request::Import { .. } => {
                    while locked().error.is_none() {
                        let FrameKind::Stdin(bytes) = input.message().await.ok()??.kind? else { break };
                        locked().imported.extend(bytes);
                    }
                }
                Request::RemoveCopies { copies, .. } => {
                    disk.lock().unwrap().copies.retain(|one| !copies.contains(&one.id))
                }
            }
        }
        _ => {}
    }
    let last = locked().error.clone().map_or(FrameKind::Exit(0), FrameKind::Error);
    send(last).await.ok()?;
    while input.message().await.ok()?.is_some() {}
    Some(())
}

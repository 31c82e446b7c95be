//! The requests to a Swarm manager, through its Unix socket.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use remuda_api::swarm::FORWARDER_IMAGE;
use remuda_client::common::failure::{Context, Failure};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::UnixStream;

use crate::objects::{Service, Snapshot, Task, text};
use crate::parked;

/// A manager without a quorum does not answer.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The tasks of a Swarm with about 100,000 of them.
const RESPONSE_MAX_BYTES: usize = 512 << 20;
/// Swarm changes a service's version by itself only a few times in a row.
const UPDATE_ATTEMPTS_MAX: usize = 10;

pub struct Swarm {
    socket: PathBuf,
}

/// The path of a list with one filter, or without any if there are no values. The values need no escaping.
fn filtered(path: &str, key: &str, values: &[&str]) -> String {
    match values {
        [] => path.to_owned(),
        _ => format!("{path}?filters=%7B%22{key}%22%3A%5B%22{}%22%5D%7D", values.join("%22%2C%22")),
    }
}

impl Swarm {
    /// `address` is the path of a socket, with or without `unix://`.
    pub fn at(address: &str) -> Result<Swarm, Failure> {
        match address.strip_prefix("unix://").unwrap_or(address) {
            path if path.contains("://") => Err(Failure::usage(format!("{address} is not a Unix socket")).advice(
                "run the command on a manager, or forward its socket: ssh -L ./swarm.sock:/var/run/docker.sock MANAGER",
            )),
            path => Ok(Swarm { socket: path.into() }),
        }
    }

    /// A path without a version selects the engine's newest API, in which a spec has all its fields.
    async fn request(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Result<Bytes, String>, Failure> {
        let exchange = async {
            let stream = TokioIo::new(UnixStream::connect(&self.socket).await?);
            let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
            tokio::spawn(connection);
            let request = Request::builder().method(method).uri(path).header("Host", "docker");
            let request = request.header("Content-Type", "application/json").body(Full::new(Bytes::from(body)))?;
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_MAX_BYTES).collect().await?.to_bytes();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>((head.status, body))
        };
        let what = format!("reach Docker at {}", self.socket.display());
        let answer = tokio::time::timeout(TIMEOUT, exchange).await.cannot(&what)?.cannot(&what);
        let (status, body) =
            answer.map_err(|failure| failure.advice("give the socket of a Swarm manager with --from"))?;
        let error =
            || serde_json::from_slice::<Value>(&body).map_or(status.to_string(), |it| text(&it["message"]).to_owned());
        Ok(if status.is_success() { Ok(body) } else { Err(error()) })
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let what = format!("read {path} from Docker at {}", self.socket.display());
        serde_json::from_slice(&self.request(Method::GET, path, Vec::new()).await?.cannot(&what)?).cannot(&what)
    }

    /// Only the nodes, and the services of these IDs with their tasks. No ID selects all services.
    pub(crate) async fn progress(&self, ids: &[&str]) -> Result<Snapshot, Failure> {
        // Tasks are read last, so that a service that is seen as stopped has no task that is missing from the list.
        let nodes = self.get("/nodes").await?;
        let mut services: Vec<Service> = self.get(&filtered("/services", "id", ids)).await?;
        services.iter_mut().for_each(|service| parked::decode(&mut service.spec));
        // Docker rejects a task filter with a service that no longer exists.
        let found: Vec<&str> = services.iter().map(|one| one.id.as_str()).filter(|id| ids.contains(id)).collect();
        let tasks: Vec<Task> = self.get(&filtered("/tasks", "service", &found)).await?;
        let (forwarders, tasks) =
            tasks.into_iter().partition(|it| it.spec["ContainerSpec"]["Image"] == FORWARDER_IMAGE);
        Ok(Snapshot { nodes, services, tasks, forwarders, ..Snapshot::default() })
    }

    pub(crate) async fn snapshot(&self) -> Result<Snapshot, Failure> {
        let mut snapshot = self.progress(&[]).await?;
        // Containers outside Swarm that have joined its networks.
        let attachments = filtered("/tasks", "runtime", &["attachment"]);
        (snapshot.networks, snapshot.attachments) = (self.get("/networks").await?, self.get(&attachments).await?);
        (snapshot.secrets, snapshot.configs) = (self.get("/secrets").await?, self.get("/configs").await?);
        let targets: Vec<String> =
            snapshot.services.iter().flat_map(Service::network_targets).map(str::to_owned).collect();
        for target in targets {
            // The listing omits Swarm's own IDs for `host` and `bridge`. The plan reports a network that stays unknown.
            if snapshot.network(&target).is_none() {
                snapshot.networks.extend(self.get(&format!("/networks/{target}?scope=swarm")).await.ok());
            }
        }
        Ok(snapshot)
    }

    pub(crate) async fn service(&self, id: &str) -> Result<Service, Failure> {
        let mut service: Service = self.get(&format!("/services/{id}")).await?;
        parked::decode(&mut service.spec);
        Ok(service)
    }

    /// Changes a service's spec, unless the service has changed since `edit` saw it.
    pub(crate) async fn update<E: From<Failure>>(
        &self,
        id: &str,
        edit: impl Fn(&Service) -> Result<Value, E>,
    ) -> Result<(), E> {
        let mut attempts = 0;
        loop {
            let service = self.service(id).await?;
            let path = format!("/services/{id}/update?version={}", service.version["Index"]);
            attempts += 1;
            let mut spec = edit(&service)?;
            parked::encode(&mut spec);
            match self.request(Method::POST, &path, spec.to_string().into_bytes()).await? {
                Err(why) if why.contains("out of sequence") && attempts < UPDATE_ATTEMPTS_MAX => {}
                answer => {
                    return Ok(answer.map(drop).cannot(format!("update the Swarm service {}", service.name()))?);
                }
            }
        }
    }
}

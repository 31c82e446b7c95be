//! The servers that receive the fleet's credentials. All listen on the loopback addresses of the lab's namespaces.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use remuda_lab::{netns, wait_for};
use remuda_tests::registry::Registry;
use remuda_tests::stack::Fleet;
use tokio::runtime::Runtime;

use super::markers::Markers;
use crate::docker::LIMIT;

pub const REGISTRY: &str = "127.0.0.1:5000";
/// Serves the catalog, and accepts notifications.
pub const WEB: &str = "127.0.0.1:5001";
/// restic's REST server, on h1.
pub const REST: &str = "127.0.0.1:5002";

const ENTRY: &str = "services:
  web: {command: [sleep, '86400'], secrets: [login]}
secrets:
  login: {environment: LOGIN}
";
const QUESTIONS: &str = "catalog:\n  version: v1\n  questions: [{variable: LOGIN, type: password, required: true}]\n";

/// The user name is `ann` everywhere.
pub struct Peers {
    pub image: String,
    pub registry_password: String,
    pub git_password: String,
    pub rest_password: String,
    rclone: Child,
    _servers: (Registry, Runtime),
}

impl Peers {
    pub fn start(fleet: &Fleet, markers: &mut Markers) -> Result<Peers> {
        let [registry_password, git_password, rest_password] =
            ["registry password", "catalog password", "REST password"].map(|kind| markers.secret(kind));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let bind = |host, address| anyhow::Ok(netns::inside(&fleet.lab.netns(host)?, || TcpListener::bind(address))??);
        let listeners = vec![bind("h1", REGISTRY)?, bind("h2", REGISTRY)?];
        let registry =
            runtime.block_on(async { Registry::serve(listeners, Some(&format!("ann:{registry_password}"))) })?;
        let image = registry.put("app", "1", remuda_tests::image::busybox()?)?;
        serve_catalog(fleet, &runtime, bind("h1", WEB)?, &git_password)?;

        let mut rclone = netns::command(&fleet.lab.netns("h1")?, "rclone")?;
        rclone.args(["serve", "restic", "--config=", "--cache-objects=false", "--user=ann", "--addr", REST]);
        rclone.arg(fleet.lab.dir().join("served")).env("RCLONE_PASS", &rest_password).stdin(Stdio::null());
        let (rclone, _servers) = (rclone.spawn()?, (registry, runtime));
        let peers = Peers { image, registry_password, git_password, rest_password, rclone, _servers };
        wait_for("rclone listens", LIMIT, || fleet.lab.output("h1", &["curl", "--silent", REST]).map(Some))?;
        Ok(peers)
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        let _ = self.rclone.kill().and_then(|()| self.rclone.wait());
    }
}

fn serve_catalog(fleet: &Fleet, runtime: &Runtime, listener: TcpListener, password: &str) -> Result<()> {
    let root = fleet.lab.dir().join("catalog");
    std::fs::create_dir_all(root.join("templates/blog/0"))?;
    fleet.file("catalog/templates/blog/0/docker-compose.yml", ENTRY)?;
    fleet.file("catalog/templates/blog/0/rancher-compose.yml", QUESTIONS)?;
    let script = "git init -q && git add . && git -c user.name=Ann -c user.email=ann@example.org commit -qm add && \
                  git update-server-info";
    ensure!(Command::new("sh").args(["-c", script]).current_dir(&root).status()?.success());
    let login = format!("Basic {}", STANDARD.encode(format!("ann:{password}")));
    let respond = move |method: Method, uri: Uri, headers: HeaderMap| async move {
        // The client has to live long enough for its arguments to be read.
        tokio::time::sleep(Duration::from_millis(100)).await;
        match headers.get("authorization") {
            _ if method == Method::POST => Ok(Vec::new()),
            Some(sent) if *sent == login => {
                std::fs::read(root.join(".git").join(&uri.path()[1..])).map_err(|_| StatusCode::NOT_FOUND)
            }
            _ => Err(StatusCode::UNAUTHORIZED),
        }
    };
    listener.set_nonblocking(true)?;
    let app = axum::Router::new().fallback(respond);
    runtime.spawn(async move { axum::serve(tokio::net::TcpListener::from_std(listener)?, app).await });
    Ok(())
}

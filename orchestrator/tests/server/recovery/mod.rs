//! Lost and damaged files, backups and restores.

mod backup;
mod damage;
mod keys;
mod rotation;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use remuda_orchestrator::{Server, ServerOptions, start};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{Api, Fleet, web};

/// The folders of the environments of [`populated`].
const FOLDERS: [&str; 2] = ["", "environments/2"];
/// `hunter2` in base64.
const CONTENT: &str = "aHVudGVyMg==";

fn options(dir: &Path) -> ServerOptions {
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    ServerOptions { listen, ..ServerOptions::new(dir.to_owned(), Ipv4Addr::LOCALHOST) }
}

async fn post(api: &Api, path: &str, body: Value) -> Value {
    let (status, response) = api.send("POST", path, Some(body)).await;
    assert_eq!(status, 200, "{path}: {response}");
    response
}

/// A server whose environments `default` and `staging` each have the stack `shop` and the config `motd`.
async fn populated() -> Fleet {
    let fleet = Fleet::start().await;
    post(&fleet.api, "/v1/environments", json!({"name": "staging"})).await;
    for api in apis(fleet.server()) {
        api.up("shop", json!({"web": web(1), "marked": {"command": ["MARKER7VALUE"]}})).await;
        post(&api, "/v1/configs", json!({"name": "motd", "content": CONTENT})).await;
    }
    fleet
}

fn apis(server: &Server) -> [Api; 2] {
    [Api::new(server), Api::in_environment(server, "staging")]
}

/// Checks that `admin.key` opens both environments, and that they have their stack and can decrypt their config.
async fn assert_whole(server: &Server) {
    for api in apis(server) {
        assert_eq!(api.get::<Value>("/v1/services/shop/marked/spec").await["command"], json!(["MARKER7VALUE"]));
        assert_eq!(api.get::<Value>("/v1/configs/motd").await["content"], CONTENT);
    }
}

/// Waits for the stores to close however slow the disk is.
async fn stop(server: Server) {
    let environments = server.environments.clone();
    server.stop().await;
    environments.close().await;
}

async fn stopped(mut fleet: Fleet) -> TempDir {
    stop(fleet.server.take().unwrap()).await;
    fleet.dir
}

/// The error of a start that must fail, in a copy of `dir` that `damage` has changed.
async fn start_error(dir: &Path, damage: impl FnOnce(&Path)) -> (TempDir, String) {
    let copy = tempfile::tempdir().unwrap();
    copy_tree(dir, copy.path());
    damage(copy.path());
    let error = format!("{:#}", start(options(copy.path())).await.err().expect("the server does not start"));
    (copy, error)
}

fn copy_tree(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

async fn events(api: &Api, kind: &str) -> Vec<Value> {
    api.get(&format!("/v1/events?kind={kind}")).await
}

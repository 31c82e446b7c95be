//! Tests of which panics end the server.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use http::{Request, StatusCode};

use super::{Server, ServerOptions, start};
use crate::fleet::Fleet;
use crate::pki::Ca;
use crate::store::redb::RedbStore;
use crate::vault::Vault;

/// Set in the child process, to its data directory.
const CHILD_DIR: &str = "REMUDA_TEST_CHILD_DIR";
/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The failure detector panics when it creates its timer on a runtime that has none.
fn run_without_timers(dir: &Path) {
    let (store, ca) = (RedbStore::open(&dir.join("state.redb")).unwrap(), Ca::open(dir).unwrap());
    let open = Fleet::open(Arc::new(store), Arc::new(ca), Vault::of(&[0; 32]), "127.0.0.1:8443".into(), TIMEOUT);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let _fleet = runtime.block_on(open).unwrap();
    runtime.block_on(runtime.spawn_blocking(|| std::thread::sleep(TIMEOUT))).unwrap();
}

#[test]
fn a_panic_in_the_failure_detector_ends_the_process() {
    if let Some(dir) = std::env::var_os(CHILD_DIR) {
        run_without_timers(Path::new(&dir));
        return;
    }
    let (dir, mut child) = (tempfile::tempdir().unwrap(), Command::new(std::env::current_exe().unwrap()));
    let output = child.arg("a_panic_in_the_failure_detector").env(CHILD_DIR, dir.path()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(errors.contains("error: the task `failure detector` panicked: "), "{errors}");
}

async fn broken() {
    panic!("a bug");
}

/// Returns `None` if the connection closes without a response.
async fn status(server: &Server, path: &str) -> Option<StatusCode> {
    let connection = server.process.common.replication.connect(&server.ready.address).await.unwrap();
    let request = Request::get(path).header("host", "localhost").body(Body::empty()).unwrap();
    let response = connection.send(request, Box::pin(std::future::pending::<()>())).await;
    response.ok().map(|response| response.status())
}

#[tokio::test]
async fn a_panic_in_a_request_ends_only_that_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path().to_owned(), Ipv4Addr::LOCALHOST);
    options.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let server = start(options).await.unwrap();
    let router: Router = Router::new().route("/broken", get(broken)).route("/intact", get(|| async { "ok" }));
    server.process.gateway.serving.send_modify(|serving| serving.as_mut().unwrap().router = router);
    assert_eq!(status(&server, "/broken").await, None);
    assert_eq!(status(&server, "/intact").await, Some(StatusCode::OK));
    server.stop().await;
}

//! Notifications to a receiver on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Json;
use http::StatusCode;
use remuda_api::notify::Notifier;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::access_control::key;
use crate::common::{Api, Fleet, LIMIT, web};
use crate::high_availability::space::trio;

struct Receiver {
    url: String,
    accepted: mpsc::UnboundedReceiver<Value>,
}

impl Receiver {
    /// It responds with 503 to its first `failures` requests.
    async fn start(failures: u32) -> Receiver {
        let (listener, (send, accepted)) =
            (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), mpsc::unbounded_channel());
        let (url, count) = (format!("http://{}/SECRET", listener.local_addr().unwrap()), Arc::new(AtomicU32::new(0)));
        let receive = move |Json(body): Json<Value>| {
            let is_accepted = count.fetch_add(1, Ordering::Relaxed) >= failures && send.send(body).is_ok();
            async move { if is_accepted { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE } }
        };
        let app = axum::Router::new().route("/SECRET", axum::routing::post(receive));
        tokio::spawn(async move { axum::serve(listener, app).await });
        Receiver { url, accepted }
    }

    async fn subscribe(&self, api: &Api, format: &str) {
        let body = json!({"url": self.url, "format": format, "critical_only": true});
        assert_eq!(api.send("PUT", "/v1/notifiers/ops", Some(body)).await.0, 200);
    }

    async fn next(&mut self) -> Value {
        tokio::time::timeout(2 * LIMIT, self.accepted.recv()).await.expect("a message").unwrap()
    }

    /// The event and the problem's ID of each notification in the next message.
    async fn next_events(&mut self) -> Vec<String> {
        let line = |one: &Value| format!("{} {}", one["event"], one["problem"]["id"]).replace('"', "");
        self.next().await["notifications"].as_array().unwrap().iter().map(line).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_problem_is_sent_once_despite_a_failure_and_a_restart_and_so_is_its_end() {
    let (mut fleet, mut receiver) = (Fleet::start().await, Receiver::start(1).await);
    receiver.subscribe(&fleet.api, "json").await;
    fleet.api.up("shop", json!({"web": web(1)})).await;
    assert_eq!(receiver.next_events().await, ["started service-down:shop/web"]);
    let mut state = fleet.server().environments.default.watch();
    tokio::time::timeout(LIMIT, state.wait_for(|state| !state.notified.is_empty())).await.unwrap().unwrap();
    let before: Value = fleet.api.get("/v1/problems?stack=shop").await;

    fleet.restart().await;
    assert_eq!(fleet.api.get::<Value>("/v1/problems?stack=shop").await, before, "the start time is kept");
    fleet.api.scale("shop/web", 0).await;
    assert_eq!(receiver.next_events().await, ["ended service-down:shop/web"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_sets_the_url_and_nobody_reads_it() {
    let (fleet, mut receiver) = (Fleet::start().await, Receiver::start(1).await);
    let owner = key(&fleet.api, json!({"name": "owner", "role": "owner"})).await;
    assert_eq!(owner.send("PUT", "/v1/notifiers/ops", Some(json!({"url": receiver.url}))).await.0, 403);
    for url in ["file:///SECRET", "SECRET", "http://127.0.0.1/SECRET\n"] {
        let (status, body) = fleet.api.send("PUT", "/v1/notifiers/ops", Some(json!({"url": url}))).await;
        assert!(status == 422 && !body.to_string().contains("SECRET"), "{body}");
    }
    receiver.subscribe(&fleet.api, "slack").await;
    let (status, failed) = fleet.api.send("POST", "/v1/notifiers/ops/test", None).await;
    assert!(status == 409 && failed.to_string().contains("503") && !failed.to_string().contains("SECRET"), "{failed}");
    assert_eq!(fleet.api.send("POST", "/v1/notifiers/ops/test", None).await.0, 200);
    assert!(receiver.next().await["text"].as_str().unwrap().ends_with("This is a test."));

    for path in ["/v1/notifiers", "/v1/events", "/v1/audit", "/v1/status"] {
        assert!(!fleet.api.get::<Value>(path).await.to_string().contains("SECRET"), "{path}");
    }
    let store = std::fs::read(fleet.dir.path().join("state.redb")).unwrap();
    assert!(!store.windows(6).any(|bytes| bytes == b"SECRET"));
    assert_eq!(fleet.api.send("DELETE", "/v1/notifiers/ops", None).await.0, 204);
    assert_eq!(owner.get::<Vec<Notifier>>("/v1/notifiers").await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_server_sends_that_there_is_no_leader() {
    let Some([survivor, second, first]) = trio().await else { return };
    let mut receiver = Receiver::start(0).await;
    receiver.subscribe(&first.api, "json").await;
    let has_notifier = async || !survivor.server().current().default.state().notifiers.is_empty();
    crate::high_availability::servers::eventually("the follower has the notifier", has_notifier).await;
    for mut fleet in [second, first] {
        fleet.server.take().unwrap().stop().await;
    }
    assert_eq!(receiver.next_events().await, ["started no-leader"]);
}

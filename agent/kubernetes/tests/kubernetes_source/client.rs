//! The client against a small API server on loopback.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use remuda_agent_kubernetes::{Host, Options, Update, run_with};
use remuda_api::encryption::{HostReport, PublicKey};
use remuda_sys::problems::Problems;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::cluster::*;

const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct State {
    objects: Vec<Value>,
    /// The objects that watches have to deliver, in order. Lists do not include them.
    modified: Vec<Value>,
    /// It answers every request with error 500.
    is_down: bool,
    /// The error with which it answers requests for ServiceCIDRs.
    cidr_error: Option<u16>,
    /// Watches from an older resource version fail with error 410.
    version: usize,
    /// The request lines and bodies of all writes.
    writes: Vec<(String, Value)>,
}

async fn serve(stream: TcpStream, state: watch::Sender<State>) -> Option<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|count| *count > 0)?;
    }
    let line = head.lines().next()?.to_owned();
    let length = head.lines().find_map(|header| header.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    let cidr_error = state.borrow().cidr_error.filter(|_| line.contains("/servicecidrs?"));
    if let Some(code) = cidr_error {
        return stream.write_all(format!("HTTP/1.1 {code} Error\r\nconnection: close\r\n\r\n").as_bytes()).await.ok();
    }
    let status = if state.borrow().is_down { "500 Internal Server Error" } else { "200 OK" };
    stream.write_all(format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n").as_bytes()).await.ok()?;
    if !line.starts_with("GET") {
        state.send_modify(|state| state.writes.push((line, serde_json::from_slice(&body).unwrap())));
        return None;
    }
    let is_wanted = |object: &&Value| line.contains(&format!("/{}?", kind_of(object).plural()));
    let parameter =
        |name: &str| line.split(['?', '&', ' ']).find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok());
    let Some(version) = parameter("resourceVersion=") else {
        // One object per page.
        let page = {
            let (state, at) = (state.borrow(), parameter("continue=").unwrap_or(0));
            let items: Vec<_> = state.objects.iter().filter(is_wanted).skip(at).take(1).collect();
            let next = if items.is_empty() { String::new() } else { (at + 1).to_string() };
            let metadata = json!({ "resourceVersion": state.version.to_string(), "continue": next });
            json!({ "apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items })
        };
        return stream.write_all(page.to_string().as_bytes()).await.ok();
    };
    let (mut changes, mut sent) = (state.subscribe(), 0);
    loop {
        let event = {
            let is_due = |state: &State| state.is_down || state.version > version || state.modified.len() > sent;
            let state = changes.wait_for(is_due).await.ok().filter(|state| !state.is_down)?;
            match state.modified.get(sent).filter(|_| state.version <= version) {
                Some(object) => {
                    Some(object).filter(is_wanted).map(|object| json!({ "type": "MODIFIED", "object": object }))
                }
                None => Some(
                    json!({ "type": "ERROR", "object": { "status": "Failure", "code": 410, "reason": "Expired" } }),
                ),
            }
        };
        sent += 1;
        if let Some(event) = event {
            stream.write_all(format!("{event}\n").as_bytes()).await.ok()?;
        }
    }
}

struct Setup {
    state: watch::Sender<State>,
    updates: mpsc::Receiver<Update>,
    encryption: watch::Sender<Option<HostReport>>,
    is_ready: Arc<AtomicBool>,
    problems: Problems,
}

fn state(objects: Vec<Value>) -> State {
    State { objects: [base(), objects].concat(), version: 1, ..State::default() }
}

/// Returns the server's URL and its state.
async fn listen(state: State) -> (String, watch::Sender<State>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let (url, state) = (format!("http://{}", listener.local_addr().unwrap()), watch::Sender::new(state));
    let shared = state.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, shared.clone()));
        }
    });
    (url, state)
}

async fn start(objects: Vec<Value>, is_down: bool, wireguard: bool) -> Setup {
    follow(listen(State { is_down, ..state(objects) }).await, Options { wireguard, ..options("n1") })
}

fn follow((url, state): (String, watch::Sender<State>), options: Options) -> Setup {
    let config = kube::Config::new(url.parse().unwrap());
    let (encryption, is_ready, problems) =
        (watch::Sender::new(None), Arc::new(AtomicBool::new(true)), Problems::default());
    let flag = is_ready.clone();
    let host = Host {
        backends: Vec::new(),
        addresses: watch::channel(Vec::new()).1,
        encryption: encryption.subscribe(),
        announcements: watch::channel(Vec::new()).1,
        is_ready: Arc::new(move || flag.load(Ordering::Relaxed)),
        problems: problems.clone(),
    };
    let (sender, updates) = mpsc::channel(1);
    let options = Options { health_address: Ipv4Addr::LOCALHOST, ..options };
    tokio::spawn(async { run_with(config, options, host, sender).await.unwrap() });
    Setup { state, updates, encryption, is_ready, problems }
}

impl Setup {
    async fn next(&mut self) -> Update {
        let update = timeout(PATIENCE, self.updates.recv()).await.ok().flatten();
        update.unwrap_or_else(|| panic!("no update; problems: {:?}", self.problems.lines()))
    }

    async fn write(&self) -> (String, Value) {
        let mut state = self.state.subscribe();
        let state = timeout(PATIENCE, state.wait_for(|state| !state.writes.is_empty())).await.expect("a write");
        state.unwrap().writes[0].clone()
    }
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, wait).await.expect(what);
}

#[tokio::test]
async fn an_outage_and_a_relist_remove_only_what_was_deleted() {
    let [kept, gone, new] = ["kept", "gone", "new"].map(|name| service(name, "None", json!({})));
    let unreadable = service("unreadable", "None", json!({ "ports": "none" }));
    let mut setup = start(vec![kept.clone(), unreadable, gone], true, false).await;
    let problems = setup.problems.clone();
    let is_failing = async || problems.get("Kubernetes services").is_some();
    until("a problem", &is_failing).await;
    assert!(setup.updates.is_empty());
    setup.state.send_modify(|state| state.is_down = false);
    let Update::Full(assignment) = setup.next().await else { panic!("a full assignment comes first") };
    assert_eq!((assignment.nodes.len(), assignment.services.len(), is_failing().await), (3, 2, false));

    setup.state.send_modify(|state| state.modified.push(new.clone()));
    let Update::Delta(delta) = setup.next().await else { panic!("a delta") };
    assert_eq!(delta.services[0].name, "new");

    setup.state.send_modify(|state| state.is_down = true);
    until("a problem", &is_failing).await;
    assert!(setup.updates.is_empty());
    setup.state.send_replace(State { objects: [base(), vec![new, kept]].concat(), version: 2, ..State::default() });
    let Update::Delta(delta) = setup.next().await else { panic!("a delta") };
    let gone = assignment.services.iter().find(|service| service.name == "gone").unwrap().id;
    assert_eq!((delta.removed_services, delta.removed_nodes, delta.services), (vec![gone], vec![], vec![]));
    assert!(!is_failing().await);
}

#[tokio::test]
async fn an_unsupported_port_becomes_an_event_on_its_service() {
    let setup = start(
        vec![service("shop/sig", "10.96.0.9", json!({ "ports": [{ "port": 9, "protocol": "SCTP" }] }))],
        false,
        false,
    )
    .await;
    let (line, event) = setup.write().await;
    assert_eq!(line, "POST /api/v1/namespaces/shop/events HTTP/1.1");
    let object = json!({ "apiVersion": "v1", "kind": "Service", "namespace": "shop", "name": "sig", "uid": "uid-sig" });
    assert_eq!((&event["involvedObject"], &event["reason"]), (&object, &json!("UnsupportedProtocol")));
}

#[tokio::test]
async fn an_address_is_written_to_the_status_of_the_version_that_needs_it() {
    let web = service("shop/web", "10.96.0.9", json!({ "type": "LoadBalancer" }));
    let setup = follow(listen(state(vec![web])).await, pool_options("n1", 200, 201));
    let status = json!({ "loadBalancer": { "ingress": [{ "ip": "192.0.2.200" }] } });
    let patch = json!({ "metadata": { "resourceVersion": "1" }, "status": status });
    assert_eq!(setup.write().await, ("PATCH /api/v1/namespaces/shop/services/web/status HTTP/1.1".into(), patch));
}

#[tokio::test]
async fn the_wireguard_key_is_written_to_the_node() {
    let setup = start(Vec::new(), false, true).await;
    let key = "ab".repeat(32);
    setup
        .encryption
        .send_replace(Some(HostReport { keys: vec![PublicKey { epoch: 1, key: key.clone() }], ..Default::default() }));
    let patch = json!({ "metadata": { "annotations": { "remuda.io/wireguard-key": key } } });
    assert_eq!(setup.write().await, ("PATCH /api/v1/nodes/n1/status HTTP/1.1".into(), patch));
}

#[tokio::test]
async fn the_health_check_node_port_follows_the_local_endpoints() {
    // Below the ephemeral range, so that no other test takes the port while it is free.
    let occupied = (21_000..22_000).find_map(|port| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok());
    let occupied = occupied.unwrap();
    let port = occupied.local_addr().unwrap().port();
    let spec = json!({ "type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": port });
    let mut setup =
        start(vec![service("web", "10.96.0.9", spec), slice("web-a", 80, vec![ready("10.244.2.2")])], false, false)
            .await;
    setup.next().await;
    let about = format!("Kubernetes health check port {port}");
    until("a problem", async || setup.problems.get(&about).is_some()).await;
    drop(occupied);
    until("a listener", async || setup.problems.get(&about).is_none()).await;
    let answers = async |status: &str, count: usize| {
        let (mut stream, mut response) =
            (TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap(), String::new());
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n").await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(&format!("\"localEndpoints\":{count}"))
    };
    assert!(answers("503", 0).await);
    setup.state.send_modify(|state| state.modified.push(slice("web-a", 80, vec![ready("10.244.1.2")])));
    until("a healthy answer", async || answers("200", 1).await).await;
    setup.is_ready.store(false, Ordering::Relaxed);
    assert!(answers("503", 1).await);
}

#[tokio::test]
async fn invalid_options_are_rejected() {
    let service_cidr = "10.96.0.0/12".parse().ok();
    let pods = |cidr: &str| Options { cluster_cidr: vec![cidr.parse().unwrap()], service_cidr, ..options("n1") };
    let valid = pool_options("n1", 200, 201);
    let pool = |first: [u8; 4], last: [u8; 4]| Options {
        balancer_pool: vec![std::ops::RangeInclusive::new(first.into(), last.into())],
        ..valid.clone()
    };
    for (options, expected) in [
        (options(""), "node name"),
        (pods("10.0.0.0/8"), "overlaps"),
        (pods("10.244.0.1/16"), "host bits"),
        (pool([10, 243, 255, 250], [10, 244, 0, 0]), "overlaps 10.244.0.0/16"),
        (pool([127, 0, 0, 2], [127, 0, 0, 3]), "overlaps 127.0.0.0/8"),
        (Options { gossip_key: "short".into(), ..valid.clone() }, "REMUDA_GOSSIP_KEY"),
    ] {
        let encryption = watch::channel(None).1;
        let host = Host {
            backends: Vec::new(),
            addresses: watch::channel(Vec::new()).1,
            encryption,
            announcements: watch::channel(Vec::new()).1,
            is_ready: Arc::new(|| true),
            problems: Problems::default(),
        };
        let (updates, _) = mpsc::channel(1);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let config = kube::Config::new(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap());
        let error = run_with(config, options, host, updates).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn an_api_server_that_lacks_or_forbids_service_cidrs_is_followed_without_them() {
    for (code, is_problem) in [(404, false), (403, true)] {
        let mut setup = follow(listen(State { cidr_error: Some(code), ..state(Vec::new()) }).await, options("n1"));
        let Update::Full(assignment) = setup.next().await else { panic!("a full assignment comes first") };
        assert_eq!(assignment.fleet.unwrap().vip_pools, ["10.96.0.0/12"]);
        assert_eq!(setup.problems.get("Kubernetes servicecidrs").is_some(), is_problem);
    }
}

#[tokio::test]
async fn network_unavailable_is_cleared_once_the_dataplane_is_ready() {
    let mut setup = start(Vec::new(), false, true).await;
    setup.next().await;
    setup.is_ready.store(false, Ordering::Relaxed);
    let condition = json!({ "status": { "conditions": [{ "type": "NetworkUnavailable", "status": "True" }] } });
    setup.state.send_modify(|state| state.modified.extend([with(node(1), condition), node(4)]));
    setup.next().await;
    // The key is written by the same task, which shows that it has passed over the condition.
    let keys = vec![PublicKey { epoch: 1, key: "ab".repeat(32) }];
    setup.encryption.send_replace(Some(HostReport { keys, ..Default::default() }));
    until("two attempts with the key", async || setup.state.borrow().writes.len() >= 2).await;
    let written = || setup.state.borrow().writes.iter().find(|(_, body)| !body["status"].is_null()).cloned();
    assert_eq!(written(), None);
    setup.is_ready.store(true, Ordering::Relaxed);
    until("the condition", async || written().is_some()).await;
    let (line, body) = written().unwrap();
    let condition = &body["status"]["conditions"][0];
    assert_eq!(line, "PATCH /api/v1/nodes/n1/status HTTP/1.1");
    assert_eq!((&condition["type"], &condition["status"]), (&json!("NetworkUnavailable"), &json!("False")));
}

#[tokio::test]
async fn the_watches_resume_on_the_next_api_server_that_works() {
    // It is bound and does not listen, so it refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let first = listen(state(vec![service("kept", "None", json!({}))])).await;
    // A list from this server would remove the service.
    let (url, _) = listen(State { modified: vec![service("new", "None", json!({}))], ..state(Vec::new()) }).await;
    let api_server = Some(format!("http://{},{},{url}", closed.local_addr().unwrap(), first.0));
    let mut setup = follow(first, Options { api_server, ..options("n1") });
    let Update::Full(assignment) = setup.next().await else { panic!("a full assignment comes first") };
    assert_eq!(assignment.services[0].name, "kept");
    setup.state.send_modify(|state| state.is_down = true);
    let Update::Delta(delta) = setup.next().await else { panic!("a delta") };
    assert_eq!((delta.services[0].name.as_str(), delta.removed_services), ("new", vec![]));
}

#[tokio::test]
async fn the_routing_annotation_is_added_and_removed_with_the_option() {
    let annotation = |value: Option<&str>| json!({ "metadata": { "annotations": { "remuda.io/routing": value } } });
    let added = follow(listen(state(Vec::new())).await, Options { routes_natively: true, ..options("n1") });
    assert_eq!(added.write().await.1, annotation(Some("native")));
    let removed = start(vec![with(node(1), annotation(Some("native")))], false, false).await;
    assert_eq!(removed.write().await.1, annotation(None));
}

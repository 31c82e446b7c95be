//! Starting: what goes wrong is one sentence that says what to do, and nothing is left behind.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use remuda_api::link::HostFacts;
use remuda_orchestrator::{ServerOptions, start};

fn options(dir: &Path) -> ServerOptions {
    let mut options = ServerOptions::new(dir.to_owned(), Ipv4Addr::LOCALHOST);
    options.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    options
}

async fn refusal(options: ServerOptions) -> String {
    let error = start(options).await.err().expect("refused");
    let words = format!("{error:#}");
    assert!(!words.contains('\n'), "one sentence: {words}");
    words
}

#[tokio::test]
async fn a_taken_port_is_named_and_no_state_is_made() {
    let dir = tempfile::tempdir().expect("a directory");
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut options = options(dir.path());
    options.listen = holder.local_addr().expect("its address");
    let words = refusal(options).await;
    assert!(words.contains("is in use by another process") && words.contains("--listen"), "{words}");
    assert_eq!(std::fs::read_dir(dir.path()).expect("the directory").count(), 0);
}

#[tokio::test]
async fn a_data_directory_that_cannot_be_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("file");
    std::fs::write(&file, "").expect("written");
    let words = refusal(options(&file.join("below"))).await;
    assert!(words.contains("--data-dir"), "{words}");
}

#[tokio::test]
async fn two_servers_never_share_a_data_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let _first = start(options(dir.path())).await.expect("starts");
    let words = refusal(options(dir.path())).await;
    assert!(words.contains("another process has this store open"), "{words}");
}

#[tokio::test]
async fn pools_that_overlap_or_are_too_small_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    for (overlay, vip, expected) in [
        ("10.42.0.0/16", "10.42.128.0/17", "overlap"),
        ("10.42.0.0/28", "10.43.0.0/16", "too small"),
        ("10.42.0.1/16", "10.43.0.0/16", "host bits"),
    ] {
        let mut options = options(dir.path());
        options.overlay_pools = vec![overlay.parse().expect("a pool")];
        options.vip_pools = vec![vip.parse().expect("a pool")];
        let words = refusal(options).await;
        assert!(words.contains(expected), "{words}");
    }
}

#[tokio::test]
async fn pool_flags_apply_until_a_host_has_joined_and_are_rejected_afterwards() {
    let dir = tempfile::tempdir().expect("a directory");
    let with = |overlay: &[&str], tunnel_port| {
        let mut options = options(dir.path());
        options.network.pools.overlay = overlay.iter().map(|pool| pool.parse().expect("a pool")).collect();
        options.network.host_networks = vec!["10.0.0.0/8".parse().expect("a network")];
        (options.network.has_agent, options.network.tunnel_port) = (true, tunnel_port);
        options
    };
    let stored = |server: &remuda_orchestrator::Server| {
        let fleet = server.environments.default.state().fleet.clone();
        (fleet.pools().iter().map(ToString::to_string).collect::<Vec<_>>().join(" "), fleet.tunnel_port)
    };
    let server = start(with(&[], Some(4790))).await.expect("starts");
    assert_eq!(stored(&server), ("172.28.0.0/16 172.29.0.0/16".into(), Some(4790)));
    server.stop().await;

    let server = start(with(&["172.20.0.0/16"], None)).await.expect("starts");
    assert_eq!(stored(&server), ("172.20.0.0/16 172.29.0.0/16".into(), Some(4790)));
    let join = |ip: &str| {
        let facts =
            HostFacts { name: "h1".into(), underlay_ip: ip.into(), protocol_version: 1, ..HostFacts::default() };
        server.environments.default.change(move |state, now_ms| remuda_decide::join::join(state, &facts, now_ms))
    };
    let Err(remuda_orchestrator::fleet::ChangeError::Refused(rejected)) = join("172.20.0.9").await else {
        panic!("a host inside a pool was not rejected");
    };
    let rejected = rejected.to_string();
    assert!(rejected.contains("172.20.0.9 lies in the fleet's pool 172.20.0.0/16"), "{rejected}");
    join("10.0.0.11").await.expect("joins");
    server.stop().await;

    let words = refusal(with(&["172.21.0.0/16"], None)).await;
    assert!(words.starts_with("--overlay-pool 172.21.0.0/16: this fleet uses 172.20.0.0/16"), "{words}");
}

//! Blocks, block lists, the heaviest clients and `client_rate`, through the API.

use remuda_api::assignment::{Assignment, BlockSet};
use remuda_api::block::{Blocks, Clients, FEATURE, NETWORKS_MAX};
use remuda_api::link::{FrameKind, HostFacts};
use serde_json::{Value, json};

use crate::access_control::{entries, key, ok};
use crate::common::{Api, Fleet, Host, facts, web};
use crate::session::answer;

async fn current_host(fleet: &Fleet, number: u8) -> Host {
    let (name, underlay_ip) = (format!("h{number}"), format!("192.0.2.{number}"));
    fleet.host_with(HostFacts { name, underlay_ip, features: vec![FEATURE.into()], ..facts() }).await
}

fn blocked(assignment: &Assignment) -> Vec<String> {
    let mut all: Vec<_> = assignment.block_sets.iter().flat_map(BlockSet::networks).collect();
    all.sort();
    all.iter().map(ToString::to_string).collect()
}

fn lines(rows: &[Value]) -> Vec<FrameKind> {
    rows.iter().map(|row| FrameKind::Stdout(format!("{row}\n").into_bytes())).chain([FrameKind::Exit(0)]).collect()
}

async fn outdated_hosts(api: &Api) -> Vec<Value> {
    let problems: Vec<Value> = api.get("/v1/problems").await;
    problems.iter().filter(|one| one["kind"] == "blocks-not-enforced").map(|one| one["object"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_reach_hosts_survive_a_restart_and_are_audited() {
    let mut fleet = Fleet::start().await;
    let (host, api) = (current_host(&fleet, 1).await, fleet.api.clone());
    ok(&api, "POST", "/v1/blocks", json!({"network": "203.0.113.7/24", "reason": "scans", "duration_s": 3600})).await;
    ok(&api, "PUT", "/v1/block-lists/drop", json!({"networks": ["198.51.100.7", "fc00::/7", "198.51.100.7/32"]})).await;
    let expected = ["198.51.100.7/32", "203.0.113.0/24", "fc00::/7"];
    host.until("the blocks", |held| blocked(held) == expected).await;
    let before: Blocks = api.get("/v1/blocks").await;
    assert_eq!((before.blocks[0].by.as_str(), before.lists[0].networks), ("key admin", 2));
    let audited = entries(&api, "action=block.add").await;
    assert!(audited[0].object == "203.0.113.0/24" && audited[0].detail.ends_with(": scans"), "{audited:?}");

    let full_sets = host.updates.borrow().0;
    fleet.restart().await;
    let api = Api::new(fleet.server());
    assert_eq!(api.get::<Blocks>("/v1/blocks").await, before);
    host.has_full_sets(full_sets + 1).await;
    assert_eq!(blocked(&host.assignment()), expected);

    let (status, problem) = api.send("DELETE", "/v1/blocks?network=198.51.100.7", None).await;
    assert!(status == 404 && problem.to_string().contains("block list `drop`"), "{problem}");
    assert_eq!(api.send("DELETE", "/v1/blocks?network=203.0.113.0/24&reason=other", None).await.0, 404);
    for path in ["/v1/blocks?network=203.0.113.0/24&reason=scans", "/v1/block-lists/drop"] {
        assert_eq!([api.send("DELETE", path, None).await.0, api.send("DELETE", path, None).await.0], [204, 404]);
    }
    host.until("no blocks", |held| held.block_sets.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_removes_an_expired_block() {
    let fleet = Fleet::start().await;
    let host = current_host(&fleet, 1).await;
    ok(&fleet.api, "POST", "/v1/blocks", json!({"network": "203.0.113.7", "duration_s": 1})).await;
    ok(&fleet.api, "POST", "/v1/blocks", json!({"network": "203.0.113.8"})).await;
    host.until("only the permanent block", |held| blocked(held) == ["203.0.113.8/32"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_block_or_list_changes_nothing() {
    let fleet = Fleet::start().await;
    let (_host, api) = (current_host(&fleet, 1).await, &fleet.api);
    ok(api, "PUT", "/v1/block-lists/drop", json!({"networks": ["198.51.100.7"]})).await;
    let before: Blocks = api.get("/v1/blocks").await;
    for (path, body, field) in [
        ("/v1/block-lists/drop", json!({"networks": ["203.0.113.7", "<html>"]}), "networks[1]"),
        ("/v1/block-lists/drop", json!({"networks": ["0.0.0.0/0"]}), "networks[0]"),
        ("/v1/block-lists/drop?dry_run=true", json!({"networks": []}), "dry_run"),
        ("/v1/block-lists/a%23b", json!({"networks": []}), "name"),
        ("/v1/blocks", json!({"network": "example.com"}), "network"),
        ("/v1/blocks", json!({"network": "192.0.2.1"}), "network"),
        ("/v1/blocks", json!({"network": "203.0.113.7", "duration_s": 0}), "duration_s"),
        ("/v1/blocks", json!({"network": "203.0.113.7", "duration_s": u64::MAX}), "duration_s"),
        ("/v1/blocks", json!({"network": "203.0.113.7", "reason": "x".repeat(201)}), "reason"),
        ("/v1/blocks", json!({"network": "203.0.113.7", "reason": "a\nb"}), "reason"),
    ] {
        let (status, problem) = api.send(if path == "/v1/blocks" { "POST" } else { "PUT" }, path, Some(body)).await;
        assert_eq!((status, problem["errors"][0]["field"].as_str()), (422, Some(field)), "{problem}");
    }
    assert_eq!(api.get::<Blocks>("/v1/blocks").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_block_list_fits_in_one_request() {
    let fleet = Fleet::start().await;
    let entry = |n: usize| format!("2001:0db8:ffff:ffff:ffff:ffff:{:04x}:{:04x}/128", n >> 16, n & 0xffff);
    let networks: Vec<String> = (0..NETWORKS_MAX).map(entry).collect();
    let list = ok(&fleet.api, "PUT", "/v1/block-lists/large", json!({"networks": networks})).await;
    assert_eq!(list["networks"], NETWORKS_MAX);
    assert_eq!(fleet.api.send("POST", "/v1/blocks", Some(json!({"network": "203.0.113.7"}))).await.0, 422);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocker_role_is_only_for_keys_of_a_whole_environment() {
    let fleet = Fleet::start().await;
    let blocker = key(&fleet.api, json!({"name": "fail2ban", "role": "blocker"})).await;
    assert_eq!(ok(&blocker, "POST", "/v1/blocks", json!({"network": "203.0.113.7"})).await["by"], "key fail2ban");
    let limited = json!({"name": "other", "role": "blocker", "stacks": ["shop"]});
    assert_eq!(fleet.api.send("POST", "/v1/keys", Some(limited)).await.0, 422);
    ok(&fleet.api, "PUT", "/v1/users/ann", json!({"password": "correct horse battery"})).await;
    let (status, problem) = fleet.api.send("PUT", "/v1/members/user/ann", Some(json!({"role": "blocker"}))).await;
    assert!(status == 422 && problem.to_string().contains("only for API keys"), "{problem}");
    let service = json!({"command": ["x"], "identity": {"role": "blocker"}});
    let (status, problem) = fleet.api.put_stack("shop", json!({"web": service})).await;
    assert!(status == 422 && problem.to_string().contains("cannot be blocker"), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn block_hits_and_clients_are_summed_over_hosts() {
    let fleet = Fleet::start().await;
    let (hosts, _old) = ([current_host(&fleet, 1).await, current_host(&fleet, 2).await], fleet.host("h3").await);
    ok(&fleet.api, "POST", "/v1/blocks", json!({"network": "203.0.113.7"})).await;
    for name in ["drop", "drop-2"] {
        ok(&fleet.api, "PUT", &format!("/v1/block-lists/{name}"), json!({"networks": ["198.51.100.7"]})).await;
    }
    let hits =
        [("203.0.113.7/32", 3), ("drop#00", 5), ("drop#63", 1)].map(|(id, hits)| json!({"id": id, "hits": hits}));
    for host in &hosts {
        answer(&fleet, host, lines(&hits), false).await;
    }
    let all: Blocks = fleet.api.get("/v1/blocks?hits=true").await;
    assert_eq!([all.blocks[0].hits, all.lists[0].hits, all.lists[1].hits], [Some(6), Some(12), Some(0)]);
    assert_eq!(all.unreachable, ["h3: the agent is too old: upgrade it"]);

    let row = |address, rate| json!({"address": address, "service": "shop/web", "port": "80/tcp", "new_per_s": rate});
    for (host, other) in hosts.iter().zip([row("198.51.100.1", 15), row("198.51.100.2", 1)]) {
        answer(&fleet, host, lines(&[other, row("198.51.100.9", 10)]), false).await;
    }
    let all: Clients = fleet.api.get("/v1/clients?limit=2").await;
    let rates: Vec<_> = all.clients.iter().map(|client| (client.address.as_str(), client.new_per_s)).collect();
    assert_eq!(rates, [("198.51.100.9", 20), ("198.51.100.1", 15)]);
    assert_eq!(fleet.api.send("GET", "/v1/clients?limit=0", None).await.0, 422);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_ignores_blocks_or_client_rate_is_a_problem() {
    let fleet = Fleet::start().await;
    let (host, _old, api) = (current_host(&fleet, 1).await, fleet.host("h2").await, &fleet.api);
    assert!(outdated_hosts(api).await.is_empty());
    ok(api, "POST", "/v1/blocks", json!({"network": "203.0.113.7"})).await;
    assert_eq!(outdated_hosts(api).await, ["h2"]);
    api.send("DELETE", "/v1/blocks?network=203.0.113.7", None).await;
    assert!(outdated_hosts(api).await.is_empty());

    let with_rate = |rate: u32| {
        let mut service = web(1);
        (service["ports"], service["traffic"]) =
            (json!([{"target": 80, "published": 80}]), json!({"client_rate": rate}));
        json!({"web": service})
    };
    for rate in [0, 1_000_001] {
        assert_eq!(api.put_stack("shop", with_rate(rate)).await.0, 422);
    }
    api.up("shop", with_rate(50)).await;
    host.until("the rate", |held| held.services.iter().any(|service| service.client_rate == 50)).await;
    assert_eq!(outdated_hosts(api).await, ["h2"]);
}

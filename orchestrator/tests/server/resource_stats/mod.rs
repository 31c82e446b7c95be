//! The statistics routes: what they reject, and what a key that is limited to stacks sees.

use remuda_api::link::{Report, ReportEnd};
use remuda_api::stats::{ContainerSample, HostSample, Sample, Stats};
use serde_json::{Value, json};

use crate::access_control::key;
use crate::common::{Fleet, LIMIT, path, web};

async fn names(api: &crate::common::Api, query: &str) -> Vec<String> {
    api.get::<Stats>(&format!("/v1/stats?{query}")).await.rows.into_iter().map(|row| row.name).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_are_not_stored_and_a_limited_key_sees_only_its_stacks() {
    let fleet = Fleet::start().await;
    let host = fleet.host("h1").await;
    for stack in ["shop", "bank"] {
        fleet.api.up(stack, json!({"web": web(1)})).await;
    }
    fleet.api.until_running(2).await;
    let limited = key(&fleet.api, json!({"name": "shop", "role": "read-only", "stacks": ["shop"]})).await;

    let sample = Some(Sample { memory_bytes: 0x0123_4567_89ab, ..Sample::default() });
    let containers =
        ["shop-web-1", "bank-web-1"].map(|name| ContainerSample { name: name.into(), sample, is_running: true });
    let stats = Some(HostSample { host: sample, containers: containers.into(), ..HostSample::default() });
    let report = Report { generation: host.assignment().generation, stats, ..Report::default() };
    let mut client = fleet.client(&host.identity).await;
    client.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<Report, ReportEnd>::default();
    let call = client.client_streaming(tonic::Request::new(tokio_stream::once(report)), path("Report"), codec);
    tokio::time::timeout(LIMIT, call).await.unwrap().unwrap();

    assert_eq!(names(&fleet.api, "").await, ["bank-web-1", "shop-web-1"]);
    assert_eq!(names(&fleet.api, "service=bank/web&by=service").await, ["bank/web"]);
    assert_eq!(names(&limited, "").await, ["shop-web-1"]);
    assert_eq!(names(&limited, "by=service&host=h1").await, ["shop/web"]);
    for query in ["stats?stack=bank", "stats?container=bank-web-1", "stats/history?service=bank/web", "map", "metrics"]
    {
        assert_eq!(limited.send("GET", &format!("/v1/{query}"), None).await.0, 403, "{query}");
    }
    let files =
        std::fs::read_dir(fleet.dir.path()).unwrap().filter_map(|entry| std::fs::read(entry.unwrap().path()).ok());
    let stored = String::from_utf8_lossy(&files.flatten().collect::<Vec<u8>>()).into_owned();
    assert!(stored.contains("bank-web-1") && !stored.contains(&0x0123_4567_89ab_u64.to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_queries_are_rejected_and_targets_have_the_dialled_address() {
    let fleet = Fleet::start().await;
    let _host = fleet.host("h1").await;
    fleet.api.up("shop", json!({"web": web(1)})).await;
    let invalid =
        ["stats?by=pod", "stats?sort=x", "stats?limit=-1", "stats?service=web", "stats/history?stack=shop&host=h1"];
    let invalid = invalid.into_iter().chain(["prometheus/targets?role=x", "prometheus/targets?port=80", "map?host=h1"]);
    let missing = [
        "stats?host=h9",
        "stats?stack=x",
        "stats?container=x",
        "stats/history?service=shop/x",
        "map?stack=x",
        "hosts/h9/metrics",
    ];
    for (query, status) in invalid.map(|query| (query, 422)).chain(missing.map(|query| (query, 404))) {
        assert_eq!(fleet.api.send("GET", &format!("/v1/{query}"), None).await.0, status, "{query}");
    }
    let groups: Vec<Value> = fleet.api.get("/v1/prometheus/targets").await;
    assert_eq!(groups.len(), 3);
    assert!(groups.iter().all(|group| group["targets"] == json!([fleet.address().to_string()])), "{groups:?}");
}

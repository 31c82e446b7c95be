//! Backup targets and their secrets.

use remuda_api::volume::operation::OperationState;
use serde_json::{Value, json};

use super::{PASSWORD, Site, reach, start};
use crate::access_control::{entries, key, ok};
use crate::common::Api;

const PATH: &str = "/v1/volume-targets";
const SSH_KEY: &str = "-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2";

fn request(location: &str, mut repository: Value) -> Value {
    (repository["location"], repository["password"]) = (location.into(), PASSWORD.into());
    json!({"name": "offsite", "repository": repository})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_target_is_rejected_before_a_host_sees_it() {
    let site = Site::start().await;
    let sftp = json!({"ssh_key": SSH_KEY, "known_hosts": "nas ssh-ed25519 AAAA"});
    let locations =
        "b / /a/../b rclone:a:b s3:host s3:https://host s3:https://id:hunter2@host/b s3:id:a/hunter2@host/b";
    let mut cases: Vec<_> = locations.split(' ').map(|one| (request(one, json!({})), "repository.location")).collect();
    let locations = "sftp:nas:/b sftp:u:hunter2@nas:/b sftp:-u@nas:/b sftp:u@-nas:/b sftp:u@nas";
    cases.extend(locations.split(' ').map(|one| (request(one, sftp.clone()), "repository.location")));
    let locations = "rest:host/b rest:ftp://host/b rest:https://u:hunter2@host/b rest:https:///b";
    cases.extend(locations.split(' ').map(|one| (request(one, json!({})), "repository.location")));
    let pruned = |location: &str, prune: Value| {
        let mut body = request(location, json!({}));
        body["prune"] = prune;
        body
    };
    cases.extend([
        (pruned("/b", json!({"location": "/c"})), "prune"),
        (pruned("rest:https://a/b", json!({})), "prune"),
        (pruned("rest:https://a/b", json!({"variables": {"PATH": "hunter2"}})), "prune.variables.PATH"),
        (
            request("rest:https://a/b", json!({"variables": {"RESTIC_REST_PASSWORD": "hunter2"}})),
            "repository.variables",
        ),
    ]);
    let with = |field: &str, value: &str| {
        let mut body = request("/b", json!({}));
        body[field] = value.into();
        body
    };
    cases.extend([
        (with("name", "a b"), "name"),
        (with("server_password", PASSWORD), "server_password"),
        (request("sftp:u@nas:/b", json!({"ssh_key": SSH_KEY})), "repository.known_hosts"),
        (request("sftp:u@nas:/b", json!({"known_hosts": "nas ssh-ed25519 AAAA"})), "repository.ssh_key"),
        (request("s3:a/b", json!({"variables": {"PATH": "hunter2"}})), "repository.variables.PATH"),
        (request("s3:a/b", json!({"variables": {"AWS_SECRET_ACCESS_KEY": "hunter2"}})), "repository.variables"),
        (request("s3:a/b", json!({"ca_certificate": "hunter2"})), "repository.ca_certificate"),
    ]);
    for (body, field) in cases {
        let (status, problem) = site.api.send("POST", PATH, Some(body.clone())).await;
        assert_eq!((status, &problem["errors"][0]["field"]), (422, &json!(field)), "{body}: {problem}");
        assert!(!problem.to_string().contains("hunter2"), "{problem}");
    }
    assert!(site.script(|script| script.requests.is_empty()));
    for (location, repository) in [("s3:http://192.0.2.7:9000/b/c", json!({})), ("sftp://u@[2001:db8::7]:22//b", sftp)]
    {
        ok(&site.api, "POST", PATH, request(location, repository)).await;
        assert_eq!(site.api.send("DELETE", "/v1/volume-targets/offsite", None).await.0, 204);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_is_stored_only_if_it_opens_and_its_secrets_are_never_returned() {
    let site = Site::start().await;
    let variables = json!({"AWS_ACCESS_KEY_ID": "backup", "AWS_SECRET_ACCESS_KEY": "hunter2-s3"});
    // The server tries to upload its own backup there.
    let storage = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let location = format!("s3:http://{}/bucket", storage.local_addr().unwrap());
    let mut body = request(&location, json!({"variables": variables}));
    body["server_password"] = "hunter2-server".into();
    site.script(|script| script.error = Some("the signature of hunter2-s3 is wrong".into()));
    let (status, problem) = site.api.send("POST", PATH, Some(body.clone())).await;
    assert!(status == 409 && problem.to_string().contains("the signature of [hidden] is wrong"), "{problem}");
    assert_eq!(site.api.get::<Value>(PATH).await, json!([]));

    site.script(|script| script.error = None);
    let added = ok(&site.api, "POST", PATH, body.clone()).await;
    assert_eq!(site.api.send("POST", PATH, Some(body)).await.0, 409);
    let sent = site.script(|script| json!(script.requests));
    assert!(sent.as_array().unwrap().len() == 2 && !sent.to_string().contains("hunter2-server"), "{sent}");

    site.deploy("shop", json!({}), json!({"backup": {"target": "offsite"}})).await;
    let backup = reach(&site.api, &start(&site.api, "shop_data", "backup", json!({})).await, None).await;
    assert_eq!(backup.state, OperationState::Succeeded, "{backup:?}");
    let other = key(&site.api, json!({"name": "other", "stacks": ["blog"]})).await;
    let (listed, limited) = (site.api.get::<Value>(PATH).await, other.get::<Value>(PATH).await);
    assert_eq!((&listed[0]["repository"], &listed[0]["used_by"]), (&json!(location), &json!(["shop_data"])));
    assert_eq!(
        [&limited[0]["name"], &limited[0]["repository"], &limited[0]["used_by"]],
        [&json!("offsite"), &json!(""), &json!([])]
    );
    let audited = entries(&site.api, "").await;
    assert!(audited.iter().any(|entry| entry.action == "target.add" && entry.object == "offsite"));
    let everything = json!([added, listed, backup, audited, site.api.get::<Value>("/v1/events").await]);
    assert!(!everything.to_string().contains("hunter2"), "{everything}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_a_second_host_lacks_protects_nothing_and_only_new_clients_see_checks() {
    let site = Site::current().await;
    assert_eq!(ok(&site.api, "POST", PATH, request("/b", json!({}))).await["only_on"], "h1");
    assert!(!site.script(|script| json!(script.requests[1])).to_string().contains(PASSWORD));
    site.deploy("shop", json!({}), json!({})).await;
    reach(&site.api, &start(&site.api, "shop_data", "backup", json!({})).await, None).await;
    let status = site.api.get::<Value>("/v1/status").await.to_string();
    assert!(status.contains("only h1 has the directory") && status.contains("1 has neither a backup"), "{status}");

    let kinds = async |api: &Api, query: &str| {
        let all = api.get::<Vec<Value>>(&format!("/v1/volume-operations{query}")).await;
        all.iter().map(|one| one["kind"].as_str().unwrap().to_owned()).collect::<Vec<_>>().join(" ")
    };
    let shop = key(&site.api, json!({"name": "shop", "stacks": ["shop"]})).await;
    assert_eq!(kinds(&site.api, "?all_kinds=true").await, "check backup");
    assert_eq!([kinds(&site.api, "").await, kinds(&shop, "?all_kinds=true").await], ["backup", "backup"]);
}

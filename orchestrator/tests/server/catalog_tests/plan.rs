//! A reviewed plan is applied only if nothing that it depends on has changed.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_changes_the_entry_after_its_plan_is_not_deployed() {
    let (fleet, repository) = (Fleet::start().await, Repository::new());
    let api = &fleet.api;
    expect(api, 200, "PUT", "/v1/catalogs/team", json!({"url": repository.path()})).await;
    let publish = async |release: &str| {
        let file = format!("services: {{web: {{command: [x], environment: {{R: {release}, P: '${{DB_LOGIN}}'}}}}}}");
        repository.write("templates/Shop/0/docker-compose.yml.tpl", &file);
        repository.commit();
        expect(api, 200, "POST", "/v1/catalogs/team/refresh", Value::Null).await;
    };
    for action in ["install", "upgrade"] {
        let send = async |status, key: &str, value: Value| {
            let mut body = json!({"entry": "team/shop", "version": "1.0", "answers": {"DB_LOGIN": "x"}});
            body[key] = value;
            expect(api, status, "POST", &format!("/v1/stacks/shop/{action}"), body).await["plan_digest"].clone()
        };
        publish("reviewed").await;
        let outdated = send(200, "dry_run", true.into()).await;
        publish(action).await;
        send(412, "check_plan", outdated).await;
        let current = send(200, "dry_run", true.into()).await;
        repository.write("README.md", action);
        publish(action).await;
        send(200, "check_plan", current.clone()).await;
        assert_eq!(variables(api).await["R"], action);
        send(if action == "install" { 409 } else { 412 }, "check_plan", current).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spec_of_a_compose_plan_can_be_sent_back_as_a_browser_writes_it() {
    let fleet = Fleet::start().await;
    let text = "services: {web: {command: [x], x-remuda: {metadata: {ratio: 1.0}}}}";
    let planned = expect(&fleet.api, 200, "POST", "/v1/stacks/shop/plan", json!({"text": text})).await;
    let mut body = json!({"spec": planned["spec"], "check_plan": planned["plan"]["plan_digest"]});
    assert!(body["check_plan"].is_string(), "{planned}");
    for (ratio, status) in [(2, 412), (1, 200)] {
        body["spec"]["services"]["web"]["metadata"]["ratio"] = ratio.into();
        expect(&fleet.api, status, "PUT", "/v1/stacks/shop", body.clone()).await;
    }
}

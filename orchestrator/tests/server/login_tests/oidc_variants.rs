//! The ways in which Entra ID, Google and Keycloak differ, imitated on top of a real OpenID provider.

use serde_json::{Value, json};

use super::oidc::{CLIENT_SECRET, Oidc};
use super::world::{World, status};

#[track_caller]
fn assert_response((found, body): &(u16, Value), expected: u16, text: &str) {
    assert!(*found == expected && body.to_string().contains(text), "{found} {body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_flow_uses_its_own_client_and_errors_have_the_text_of_the_provider() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    let (ann, secret) = (json!({"account": "1"}), format!("device-{CLIENT_SECRET}"));
    for (id, secret) in [("device", Some(secret.as_str())), ("public", None)] {
        oidc.configure(&world, json!({"device_client_id": id}), secret).await;
        assert_response(&oidc.log_in(&world, ann.clone()).await, 200, "ann@corp");
        assert_response(&oidc.log_in_on_device(&world, ann.clone()).await, 200, "ann@corp");
    }
    let for_browsers = json!({"account": "1", "claims": {"aud": "remuda"}});
    assert_response(&oidc.log_in_on_device(&world, for_browsers).await, 401, "audience");

    let body = json!({"error": "invalid_client", "error_description": format!("AADSTS1:\r\n{CLIENT_SECRET} is old")});
    let fails = json!({"account": "1", "fails": {"path": "/token", "status": 401, "body": body}});
    assert_response(&oidc.log_in(&world, fails).await, 502, "AADSTS1: *** is old");
    let mut browser = oidc.browser(&world, json!({"account": "1", "denies": true})).await;
    let callback = browser.authorize(&world, "corp").await;
    let page = browser.send(browser.client.get(callback).header("accept", "text/html")).await;
    assert!(page.status == 401 && page.text.contains("&lt;b&gt;Not&lt;/b&gt; assigned"), "{}", page.text);

    // A public client rejects the secret, which Entra ID therefore does not get in this flow.
    oidc.configure(&world, json!({"client_id": "public"}), None).await;
    assert_response(&world.post("/v1/login/device", json!({"provider": "corp"})).await, 502, "invalid_client");
    let entra = json!({"account": "1", "metadata": {"msgraph_host": "localhost"}});
    oidc.browser(&world, entra.clone()).await;
    assert_response(&oidc.log_in_on_device(&world, entra).await, 200, "ann@corp");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_groups_are_explained_and_unverified_addresses_are_rejected() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    let log_in = async |mut claims: Value| {
        (claims["preferred_username"], claims["email"]) = (json!("eve@x.test"), json!("eve@x.test"));
        oidc.log_in_on_device(&world, json!({"account": "5", "claims": claims})).await
    };
    assert_response(&log_in(json!({"groups": ["dev"], "email_verified": false})).await, 403, "not verified");
    assert_response(&log_in(json!({"hasgroups": true})).await, 403, "omitted");
    let eve = world.with_token(log_in(json!({"groups": ["dev"]})).await.1["token"].as_str().unwrap());
    world.admin("PUT", "/v1/members/user/eve@x.test@corp", json!({"role": "read-only"})).await;
    let overage = json!({"_claim_names": {"groups": "src1"}});
    assert_response(&log_in(overage.clone()).await, 403, "omitted");
    assert_eq!(eve.get::<Value>("/v1/whoami").await["environments"][0]["role"], "restricted");
    assert_response(&log_in(json!({})).await, 200, "the roles of dev@corp no longer apply");
    assert_eq!(status(&eve, "DELETE", "/v1/stacks/shop").await, 403);
    assert_response(&log_in(overage).await, 200, "own roles apply");

    oidc.configure(&world, json!({"user_claim": "email"}), None).await;
    assert_response(&log_in(json!({})).await, 403, "xms_edov");
    assert_response(&log_in(json!({"xms_edov": true})).await, 200, "eve@x.test@corp");
    oidc.configure(&world, json!({"user_claim": "email", "trust_unverified_email": true}), None).await;
    assert_response(&log_in(json!({})).await, 200, "eve@x.test@corp");
}

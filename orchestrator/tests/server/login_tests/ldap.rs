//! Logins at a real LDAP server.

use serde_json::{Value, json};

use super::slapd::{ODD_NAME, SEARCH_PASSWORD, Slapd, USER_PASSWORD};
use super::world::{Certificates, PASSWORD, World, status, until_logged_out};

fn settings(url: &str, ca_pem: &str) -> Value {
    let (user_base, group_base) = ("ou=people,dc=test", "ou=groups,dc=test");
    let ldap = json!({"url": url, "bind_dn": "uid=search,dc=test", "user_base": user_base, "group_base": group_base});
    json!({"settings": {"backend": {"ldap": ldap}, "ca_pem": ca_pem, "admin_groups": ["OPS"]}, "secret": SEARCH_PASSWORD})
}

async fn start() -> Option<(World, Slapd)> {
    let (slapd, world) = (Slapd::start()?, World::start().await);
    world.secret(SEARCH_PASSWORD);
    world.secret(USER_PASSWORD);
    world.admin("PUT", "/v1/providers/dir", settings(&slapd.ldaps_url, &slapd.certificates.ca_pem)).await;
    world.admin("PUT", "/v1/members/group/DEV@dir", json!({"role": "member"})).await;
    Some((world, slapd))
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_give_roles_over_ldaps_and_starttls_and_wrong_settings_are_rejected() {
    let Some((world, slapd)) = start().await else { return };
    for url in [&slapd.ldaps_url, &slapd.starttls_url] {
        world.admin("PUT", "/v1/providers/dir", settings(url, &slapd.certificates.ca_pem)).await;
        let me: Value = world.login("dir", "ANN", USER_PASSWORD).await.get("/v1/whoami").await;
        assert_eq!((&me["name"], &me["groups"], &me["admin"]), (&json!("ann@dir"), &json!(["dev@dir"]), &json!(false)));
        assert_eq!(me["environments"][0]["role"], "member");
        let foreign_ca = settings(url, &Certificates::generate().ca_pem);
        let (found, problem) = world.fleet.api.send("PUT", "/v1/providers/dir", Some(foreign_ca)).await;
        assert!(found == 422 && problem["detail"].as_str().unwrap().contains("certificate"), "{url}: {problem}");
    }
    assert_eq!(world.login("dir", "bob", USER_PASSWORD).await.get::<Value>("/v1/whoami").await["admin"], true);
    assert_eq!(world.try_login("dir", "stranger", USER_PASSWORD).await.0, 403);
    for (field, value) in [
        ("/secret", "wrong"),
        ("/settings/backend/ldap/user_base", "ou=missing,dc=test"),
        ("/settings/backend/ldap/url", "ldapi://%2Fsocket"),
    ] {
        let mut changed = settings(&slapd.ldaps_url, &slapd.certificates.ca_pem);
        *changed.pointer_mut(field).unwrap() = value.into();
        assert_eq!(world.fleet.api.send("PUT", "/v1/providers/dir", Some(changed)).await.0, 422, "{field}");
    }
    world.admin("PATCH", "/v1/users/Ann@dir", json!({"disabled": true})).await;
    assert_eq!(world.try_login("dir", "ann", USER_PASSWORD).await.0, 403);
    assert_eq!(world.try_login("dir", " ann ", USER_PASSWORD).await.0, 401, "slapd ignores the blanks");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_password_is_rejected_and_names_stay_text() {
    let Some((world, _slapd)) = start().await else { return };
    for password in ["", "\0", world.secret("wrong-directory-password")] {
        assert_eq!(world.try_login("dir", "ann", password).await.0, 401, "{password:?}");
    }
    let me: Value = world.login("dir", ODD_NAME, USER_PASSWORD).await.get("/v1/whoami").await;
    assert_eq!((&me["name"], &me["groups"]), (&json!(format!("{ODD_NAME}@dir")), &json!(["dev@dir"])));
    for name in ["*", "an*", "ann)(uid=*", "ann\\", "ann\0", "ann\n\u{1b}[2J{\"actor\":\"key:admin\"}"] {
        assert_eq!(world.try_login("dir", name, USER_PASSWORD).await.0, 401, "{name:?}");
    }
    world.audited(json!({"actor": format!("user:{ODD_NAME}@dir"), "result": "ok"})).await;
    world.audited(json!({"actor": "anonymous", "object": "ann)(uid=*@dir", "result": "denied"})).await;
    world.try_login("dir", "last", USER_PASSWORD).await;
    world.audited(json!({"object": "last@dir"})).await;
    let entries: Vec<Value> = world.fleet.api.get("/v1/audit?action=user.login").await;
    let forged: Vec<_> =
        entries.iter().filter(|entry| entry["object"].as_str().unwrap().contains("key:admin")).collect();
    assert!(forged.len() == 1 && forged[0]["actor"] == "anonymous", "{entries:#?}");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_hangs_blocks_neither_keys_nor_other_logins() {
    let world = World::start().await;
    world.add_user("ann", "member").await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut provider = settings(&format!("ldaps://{}", silent.local_addr().unwrap()), &Certificates::generate().ca_pem);
    provider["skip_check"] = true.into();
    world.admin("PUT", "/v1/providers/dir", provider).await;
    let meanwhile = async {
        let _connection = silent.accept().await.unwrap();
        assert_eq!(status(&world.login("local", "ann", PASSWORD).await, "GET", "/v1/stacks").await, 200);
        world.admin("DELETE", "/v1/providers/dir", Value::Null).await;
    };
    let (hanging, ()) = tokio::join!(world.try_login("dir", "ann", USER_PASSWORD), meanwhile);
    assert_eq!(hanging.0, 502, "{}", hanging.1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_or_missing_entry_ends_access_and_a_broken_search_does_not() {
    let Some((world, slapd)) = start().await else { return };
    world.admin("PUT", "/v1/members/user/locked@dir", json!({"role": "member"})).await;
    let log_in = async |name| world.login("dir", name, USER_PASSWORD).await;
    let (ann, bob, locked) = (log_in("ann").await, log_in("bob").await, log_in("locked").await);
    let mut provider = settings(&slapd.ldaps_url, &slapd.certificates.ca_pem);
    provider["settings"]["backend"]["ldap"]["user_filter"] = "(!(uid=bob))".into();
    let broken = json!({"settings": provider["settings"], "secret": "outdated", "skip_check": true});
    world.admin("PUT", "/v1/providers/dir", broken).await;
    world.until_check_fails("bind as the search account").await;
    let mut empty = provider.clone();
    empty["settings"]["backend"]["ldap"]["user_base"] = "ou=groups,dc=test".into();
    world.admin("PUT", "/v1/providers/dir", empty).await;
    world.until_check_fails("no users are visible").await;
    world.admin("PUT", "/v1/providers/dir", provider).await;
    until_logged_out(&bob).await;
    until_logged_out(&locked).await;
    assert_eq!(status(&ann, "GET", "/v1/stacks").await, 200);
}

//! Logins at a real domain controller. They share one test, because creating the domain takes several seconds.

use serde_json::{Value, json};

use super::samba::{DOMAIN_PASSWORD, Samba};
use super::world::{World, until_groups, until_logged_out};

#[tokio::test(flavor = "multi_thread")]
async fn windows_names_the_primary_group_and_the_state_of_an_account_count() {
    let Some(mut samba) = Samba::provision() else { return };
    for name in ["search", "ann"] {
        samba.tool(&["user", "add", name, DOMAIN_PASSWORD]);
    }
    samba.tool(&["user", "rename", "ann", "--upn=ann.lee@corp.test", "--force-new-cn=Ann (Lee)"]);
    samba.tool(&["group", "addmembers", "Print Operators", "ann"]);
    samba.start();
    let (world, base) = (World::start().await, "dc=corp,dc=test");
    let ldap = json!({"url": format!("ldaps://{}", samba.address), "active_directory": true,
        "bind_dn": "search@corp.test", "user_base": base, "group_base": base});
    let settings = json!({"backend": {"ldap": ldap}, "ca_pem": samba.certificates.ca_pem, "check_interval_s": 1});
    world
        .admin("PUT", "/v1/providers/ad", json!({"settings": settings, "secret": world.secret(DOMAIN_PASSWORD)}))
        .await;
    let role = json!({"role": "member"});
    world.admin("PUT", "/v1/members/group/Domain Users@ad", role.clone()).await;
    assert_eq!(world.fleet.api.send("PUT", "/v1/members/user/CORP%5Cann@ad", Some(role)).await.0, 422);

    for name in ["ann", "ann@corp.test", "Ann.Lee@CORP.test", r"CORP\ann", r"corp.test\ANN"] {
        let me: Value = world.login("ad", name, DOMAIN_PASSWORD).await.get("/v1/whoami").await;
        // The primary group is a member of Users.
        let groups = json!(["domain users@ad", "print operators@ad", "users@ad"]);
        assert_eq!((&me["name"], &me["groups"]), (&json!("ann@ad"), &groups), "{name}");
    }
    for name in [r"OTHER\ann", "ann@other.test", r"*\ann", r"CORP\an*", r"CORP\", "ann@"] {
        assert_eq!(world.try_login("ad", name, DOMAIN_PASSWORD).await.0, 401, "{name}");
    }

    let ann = world.login("ad", "ann", DOMAIN_PASSWORD).await;
    samba.stop();
    world.until_check_fails("cannot connect").await;
    samba.tool(&["group", "removemembers", "Print Operators", "ann"]);
    samba.start();
    until_groups(&ann, json!(["domain users@ad", "users@ad"])).await;
    samba.tool(&["user", "setexpiry", "ann", "--days=0"]);
    until_logged_out(&ann).await;
    samba.tool(&["user", "setexpiry", "ann", "--days=1"]);
    let ann = world.login("ad", "ann", DOMAIN_PASSWORD).await;
    samba.tool(&["user", "disable", "ann"]);
    until_logged_out(&ann).await;
    world.audited(json!({"actor": "provider:ad", "detail": "access ended: the account is disabled"})).await;
    for (password, reason) in [(DOMAIN_PASSWORD, "the account is disabled"), ("wrong", "name or password is wrong")] {
        let (found, problem) = world.try_login("ad", r"CORP\ann", password).await;
        assert!(found == 401 && problem["detail"].as_str().unwrap().contains(reason), "{problem}");
    }
    samba.tool(&["user", "delete", "ann"]);
    samba.tool(&["user", "add", "ann", DOMAIN_PASSWORD]);
    assert_eq!(world.try_login("ad", "ann", DOMAIN_PASSWORD).await.0, 403, "another account has the name");
    world.assert_no_leak().await;
}

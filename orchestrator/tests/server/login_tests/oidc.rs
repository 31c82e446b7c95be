//! Logins at a real OpenID provider: npm's `oidc-provider`.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::browser::Browser;
use super::world::{Certificates, World, status};

/// Where `cargo xtask test` installs the package.
const MODULES_DIR: &str = "/usr/local/lib/remuda/oidc-provider";
/// It has characters that HTTP Basic authentication must encode.
pub const CLIENT_SECRET: &str = "oidc-secret:+/%&=4d1e";

pub struct Oidc {
    process: Child,
    issuer: String,
    certificates: Certificates,
}

impl Oidc {
    /// Starts the provider, and adds it as `corp`. Its group `dev` is a member, and `platform` has the administrators.
    pub async fn start(world: &World) -> Option<Oidc> {
        let modules = std::env::var_os("REMUDA_OIDC_DIR").map_or_else(|| MODULES_DIR.into(), PathBuf::from);
        if !modules.join("node_modules/oidc-provider").exists() {
            remuda_lab::skip("npm's oidc-provider is not installed");
            return None;
        }
        let (certificates, mut node) = (Certificates::generate(), Command::new("node"));
        node.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/server/login_tests/oidc-provider/provider.mjs"));
        node.arg(modules)
            .args(["cert.pem", "key.pem", world.secret(CLIENT_SECRET)])
            .current_dir(certificates.dir.path());
        node.arg(format!("{}/v1/login/callback/corp", world.fleet.api.base));
        let process = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut oidc = Oidc { process, issuer: String::new(), certificates };
        let mut lines = BufReader::new(oidc.process.stdout.take().unwrap()).lines().map_while(Result::ok);
        oidc.issuer =
            lines.find_map(|line| line.strip_prefix("issuer ").map(str::to_owned)).expect("the provider starts");
        // It prints notices later, and fails if nothing reads them.
        std::thread::spawn(move || lines.count());
        oidc.configure(world, json!({}), None).await;
        world.admin("PUT", "/v1/members/group/dev@corp", json!({"role": "restricted"})).await;
        Some(oidc)
    }

    fn settings(&self, issuer: &str) -> Value {
        let backend = json!({"oidc": {"issuer": issuer, "client_id": "remuda", "scopes": ["profile", "groups"]}});
        let settings = json!({"backend": backend, "ca_pem": self.certificates.ca_pem, "admin_groups": ["platform"]});
        json!({"settings": settings, "secret": CLIENT_SECRET})
    }

    /// Sets the provider again, with these OpenID Connect settings in addition.
    pub async fn configure(&self, world: &World, further: Value, device_secret: Option<&str>) {
        let mut request = self.settings(&self.issuer);
        request["settings"]["backend"]["oidc"].as_object_mut().unwrap().extend(further.as_object().unwrap().clone());
        // A check would get the claims that are planned for the next login.
        request["settings"]["check_interval_s"] = 0.into();
        request["device_secret"] = device_secret.into();
        world.admin("PUT", "/v1/providers/corp", request).await;
    }

    pub async fn check_every_second(&self, world: &World) {
        let mut request = self.settings(&self.issuer);
        request["settings"]["check_interval_s"] = 1.into();
        world.admin("PUT", "/v1/providers/corp", request).await;
    }

    /// The status and the session of a device login, or its error.
    pub async fn log_in_on_device(&self, world: &World, plan: Value) -> (u16, Value) {
        let (found, body) = world.post("/v1/login/device/token", self.enter_code(world, plan).await).await;
        (found, body.get("session").unwrap_or(&body).clone())
    }

    /// A new browser, whose login follows `plan` (see `provider.mjs`).
    pub async fn browser(&self, world: &World, plan: Value) -> Browser {
        let browser = Browser::new(world, &self.certificates.ca_pem);
        let issued = browser.client.post(format!("{}/test", self.issuer)).json(&plan).send().await.unwrap();
        for token in issued.json::<Vec<String>>().await.unwrap() {
            world.secret(&token);
        }
        browser
    }

    /// The status and body of `/v1/whoami` after a login in a browser, or those of the error.
    pub async fn log_in(&self, world: &World, plan: Value) -> (u16, Value) {
        self.browser(world, plan).await.log_in(world, "corp").await
    }

    /// Begins a device login, and enters its code at the provider. Returns the body for a poll.
    pub async fn enter_code(&self, world: &World, plan: Value) -> Value {
        let (found, login) = world.post("/v1/login/device", json!({"provider": "corp"})).await;
        assert_eq!(found, 200, "{login}");
        let poll = json!({"handle": world.secret(login["handle"].as_str().unwrap())});
        assert_eq!(
            world.post("/v1/login/device/token", poll.clone()).await,
            (200, json!({"session": null, "slow_down": false}))
        );
        let (mut browser, url) = (self.browser(world, plan).await, login["verification_url"].as_str().unwrap());
        let form = browser.get(url).await.text;
        let xsrf = form.split("name=\"xsrf\" value=\"").nth(1).and_then(|rest| rest.split('"').next()).expect(&form);
        let body = format!("xsrf={xsrf}&user_code={}&confirm=yes", login["user_code"].as_str().unwrap());
        let request = browser.client.post(url).header("content-type", "application/x-www-form-urlencoded").body(body);
        let page = browser.send(request).await;
        browser.follow(page, "/nowhere").await;
        poll
    }
}

impl Drop for Oidc {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_code_flow_maps_groups_and_rejects_replays_and_invalid_tokens() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    let mut browser = oidc.browser(&world, json!({"account": "1"})).await;
    let callback = browser.authorize(&world, "corp").await;
    let before = browser.cookies.clone();
    let mut other = oidc.browser(&world, json!({"account": "1"})).await;
    assert_eq!(other.finish(&world, &callback).await.0, 401, "this browser began no login");
    let own = other.authorize(&world, "corp").await;
    assert_eq!(other.finish(&world, &callback).await.0, 401, "this browser began another login");
    let (found, me) = browser.finish(&world, &callback).await;
    assert_eq!(
        (found, &me["name"], &me["groups"]),
        (200, &json!("ann@corp"), &json!(["Other Group@corp", "dev@corp"])),
        "{me}"
    );
    assert_eq!((&me["admin"], &me["environments"][0]["role"]), (&json!(false), &json!("restricted")));
    browser.cookies = before;
    let (found, problem) = browser.finish(&world, &callback).await;
    assert!(found == 401 && problem["detail"].as_str().unwrap().contains("already used"), "a replay: {problem}");
    assert_eq!(other.finish(&world, &own).await.0, 200);
    assert_eq!(oidc.log_in(&world, json!({"account": "2"})).await.1["admin"], true);

    let cases = [
        (json!({"account": "1", "claims": {}}), 200, ""),
        (json!({"account": "1", "claims": {"aud": "another-client"}}), 401, "audience"),
        (json!({"account": "1", "claims": {"aud": ["remuda", "another-client"]}}), 401, "audience"),
        (json!({"account": "1", "claims": {"exp": 1_000_000_000}}), 401, "expired"),
        (json!({"account": "1", "claims": {"iss": "https://127.0.0.1:1"}}), 401, "issuer"),
        (json!({"account": "1", "claims": {"nonce": "other"}}), 401, "another login"),
        (json!({"account": "1", "claims": {}, "foreign_key": true}), 401, "signature"),
        (json!({"account": "1", "denies": true}), 401, "denied"),
        (json!({"account": "3"}), 403, "not a member"),
        (json!({"account": "4"}), 403, "another account"),
    ];
    let mut wrong = Vec::new();
    for (plan, expected, reason) in cases {
        let (found, body) = oidc.log_in(&world, plan.clone()).await;
        if found != expected || !body["detail"].as_str().unwrap_or_default().to_lowercase().contains(reason) {
            wrong.push(format!("{plan}: {found} {body}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(world.fleet.api.get::<Vec<Value>>("/v1/users").await.len(), 2);
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_device_flow_works_once_and_a_broken_provider_locks_nobody_out() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    let poll = async |body: &Value| world.post("/v1/login/device/token", body.clone()).await;
    let approved = oidc.enter_code(&world, json!({"account": "1"})).await;
    let (found, body) = poll(&approved).await;
    let ann = world.with_token(body["session"]["token"].as_str().unwrap_or_else(|| panic!("{found} {body}")));
    assert_eq!(ann.get::<Value>("/v1/whoami").await["environments"][0]["role"], "restricted");
    assert_eq!(poll(&approved).await.0, 401);
    assert_eq!(poll(&json!({"handle": "made-up"})).await.0, 401);
    for plan in [json!({"account": "1", "denies": true}), json!({"account": "1", "claims": {"aud": "another-client"}})]
    {
        assert_eq!(poll(&oidc.enter_code(&world, plan).await).await.0, 401);
    }
    let misspelled = oidc.settings(&format!("{}/", oidc.issuer));
    let (found, problem) = world.fleet.api.send("PUT", "/v1/providers/corp", Some(misspelled)).await;
    assert!(found == 422 && problem["detail"].as_str().unwrap().contains("its issuer is"), "{problem}");

    drop(oidc);
    assert_eq!(world.post("/v1/login/device", json!({"provider": "corp"})).await.0, 502);
    assert_eq!(status(&ann, "GET", "/v1/stacks").await, 200);
    world.admin("DELETE", "/v1/providers/corp", Value::Null).await;
    assert_eq!(status(&ann, "GET", "/v1/whoami").await, 401);
    for listing in ["/v1/users", "/v1/members", "/v1/sessions"] {
        assert_eq!(world.fleet.api.get::<Value>(listing).await, json!([]), "{listing}");
    }
    world.assert_no_leak().await;
}

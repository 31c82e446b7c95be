//! Pages, login links and the session cookie.

use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

use crate::access_control::{app, entries, key, ok};
use crate::common::{Api, Fleet};

struct Browser {
    client: reqwest::Client,
    base: String,
    cookie: String,
}

impl Browser {
    fn new(fleet: &Fleet) -> Browser {
        let ca = reqwest::Certificate::from_pem(fleet.ca().as_bytes()).unwrap();
        let builder = reqwest::Client::builder().tls_certs_only([ca]).redirect(reqwest::redirect::Policy::none());
        let client = builder.no_proxy().http1_only().build().unwrap();
        Browser { client, base: fleet.api.base.clone(), cookie: String::new() }
    }

    async fn logged_in(fleet: &Fleet, api: &Api) -> Browser {
        let mut browser = Browser::new(fleet);
        assert_eq!(browser.open(&link(api).await).await.status(), 303);
        browser
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client.request(method, format!("{}{path}", self.base)).header("cookie", &self.cookie)
    }

    async fn open(&mut self, path: &str) -> Response {
        let response = self.request(Method::GET, path).header("accept", "text/html").send().await.unwrap();
        if let Some(line) = response.headers().get("set-cookie") {
            self.cookie = line.to_str().unwrap().split(';').next().unwrap().to_owned();
        }
        response
    }

    async fn whoami(&mut self) -> Value {
        self.open("/v1/whoami").await.json().await.unwrap()
    }

    async fn change(&mut self, path: &str, body: Value) -> u16 {
        let token = self.whoami().await["csrf_token"].as_str().unwrap().to_owned();
        let request = self.request(Method::POST, path).header("remuda-csrf-token", token).json(&body);
        request.send().await.unwrap().status().as_u16()
    }
}

async fn link(api: &Api) -> String {
    ok(api, "POST", "/v1/ui/links", json!({})).await["path"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_have_a_strict_policy_and_api_paths_stay_api_paths() {
    let fleet = Fleet::start().await;
    let mut browser = Browser::new(&fleet);
    for path in ["/", "/stacks/shop/web"] {
        let page = browser.open(path).await;
        let policy = page.headers()["content-security-policy"].to_str().unwrap().to_owned();
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe") && !policy.contains("http"));
        assert_eq!((page.status().as_u16(), &page.headers()["cache-control"]), (200, &"no-store".parse().unwrap()));
        assert!(page.text().await.unwrap().contains("/assets/"), "the UI is not embedded");
    }
    for path in ["/v1/nothing", "/assets/old.js"] {
        let response = browser.open(path).await;
        assert!(response.status() == 404 && response.headers()["content-type"] == "application/problem+json", "{path}");
    }
    assert_eq!(fleet.api.send("GET", "/nothing", None).await.0, 404);
    assert_eq!(browser.open("/v1/hosts").await.headers()["x-content-type-options"], "nosniff");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_works_once_also_after_a_restart_and_in_a_race() {
    let mut fleet = Fleet::start().await;
    let path = link(&fleet.api).await;
    fleet.restart().await;
    let mut browsers: Vec<Browser> = (0..4).map(|_| Browser::new(&fleet)).collect();
    assert_eq!(browsers[0].request(Method::HEAD, &path).send().await.unwrap().status(), 204);
    let responses = futures::future::join_all(browsers.iter_mut().map(|browser| browser.open(&path))).await;
    let mut statuses: Vec<u16> = responses.iter().map(|response| response.status().as_u16()).collect();
    statuses.sort_unstable();
    assert_eq!(statuses, [303, 401, 401, 401]);
    let browser = browsers.iter_mut().find(|browser| !browser.cookie.is_empty()).unwrap();
    assert_eq!(browser.change("/v1/keys", json!({"name": "forever", "role": "member"})).await, 200);
    assert_eq!(browser.change("/v1/ui/links", json!({})).await, 409);
    assert_eq!(browser.change("/v1/logout", json!({})).await, 204);
    assert_eq!(browser.whoami().await["status"], 401);
    let audit = serde_json::to_string(&entries(&Api::new(fleet.server()), "").await).unwrap();
    assert!(audit.contains("session.link") && !audit.contains(path.rsplit('=').next().unwrap()), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_has_the_rights_of_its_key_and_ends_with_it() {
    let fleet = Fleet::start().await;
    fleet.api.up("shop", json!({"web": app(1)})).await;
    let viewer = key(&fleet.api, json!({"name": "viewer", "role": "read-only", "stacks": ["shop"]})).await;
    let (mut browser, unused) = (Browser::logged_in(&fleet, &viewer).await, link(&viewer).await);
    let (whoami, own) = (browser.whoami().await, viewer.get::<Value>("/v1/whoami").await);
    assert_eq!((&whoami["environments"], &whoami["admin"]), (&own["environments"], &json!(false)));
    assert_eq!(browser.change("/v1/scale", json!({"services": {"shop/web": 2}})).await, 403);
    let elsewhere = json!({"return_to": "//example.test/"});
    assert_eq!(viewer.send("POST", "/v1/ui/links", Some(elsewhere)).await.0, 422);
    let mut stream = browser.open("/v1/watch").await;
    assert!(stream.chunk().await.unwrap().is_some());
    fleet.api.send("DELETE", "/v1/keys/viewer", None).await;
    let ended = async { while stream.chunk().await.is_ok_and(|chunk| chunk.is_some()) {} };
    tokio::time::timeout(crate::common::LIMIT, ended).await.expect("the stream ends");
    assert_eq!(browser.whoami().await["status"], 401);
    assert_eq!(browser.open(&unused).await.status(), 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_users_browser_session_ends_with_their_login() {
    let fleet = Fleet::start().await;
    let password = "a long enough password";
    fleet.api.send("PUT", "/v1/users/ann", Some(json!({"password": password, "admin": true}))).await;
    let login = ok(&fleet.api, "POST", "/v1/login", json!({"user": "ann", "password": password})).await;
    let ann = Api { key: login["token"].as_str().unwrap().to_owned(), ..fleet.api.clone() };
    let mut browser = Browser::logged_in(&fleet, &ann).await;
    assert_eq!(browser.whoami().await["name"], "ann");
    assert_eq!(ann.send("POST", "/v1/logout", None).await.0, 204);
    assert_eq!(browser.whoami().await["status"], 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_need_the_csrf_token_and_shells_the_own_origin() {
    let fleet = Fleet::start().await;
    ok(&fleet.api, "POST", "/v1/environments", json!({"name": "staging"})).await;
    let mut browser = Browser::new(&fleet);
    let opened = browser.open(&link(&Api::in_environment(fleet.server(), "staging")).await).await;
    assert_eq!(opened.headers()["location"], "/?env=staging");
    let status: Value = browser.open("/v1/status?remuda-environment=staging").await.json().await.unwrap();
    assert_eq!(status["environment"], "staging");
    let unsigned = browser.request(Method::POST, "/v1/keys").json(&json!({"name": "x"})).send().await.unwrap();
    assert_eq!(unsigned.status(), 401);
    let (own, other) = (browser.base.as_str(), "https://127.0.0.1:1");
    // 404 means that the request passed all checks: the container does not exist.
    for (origin, has_key, expected) in [(own, false, 404), (other, false, 401), (own, true, 404), (other, true, 403)] {
        let mut request = browser.request(Method::GET, "/v1/containers/a-b-1/exec?argv=sh&remuda-environment=staging");
        let handshake = [("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-version", "13")];
        for (name, value) in handshake.into_iter().chain([("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA==")]) {
            request = request.header(name, value);
        }
        let request = if has_key { request.bearer_auth(&fleet.api.key) } else { request };
        assert_eq!(request.header("origin", origin).send().await.unwrap().status(), expected, "{origin} {has_key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_of_a_limited_key_reads_the_source_that_the_key_stored() {
    let fleet = Fleet::start().await;
    let ci = key(&fleet.api, json!({"name": "ci", "role": "restricted", "stacks": ["shop"]})).await;
    let request = json!({"spec": {"name": "shop", "services": {"web": app(1)}}, "source": {"text": "# as written"}});
    ok(&ci, "PUT", "/v1/stacks/shop", request).await;
    let mut browser = Browser::logged_in(&fleet, &ci).await;
    let stored: Value = browser.open("/v1/stacks/shop/source").await.json().await.unwrap();
    assert_eq!(stored["source"]["text"], "# as written");
}

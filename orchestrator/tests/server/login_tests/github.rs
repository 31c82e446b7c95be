//! Logins at a stand-in for GitHub Enterprise Server, written from GitHub's documentation of OAuth apps and pagination.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::browser::Browser;
use super::world::{Certificates, World, status, until_logged_out};

const CLIENT_SECRET: &str = "github-client-secret-19ab";
const ACCESS_TOKEN: &str = "gho_accessToken0a7c";
const CODE: &str = "github-code-63fe";
const DEVICE_CODE: &str = "github-device-code-d05b";
/// Three pages of the largest size.
const TEAMS: usize = 250;

#[derive(Default)]
struct Site {
    url: String,
    /// The PKCE challenge of the code that has not been used yet.
    challenge: Option<String>,
    /// The errors of the next polls, last first.
    device_errors: Vec<&'static str>,
    /// The origin in `Link` headers.
    link_origin: String,
    /// The response to every request.
    api_error: Option<(StatusCode, &'static str)>,
}

pub struct GitHub {
    site: Arc<Mutex<Site>>,
    ca_pem: String,
    _server: tokio::task::JoinSet<()>,
}

impl GitHub {
    /// Starts the stand-in, and adds it as provider `hub`.
    pub async fn start(world: &World) -> GitHub {
        let (listener, certificates) =
            (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), Certificates::generate());
        let url = format!("https://{}", listener.local_addr().unwrap());
        let chain = vec![CertificateDer::from_pem_file(certificates.dir.path().join("cert.pem")).unwrap()];
        let key = PrivateKeyDer::from_pem_file(certificates.dir.path().join("key.pem")).unwrap();
        let tls = rustls::ServerConfig::builder_with_provider(remuda_tls::provider().into());
        let tls = tls
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap();
        let site = Arc::new(Mutex::new(Site { url: url.clone(), link_origin: url.clone(), ..Site::default() }));
        let mut server = tokio::task::JoinSet::new();
        server.spawn(remuda_orchestrator::listen::serve(
            listener,
            Arc::new(tls),
            Router::new().fallback(serve).with_state(site.clone()),
        ));
        for secret in [CLIENT_SECRET, ACCESS_TOKEN, DEVICE_CODE] {
            world.secret(secret);
        }
        let settings = json!({"backend": {"github": {"url": url, "client_id": "app"}}, "ca_pem": certificates.ca_pem,
            "check_interval_s": 1});
        world.admin("PUT", "/v1/providers/hub", json!({"settings": settings, "secret": CLIENT_SECRET})).await;
        GitHub { site, ca_pem: certificates.ca_pem, _server: server }
    }

    /// The body of `/v1/whoami`, or of the error.
    pub async fn log_in_with_browser(&self, world: &World) -> Value {
        Browser::new(world, &self.ca_pem).log_in(world, "hub").await.1
    }
}

async fn serve(State(site): State<Arc<Mutex<Site>>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 4096).await.unwrap();
    let query = format!("{}&{}", parts.uri.query().unwrap_or_default(), String::from_utf8_lossy(&body));
    let url = reqwest::Url::parse(&format!("https://localhost/?{query}")).unwrap();
    let fields: BTreeMap<_, _> = url.query_pairs().collect();
    let field = |name: &str| fields.get(name).map_or("", |value| value.as_ref());
    let header = |name: &str| parts.headers.get(name).map_or("", |value| value.to_str().unwrap());
    let mut site = site.lock().unwrap();
    let error = |code: &str| Json(json!({"error": code})).into_response();
    let token =
        || Json(json!({"access_token": ACCESS_TOKEN, "token_type": "bearer", "scope": "read:org"})).into_response();
    if let Some((status, message)) = site.api_error {
        return (status, Json(json!({"message": message}))).into_response();
    }
    match (parts.method.as_str(), parts.uri.path()) {
        ("GET", "/login/oauth/authorize") => {
            assert_eq!(
                [field("client_id"), field("scope"), field("code_challenge_method")],
                ["app", "read:org", "S256"]
            );
            site.challenge = Some(field("code_challenge").to_owned());
            Redirect::to(&format!("{}?code={CODE}&state={}", field("redirect_uri"), field("state"))).into_response()
        }
        // Without this header, GitHub responds with a form.
        ("POST", _) if header("accept") != "application/json" => "error=unexpected".into_response(),
        ("POST", "/login/device/code") if field("scope") == "read:org" => {
            let page = format!("{}/login/device", site.url);
            let login = json!({"device_code": DEVICE_CODE, "user_code": "WDJB-MJHT", "verification_uri": page,
                "expires_in": 900, "interval": 5});
            Json(login).into_response()
        }
        ("POST", "/login/oauth/access_token") if field("device_code") == DEVICE_CODE => {
            assert_eq!(field("grant_type"), "urn:ietf:params:oauth:grant-type:device_code");
            site.device_errors.pop().map_or_else(token, error)
        }
        ("POST", "/login/oauth/access_token") if field("client_secret") != CLIENT_SECRET => {
            error("incorrect_client_credentials")
        }
        ("POST", "/login/oauth/access_token") => {
            let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(field("code_verifier")));
            if field("code") == CODE && site.challenge.take() == Some(challenge) {
                token()
            } else {
                error("bad_verification_code")
            }
        }
        _ if header("user-agent").is_empty() => StatusCode::FORBIDDEN.into_response(),
        _ if header("authorization") != format!("Bearer {ACCESS_TOKEN}") => StatusCode::UNAUTHORIZED.into_response(),
        ("GET", "/api/v3/user") => Json(json!({"login": "Octo", "id": 583_231})).into_response(),
        ("GET", "/api/v3/user/orgs") => Json(json!([{"login": "Acme", "id": 1}])).into_response(),
        ("GET", "/api/v3/user/teams") => {
            teams(&site.link_origin, field("page").parse().unwrap_or(1), field("per_page").parse().unwrap_or(30))
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

fn teams(origin: &str, page: usize, rows: usize) -> Response {
    let (rows, last) = (rows.min(100), TEAMS.div_ceil(rows.min(100)));
    let link = |page, relation| format!("<{origin}/api/v3/user/teams?per_page={rows}&page={page}>; rel=\"{relation}\"");
    let links = [
        (page > 1).then(|| link(page - 1, "prev")),
        (page < last).then(|| link(page + 1, "next")),
        Some(link(last, "last")),
    ];
    let team = |n| json!({"name": format!("Team {n}"), "slug": format!("team-{n}"), "organization": {"login": "Acme"}});
    let teams: Vec<Value> = (1..=TEAMS).skip((page - 1) * rows).take(rows).map(team).collect();
    ([("link", links.into_iter().flatten().collect::<Vec<_>>().join(", "))], Json(teams)).into_response()
}

#[tokio::test(flavor = "multi_thread")]
async fn organisations_and_teams_of_every_page_give_roles_in_both_flows() {
    let world = World::start().await;
    let hub = GitHub::start(&world).await;
    assert_eq!(hub.log_in_with_browser(&world).await["status"], 403, "anybody can have an account");
    world.admin("PUT", "/v1/members/group/Acme@hub", json!({"role": "read-only"})).await;
    assert_eq!(hub.log_in_with_browser(&world).await["environments"][0]["role"], "read-only");
    world.admin("PUT", "/v1/members/group/acme%2Fteam-250@hub", json!({"role": "owner"})).await;

    hub.site.lock().unwrap().device_errors = vec!["slow_down", "authorization_pending"];
    let (_, login) = world.post("/v1/login/device", json!({"provider": "hub"})).await;
    assert_eq!((&login["user_code"], &login["interval_s"]), (&json!("WDJB-MJHT"), &json!(5)), "{login}");
    let poll = async || world.post("/v1/login/device/token", json!({"handle": login["handle"]})).await;
    assert_eq!(poll().await, (200, json!({"session": null, "slow_down": false})));
    assert_eq!(poll().await, (200, json!({"session": null, "slow_down": true})));
    let me: Value = world.with_token(poll().await.1["session"]["token"].as_str().unwrap()).get("/v1/whoami").await;
    assert_eq!((&me["name"], &me["environments"][0]["role"]), (&json!("octo@hub"), &json!("owner")));
    assert_eq!(me["groups"].as_array().unwrap().len(), TEAMS + 1);

    hub.site.lock().unwrap().device_errors = vec!["expired_token"];
    assert_eq!(poll().await.0, 401);
    hub.site.lock().unwrap().link_origin = world.fleet.api.base.clone();
    let (found, problem) = poll().await;
    assert!(found == 502 && problem["detail"].as_str().unwrap().contains("another server"), "{problem}");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspension_or_a_revoked_token_ends_access_and_a_rate_limit_does_not() {
    let world = World::start().await;
    let hub = GitHub::start(&world).await;
    world.admin("PUT", "/v1/members/group/acme@hub", json!({"role": "read-only"})).await;
    let respond = |error| hub.site.lock().unwrap().api_error = error;
    for error in
        [(StatusCode::FORBIDDEN, "Sorry. Your account was suspended."), (StatusCode::UNAUTHORIZED, "Bad credentials")]
    {
        respond(None);
        let (_, login) = world.post("/v1/login/device", json!({"provider": "hub"})).await;
        let (_, body) = world.post("/v1/login/device/token", json!({"handle": login["handle"]})).await;
        let octo = world.with_token(body["session"]["token"].as_str().unwrap());
        respond(Some((StatusCode::FORBIDDEN, "API rate limit exceeded")));
        world.until_check_fails("rate limit").await;
        assert_eq!(status(&octo, "GET", "/v1/stacks").await, 200);
        respond(Some(error));
        until_logged_out(&octo).await;
    }
    world.assert_no_leak().await;
}

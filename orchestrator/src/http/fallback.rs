//! Responses to requests that match no route: the web UI, or an error.

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};

use super::openapi;
use super::request::auth::Credentials;
use super::request::problem::Refusal;
use crate::environments::Environments;

static UI: LazyLock<remuda_ui::Files> = LazyLock::new(remuda_ui::Files::from_environment);

pub async fn unknown_path(State(environments): State<Arc<Environments>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let detail = format!("there is no route {}; /openapi.json lists all routes", parts.uri.path());
    let has_cookie = remuda_login::sessions::cookie_token(&parts.headers).is_some();
    let is_signed_in = has_cookie && Credentials::of(&parts).identify(&environments).is_ok();
    match tokio::task::spawn_blocking(move || remuda_ui::respond(&UI, &parts, is_signed_in)).await {
        Ok(Some(response)) => response.map(Body::from),
        _ => Refusal::new(StatusCode::NOT_FOUND, detail).into_response(),
    }
}

pub async fn wrong_method(request: Request) -> Response {
    let path = request.uri().path();
    let allowed = openapi::allowed(path).unwrap_or_default();
    let detail = format!("{} is not allowed on {path}: use {allowed}", request.method());
    let mut response = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, detail).into_response();
    if let Ok(allowed) = HeaderValue::from_str(&allowed) {
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    response
}

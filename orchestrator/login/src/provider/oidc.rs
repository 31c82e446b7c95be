//! OpenID Connect: discovery, verification of the ID token, and UserInfo.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKeySet, CoreJwsSigningAlgorithm as Algorithm};
use openidconnect::{ClientId, IssuerUrl, Nonce};
use remuda_api::login::OidcSettings;
use remuda_decide::state::User;
use serde_json::{Value, json};

use super::claims::Claims;
use super::client::{self, text};
use super::oauth::Server;
use crate::Error;
use crate::error::{chain, shown};
use crate::sessions::{Account, GROUPS_OMITTED};

const OFFLINE_SCOPE: &str = "offline_access";
/// Only algorithms with a public key.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RsaSsaPkcs1V15Sha256,
    Algorithm::RsaSsaPkcs1V15Sha384,
    Algorithm::RsaSsaPkcs1V15Sha512,
    Algorithm::RsaSsaPssSha256,
    Algorithm::RsaSsaPssSha384,
    Algorithm::RsaSsaPssSha512,
    Algorithm::EcdsaP256Sha256,
    Algorithm::EcdsaP384Sha384,
    Algorithm::EdDsa,
];

pub(super) async fn metadata(http: &reqwest::Client, settings: &OidcSettings) -> Result<Value, Error> {
    let url = format!("{}/.well-known/openid-configuration", settings.issuer.trim_end_matches('/'));
    let metadata = client::send(http.get(url)).await?.successful(&[])?.json;
    match text(&metadata, "issuer")? {
        issuer if issuer == settings.issuer => Ok(metadata),
        issuer => Err(Error::provider(format!("its issuer is `{}`, not `{}`", shown(&issuer), settings.issuer))),
    }
}

pub(super) fn lists(metadata: &Value, name: &str, wanted: &str) -> bool {
    metadata[name].as_array().is_some_and(|all| all.iter().any(|value| value == wanted))
}

/// Entra ID has several host names, and its discovery document has this member on all of them.
pub(super) fn is_entra(metadata: &Value) -> bool {
    metadata["msgraph_host"].is_string()
}

pub(super) fn scope(settings: &OidcSettings, metadata: &Value) -> String {
    let mut scopes = if settings.scopes.is_empty() { vec!["openid", "profile", "email"] } else { vec!["openid"] };
    scopes.extend(settings.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid"));
    let is_offered = lists(metadata, "scopes_supported", OFFLINE_SCOPE);
    if settings.offline_access == Some(true) && is_offered && !scopes.contains(&OFFLINE_SCOPE) {
        scopes.push(OFFLINE_SCOPE);
    }
    scopes.join(" ")
}

/// What the login page needs, besides the scope, to issue a refresh token.
pub(super) fn offline_parameters(settings: &OidcSettings, metadata: &Value) -> &'static [(&'static str, &'static str)] {
    // Entra ID needs no prompt, which would stop users who may not give consent themselves.
    if settings.offline_access != Some(true) || is_entra(metadata) {
        &[]
    } else if lists(metadata, "scopes_supported", OFFLINE_SCOPE) {
        // Core, section 11.
        &[("prompt", "consent")]
    } else {
        // Google's replacement for the scope.
        &[("prompt", "consent"), ("access_type", "offline")]
    }
}

pub(super) async fn account(
    server: &Server<'_>,
    settings: &OidcSettings,
    tokens: &Value,
    nonce: Option<&str>,
) -> Result<Account, Error> {
    let id_token = verify(server, settings, &text(tokens, "id_token")?, nonce).await?;
    complete(server, Claims { settings, id_token, user_info: Value::Null }, tokens).await?.account()
}

/// The groups of `user` after a refresh, or None if the response does not show them.
pub(super) async fn current_groups(
    server: &Server<'_>,
    settings: &OidcSettings,
    tokens: &Value,
    user: &User,
) -> Result<Option<Vec<String>>, Error> {
    let subject = user.subject.as_str();
    // A refresh need not return an ID token (Core, section 12.2).
    let id_token = match tokens["id_token"].as_str() {
        Some(token) => verify(server, settings, token, None).await?,
        None => json!({"sub": subject}),
    };
    if id_token["sub"] != subject {
        return Err(Error::provider("it returned the ID token of another user"));
    }
    let claims = complete(server, Claims { settings, id_token, user_info: Value::Null }, tokens).await?;
    if claims.are_groups_omitted() && !user.groups.is_empty() {
        return Err(Error::provider(GROUPS_OMITTED));
    }
    let has_all_claims = tokens["id_token"].is_string() && claims.name().is_some();
    Ok(claims.groups()?.or_else(|| has_all_claims.then(Vec::new)))
}

/// With the code flow, a provider may return claims only from its UserInfo endpoint (Core, section 5.4).
async fn complete<'a>(server: &Server<'_>, mut claims: Claims<'a>, tokens: &Value) -> Result<Claims<'a>, Error> {
    if let Some(url) = server.metadata["userinfo_endpoint"].as_str().filter(|_| !claims.is_complete()) {
        let token = text(tokens, "access_token")?;
        claims.user_info = client::send(server.http.get(url).bearer_auth(&token)).await?.successful(&[&token])?.json;
        if claims.user_info["sub"] != claims.id_token["sub"] {
            return Err(Error::rejected("the provider's UserInfo describes another user than the ID token"));
        }
    }
    Ok(claims)
}

/// The claims of an ID token, if it has a valid signature, issuer, audience, expiry time and nonce.
async fn verify(
    server: &Server<'_>,
    settings: &OidcSettings,
    token: &str,
    nonce: Option<&str>,
) -> Result<Value, Error> {
    let keys = client::send(server.http.get(text(&server.metadata, "jwks_uri")?)).await?.successful(&[])?.json;
    let rejected = |why: &str| Error::rejected(format!("the provider's ID token is invalid: {why}"));
    let keys: CoreJsonWebKeySet =
        serde_json::from_value(keys).map_err(|_| Error::provider("its signing keys are not a JSON Web Key Set"))?;
    let issuer = IssuerUrl::new(settings.issuer.clone()).map_err(|error| Error::provider(error.to_string()))?;
    let payload = token.split('.').nth(1).and_then(|payload| URL_SAFE_NO_PAD.decode(payload).ok());
    let claims: Option<Value> = payload.and_then(|payload| serde_json::from_slice(&payload).ok());
    let (Some(claims), Ok(parsed)) = (claims, token.parse::<CoreIdToken>()) else {
        return Err(rejected("it is malformed"));
    };
    // Core, section 3.1.3.7: a token with further audiences must have been issued to this client.
    let is_for_this_client = claims["azp"] == server.client_id;
    if !is_for_this_client && !claims["azp"].is_null() {
        return Err(rejected("it was issued to another client"));
    }
    let verifier = CoreIdTokenVerifier::new_public_client(ClientId::new(server.client_id.to_owned()), issuer, keys)
        .set_allowed_algs(ALGORITHMS)
        .set_other_audience_verifier_fn(move |_| is_for_this_client);
    let check_nonce = |found: Option<&Nonce>| match nonce {
        Some(nonce) if found.is_none_or(|found| found.secret() != nonce) => {
            Err("it belongs to another login".to_owned())
        }
        _ => Ok(()),
    };
    parsed.claims(&verifier, check_nonce).map_err(|error| rejected(&chain(&error)))?;
    Ok(claims)
}

//! OpenID Connect: discovery, verification of the ID token, and claims.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKeySet, CoreJwsSigningAlgorithm as Algorithm};
use openidconnect::{ClientId, IssuerUrl, Nonce};
use remuda_api::login::OidcSettings;
use serde_json::Value;

use super::client::{self, text};
use super::oauth::Server;
use crate::Error;
use crate::error::{chain, shown};
use crate::sessions::Account;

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
    let metadata = client::send(http.get(url)).await?.successful()?.json;
    match text(&metadata, "issuer")? {
        issuer if issuer == settings.issuer => Ok(metadata),
        issuer => Err(Error::provider(format!("its issuer is `{}`, not `{}`", shown(&issuer), settings.issuer))),
    }
}

pub(super) fn scope(settings: &OidcSettings) -> String {
    let others: Vec<&str> = settings.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid").collect();
    let others = if settings.scopes.is_empty() { "profile email".to_owned() } else { others.join(" ") };
    format!("openid {others}").trim_end().to_owned()
}

pub(super) async fn account(
    server: &Server<'_>,
    settings: &OidcSettings,
    tokens: &Value,
    nonce: Option<&str>,
) -> Result<Account, Error> {
    let keys = client::send(server.http.get(text(&server.metadata, "jwks_uri")?)).await?.successful()?.json;
    let id_claims = verify(settings, keys, &text(tokens, "id_token")?, nonce)?;
    let user_claim = settings.user_claim.as_deref().unwrap_or("preferred_username");
    let groups_claim = settings.groups_claim.as_deref().unwrap_or("groups");
    // With the code flow, a provider may return claims only from its UserInfo endpoint (Core, section 5.4).
    let is_complete = [user_claim, groups_claim].iter().all(|name| claim(&id_claims, name).is_some());
    let mut user_info = Value::Null;
    if let Some(url) = server.metadata["userinfo_endpoint"].as_str().filter(|_| !is_complete) {
        let request = server.http.get(url).bearer_auth(text(tokens, "access_token")?);
        user_info = client::send(request).await?.successful()?.json;
        if user_info["sub"] != id_claims["sub"] {
            return Err(Error::rejected("the provider's UserInfo describes another user than the ID token"));
        }
    }
    read_claims([&id_claims, &user_info], user_claim, groups_claim)
}

/// The claims of an ID token, if it has a valid signature, issuer, audience, expiry time and nonce.
fn verify(settings: &OidcSettings, keys: Value, token: &str, nonce: Option<&str>) -> Result<Value, Error> {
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
    let is_for_this_client = claims["azp"] == settings.client_id.as_str();
    if !is_for_this_client && !claims["azp"].is_null() {
        return Err(rejected("it was issued to another client"));
    }
    let verifier = CoreIdTokenVerifier::new_public_client(ClientId::new(settings.client_id.clone()), issuer, keys)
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

/// Each claim comes from the first of `sources` that has it.
fn read_claims(sources: [&Value; 2], user_claim: &str, groups_claim: &str) -> Result<Account, Error> {
    let find = |name: &str| sources.into_iter().find_map(|claims| claim(claims, name));
    let missing = || {
        let claim = shown(user_claim);
        Error::provider(format!("it returned no `{claim}` claim: change the scopes or the user claim"))
    };
    let name = find(user_claim).and_then(Value::as_str).ok_or_else(missing)?;
    // Otherwise a user could enter a colleague's address and receive their roles.
    if user_claim == "email" && !find("email_verified").is_some_and(|flag| *flag == true || *flag == "true") {
        return Err(Error::forbidden("the provider has not verified this email address"));
    }
    let groups = match find(groups_claim) {
        Some(Value::Array(groups)) => groups.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        Some(Value::String(group)) => vec![group.clone()],
        Some(_) => return Err(Error::provider(format!("its `{}` claim is not a list", shown(groups_claim)))),
        None => Vec::new(),
    };
    Ok(Account { name: name.to_owned(), subject: text(sources[0], "sub")?, groups })
}

/// A claim's own name may contain dots, as a URL does. Otherwise dots separate nested names.
fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |value, part| value.get(part));
    claims.get(name).or_else(nested).filter(|value| !value.is_null())
}

#[cfg(test)]
mod login_tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_can_be_nested_and_an_email_address_must_be_verified() {
        let id = json!({"sub": "7", "email": "a@x.example", "realm": {"roles": ["dev"]}, "https://x.example/g": "ops"});
        let groups = |name| read_claims([&id, &Value::Null], "sub", name).unwrap().groups;
        assert_eq!([groups("realm.roles"), groups("https://x.example/g")], [["dev"], ["ops"]]);
        assert!(groups("groups").is_empty());
        let by_email = |info: Value| read_claims([&id, &info], "email", "groups").map(|account| account.name);
        assert_eq!(by_email(json!({"email_verified": true})), Ok("a@x.example".into()));
        assert!(by_email(json!({"email_verified": false})).is_err() && by_email(Value::Null).is_err());
    }
}

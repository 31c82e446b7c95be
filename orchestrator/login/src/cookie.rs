//! Sessions in browsers: the cookies, and the checks against cross-site requests.

use http::{HeaderMap, Method, header};
use remuda_pki::token::digest_of;
use subtle::ConstantTimeEq;

/// The `__Host-` prefix keeps other hosts of the same domain from setting it (RFC 6265bis, section 4.1.3.2).
pub const SESSION: &str = "__Host-remuda_session";
/// Holds a browser login while the user is on the provider's site.
pub const FLOW: &str = "__Host-remuda_login";
pub const CSRF_HEADER: &str = "remuda-csrf-token";
/// A login in progress keeps the path in a cookie.
const RETURN_PATH_MAX_BYTES: usize = 1024;

pub fn read<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter();
    // Another application's cookie need not be ASCII.
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| std::str::from_utf8(pair).ok());
    pairs.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('=')).filter(|value| !value.is_empty())
}

/// The value of a `Set-Cookie` header. A lifetime of 0 deletes the cookie.
pub fn set(name: &str, value: &str, lifetime_s: u64) -> String {
    format!("{name}={value}; Max-Age={lifetime_s}; Path=/; Secure; HttpOnly; SameSite=Lax")
}

/// It cannot be computed without the session token, and does not reveal it.
pub fn csrf_token(session_token: &str) -> String {
    digest_of(&format!("csrf:{session_token}"))
}

/// The origin at which the client reached this server.
pub fn own_origin(headers: &HeaderMap) -> Option<String> {
    let host: http::uri::Authority = headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
    let host = host.as_str().to_ascii_lowercase();
    (!host.contains('@')).then(|| format!("https://{}", host.strip_suffix(":443").unwrap_or(&host)))
}

/// Browsers read `//host` and `/\host` as other sites.
pub(crate) fn is_local_path(path: &str) -> bool {
    let is_plain = path.len() <= RETURN_PATH_MAX_BYTES && path.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
    is_plain && path.starts_with('/') && !path.starts_with("//")
}

/// Rejects a request that another site may have caused. `SameSite` is not enough, because it ignores ports.
pub(crate) fn check(headers: &HeaderMap, method: &Method, session_token: &str) -> Result<(), String> {
    let origin = headers.get(header::ORIGIN);
    if origin.is_some_and(|origin| own_origin(headers).is_none_or(|own| own.as_bytes() != origin.as_bytes())) {
        return Err("the session cookie is not accepted from another origin".into());
    }
    // A script cannot add headers to a WebSocket handshake, but the browser always adds `Origin`.
    if headers.contains_key(header::UPGRADE) && origin.is_none() {
        return Err("a WebSocket request with the session cookie needs an `Origin` header".into());
    }
    let given = headers.get(CSRF_HEADER).map_or(&[][..], |value| value.as_bytes());
    if !method.is_safe() && !bool::from(given.ct_eq(csrf_token(session_token).as_bytes())) {
        return Err("a change with the session cookie needs the `Remuda-CSRF-Token` header: see /v1/whoami".into());
    }
    Ok(())
}

#[cfg(test)]
mod login_tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let all = [("host", "Fleet.example:443")].into_iter().chain(pairs.iter().copied());
        all.map(|(name, value)| (name.parse().unwrap(), value.as_bytes().try_into().unwrap())).collect()
    }

    #[test]
    fn only_requests_of_the_own_origin_pass() {
        let (own, token) = (("origin", "https://fleet.example"), csrf_token("t"));
        let (csrf, upgrade) = ((CSRF_HEADER, token.as_str()), ("upgrade", "websocket"));
        let passes = |method, pairs: &[_]| check(&headers(pairs), &method, "t").is_ok();
        assert!(passes(Method::GET, &[]) && passes(Method::GET, &[upgrade, own]) && passes(Method::PUT, &[own, csrf]));
        assert!(!passes(Method::GET, &[upgrade]) && !passes(Method::POST, &[own]));
        assert!(check(&headers(&[csrf]), &Method::DELETE, "another session").is_err());
        for other in ["https://fleet.example:8080", "http://fleet.example", "https://fleet.example.test", "null"] {
            assert!(!passes(Method::GET, &[upgrade, ("origin", other)]), "{other}");
            assert!(!passes(Method::POST, &[csrf, ("origin", other)]), "{other}");
        }
    }

    #[test]
    fn a_cookie_is_found_by_its_exact_name() {
        let all = headers(&[("cookie", "x__Host-remuda_session=a; b=é"), ("cookie", "c=é; __Host-remuda_session=t")]);
        assert_eq!((read(&all, SESSION), read(&all, FLOW)), (Some("t"), None));
    }
}

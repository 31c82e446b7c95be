//! The differences that the guide lists and that the generated requests show.

use std::collections::BTreeSet;

use super::generate::Case;
use super::wire::Request;

/// Returns the lines that only Traefik's answer has and those that only ours has, without the explained ones.
pub fn unexplained(
    case: &Case,
    request: &Request,
    expected: &BTreeSet<String>,
    found: &BTreeSet<String>,
) -> [Vec<String>; 2] {
    let [mut theirs, mut ours] =
        [(expected, found), (found, expected)].map(|(own, other)| own.difference(other).cloned().collect::<Vec<_>>());
    if found.iter().any(|line| line.starts_with("seen-line: GET /page/")) {
        [&mut theirs, &mut ours]
            .iter_mut()
            .for_each(|lines| lines.retain(|line| !line.starts_with("seen-x-forwarded-for")));
    }
    let sends = |name: &str| request.headers.iter().any(|line| line.starts_with(name));
    let is_trusted = !case.settings.trusted_proxies.is_empty();
    let is_https = request.is_tls || (is_trusted && sends("X-Forwarded-Proto"));
    let same_host = format!("location: https://{}/", request.host.split(':').next().unwrap_or_default());
    if is_https && request.host.contains(':') && theirs.iter().any(|line| line.starts_with(&same_host)) {
        return Default::default();
    }
    theirs.retain(|line| line != "access-control-max-age: 0");
    ours.retain(|line| request.method != "OPTIONS" || !line.starts_with("access-control-expose-headers"));
    let mut accept = |is_known: bool, their_start: &str, our_start: &str| {
        let position = |lines: &[String], start| lines.iter().position(|line| line.starts_with(start));
        if let (true, Some(a), Some(b)) = (is_known, position(&theirs, their_start), position(&ours, our_start)) {
            theirs.remove(a);
            ours.remove(b);
        }
    };
    accept(is_trusted && (sends("X-Forwarded-For") || sends("X-Real-Ip")), "seen-x-real-ip", "seen-x-real-ip");
    let is_auth = found.contains("seen-by: auth") && !request.is_tls;
    accept(is_auth, "seen-x-forwarded-port: 443", "seen-x-forwarded-port: 80");
    accept(request.method == "HEAD", "status: 307", "status: 302");
    accept(request.method == "HEAD", "status: 308", "status: 301");
    [theirs, ours]
}

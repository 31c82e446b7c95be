//! The Traefik options that release 0.1.0 accepted. It disabled a router with any other, and kept no record of that.

use super::labels::Options;
use crate::index::Kind;

/// An item that ends with `.` or `[` is a prefix.
const ROUTER: &str = "rule rulesyntax priority entrypoints middlewares service tls tls.certresolver tls.options \
    tls.domains[";
const SERVICE: &str = "loadbalancer.server.port loadbalancer.server.weight loadbalancer.server.scheme \
    loadbalancer.passhostheader loadbalancer.healthcheck. loadbalancer.responseforwarding.flushinterval \
    loadbalancer.sticky loadbalancer.sticky.cookie loadbalancer.sticky.cookie.name loadbalancer.sticky.cookie.domain \
    loadbalancer.sticky.cookie.maxage loadbalancer.sticky.cookie.secure loadbalancer.sticky.cookie.httponly \
    loadbalancer.sticky.cookie.samesite";
const MIDDLEWARES: [(&str, &str); 10] = [
    ("chain", "middlewares"),
    ("redirectscheme", "scheme port permanent"),
    ("redirectregex", "regex replacement permanent"),
    ("stripprefix", "prefixes forceslash"),
    ("basicauth", "users realm removeheader headerfield"),
    ("compress", "minresponsebodybytes excludedcontenttypes"),
    ("ratelimit", "average burst period"),
    ("ipallowlist", "sourcerange"),
    ("ipwhitelist", "sourcerange"),
    (
        "headers",
        "customrequestheaders. customresponseheaders. customframeoptionsvalue custombrowserxssvalue \
         contentsecuritypolicy contentsecuritypolicyreportonly referrerpolicy permissionspolicy featurepolicy publickey \
         framedeny contenttypenosniff browserxssfilter stsincludesubdomains stspreload forcestsheader stsseconds",
    ),
];

/// Whether that release knew every option of an object.
pub(super) fn accepts(kind: Kind, options: &Options) -> bool {
    options.keys().all(|key| match kind {
        Kind::Router => lists(ROUTER, key),
        Kind::Service => lists(SERVICE, key),
        Kind::Middleware => {
            let (name, option) = key.split_once('.').unwrap_or((key, ""));
            MIDDLEWARES.iter().any(|(known, list)| *known == name && (option.is_empty() || lists(list, option)))
        }
        _ => false,
    })
}

fn lists(list: &str, key: &str) -> bool {
    list.split(' ').any(|item| item == key || (item.ends_with(['.', '[']) && key.starts_with(item)))
}

//! Converts the options of Traefik's `headers` middleware.

use remuda_routes::{Cors, Headers, Middleware};

use super::labels::Options;
use super::lookup::Lookup;
use crate::entry;

/// Options that set a response header to their value.
const VALUES: [(&str, &str); 8] = [
    ("customframeoptionsvalue", "x-frame-options"),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("contentsecuritypolicy", "content-security-policy"),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    ("referrerpolicy", "referrer-policy"),
    ("permissionspolicy", "permissions-policy"),
    ("featurepolicy", "feature-policy"),
    ("publickey", "public-key-pins"),
];
/// Options that switch on a response header with a fixed value.
const SWITCHES: [(&str, &str, &str); 3] = [
    ("framedeny", "x-frame-options", "DENY"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
];

/// In the order in which they run.
pub(super) fn convert(lookup: &mut Lookup, options: &mut Options) -> Result<Vec<Middleware>, String> {
    let mut middlewares = Vec::from_iter(cors(options)?);
    let is_temporary = options.is_set("ssltemporaryredirect")?;
    if options.is_set("sslredirect")? || is_temporary {
        let mut redirect = entry::https_redirect(lookup.settings());
        if let Middleware::RedirectScheme { permanent, .. } = &mut redirect {
            *permanent = !is_temporary;
        }
        middlewares.push(redirect);
    }
    lookup.ignore(options, &["sslHost", "sslForceHost"], "Traefik 3 has removed it; use `redirectRegex`");
    // These only tell Traefik when to send `Strict-Transport-Security` and how to check `allowedHosts`.
    options.discard("sslproxyheaders");
    options.discard("hostsproxyheaders");
    if options.is_set("isdevelopment")? {
        return Err("`isDevelopment` is not supported".into());
    }
    middlewares.push(Middleware::Headers(headers(options)?));
    Ok(middlewares)
}

fn cors(options: &mut Options) -> Result<Option<Middleware>, String> {
    let cors = Cors {
        allow_origins: options.owned_list("accesscontrolalloworiginlist"),
        allow_origin_regexes: options.owned_list("accesscontrolalloworiginlistregex"),
        allow_methods: options.owned_list("accesscontrolallowmethods"),
        allow_headers: options.owned_list("accesscontrolallowheaders"),
        allow_credentials: options.is_set("accesscontrolallowcredentials")?,
        expose_headers: options.owned_list("accesscontrolexposeheaders"),
        max_age_seconds: options.number("accesscontrolmaxage")?,
        add_vary: options.is_set("addvaryheader")?,
    };
    Ok((cors != Cors::default()).then(|| Middleware::Cors(cors.into())))
}

fn headers(options: &mut Options) -> Result<Headers, String> {
    let request = options.section("customrequestheaders.").into_map();
    let mut response = options.section("customresponseheaders.").into_map();
    for (option, header, value) in SWITCHES {
        response.extend(options.is_set(option)?.then(|| (header.to_owned(), value.to_owned())));
    }
    for (option, header) in VALUES {
        response.extend(options.text(option).map(|value| (header.to_owned(), value.to_owned())));
    }
    let subdomains = if options.is_set("stsincludesubdomains")? { "; includeSubDomains" } else { "" };
    let preload = if options.is_set("stspreload")? { "; preload" } else { "" };
    // The header is always sent. Browsers ignore it over plain HTTP (RFC 6797, section 8.1).
    options.flag("forcestsheader")?;
    if let Some(seconds @ 1..) = options.number::<u64>("stsseconds")? {
        response.insert("strict-transport-security".into(), format!("max-age={seconds}{subdomains}{preload}"));
    }
    Ok(Headers { request, response })
}

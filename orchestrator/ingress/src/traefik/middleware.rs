//! Converts Traefik middlewares. An option that is not supported is an error.

use remuda_routes::part::Targets;
use remuda_routes::{
    BackendProtocol, BackendTls, Buffering, ErrorPages, ForwardAuth, IpStrategy, Middleware, Source, StatusRange, User,
};

use super::address::{self, Url};
use super::labels::Options;
use super::lookup::{self, Found, Lookup, Rights, Scope};
use super::service::{self, Backends};
use super::{headers, secrets};
use crate::entry::{self, InvalidMiddleware};
use crate::index::Kind;

/// The middleware that stacks expect Traefik's own stack to define.
const HTTPS_REDIRECT: &str = "https-redirect";
/// Limits the middlewares that one router expands to, which also ends a chain that contains itself.
const EXPANSIONS_MAX: usize = 64;

enum Definition<'a> {
    /// Empty if the options make it do nothing.
    Steps(Vec<Middleware>),
    /// The names of other middlewares, and where to look them up.
    Chain(Scope<'a>, Vec<&'a str>),
}

/// The middlewares that `names` stand for. Adds the servers that they call to `helpers`.
pub(super) fn expand<'a>(
    lookup: &mut Lookup<'_, 'a>,
    scope: Scope<'a>,
    kind: Kind,
    names: &[&'a str],
    helpers: &mut Vec<Targets>,
) -> Result<Vec<Middleware>, String> {
    lookup.invalid = None;
    // The flag says that a stack chose the middleware, and not the settings.
    let is_chosen = scope.service().is_some();
    let mut open: Vec<(Scope, &str, bool)> = names.iter().rev().map(|name| (scope, *name, is_chosen)).collect();
    let mut steps = Vec::new();
    for _ in 0..=EXPANSIONS_MAX {
        let Some((scope, name, is_chosen)) = open.pop() else { return Ok(steps) };
        let named = |error: String| format!("middleware {name:?}: {error}");
        let (author, definition) = resolve(lookup, scope, kind, name, helpers).map_err(named)?;
        let is_chosen = is_chosen && !(matches!(author, Scope::File) && secrets::is_default(lookup.settings(), name));
        match definition {
            Definition::Steps(more) => {
                if is_chosen && (scope.service().is_none() || author.service().is_none()) {
                    secrets::check_headers(lookup, name, &more).map_err(named)?;
                }
                steps.extend(more);
            }
            Definition::Chain(scope, members) => {
                open.extend(members.into_iter().rev().map(|name| (scope, name, is_chosen)));
            }
        }
    }
    Err(format!("it has more than {EXPANSIONS_MAX} middlewares, or a chain that contains itself"))
}

/// Returns the definition with its author.
fn resolve<'a>(
    lookup: &mut Lookup<'_, 'a>,
    scope: Scope<'a>,
    kind: Kind,
    reference: &str,
    helpers: &mut Vec<Targets>,
) -> Result<(Scope<'a>, Definition<'a>), String> {
    let mut found = lookup.find(scope, kind, reference).into_iter();
    let Some(Found { scope: author, options: all }) = found.next() else {
        let is_built_in = kind == Kind::Middleware && reference.split('@').next() == Some(HTTPS_REDIRECT);
        let redirect = is_built_in.then(|| Definition::Steps(vec![entry::https_redirect(lookup.settings())]));
        return redirect.map(|redirect| (scope, redirect)).ok_or_else(|| lookup::missing(scope, reference));
    };
    if let Some(second) = found.find(|other| other.options != all) {
        return Err(format!("{} and {} define it differently", author.path(), second.scope.path()));
    }
    let converted = convert(lookup, scope, kind, Found { scope: author, options: all }, helpers);
    if let (Err(error), Some(definer)) = (&converted, author.service()) {
        let name = lookup::without_provider(reference).to_owned();
        lookup.invalid = Some(InvalidMiddleware { service_id: definer.id, name, error: error.clone() });
    }
    Ok((author, converted.map_err(|error| secrets::hide_values(lookup.settings(), author, error))?))
}

fn convert<'a>(
    lookup: &mut Lookup<'_, 'a>,
    scope: Scope<'a>,
    kind: Kind,
    found: Found<'a>,
    helpers: &mut Vec<Targets>,
) -> Result<Definition<'a>, String> {
    let Found { scope: author, options: mut all } = found;
    let type_name = all.first_key().and_then(|key| key.split('.').next()).unwrap_or_default().to_owned();
    let is_on = all.flag(&type_name)? != Some(false);
    let mut options = all.section(&format!("{type_name}."));
    all.finish()?;
    let steps = match (kind, type_name.as_str()) {
        (Kind::Middleware, "chain") => {
            // A chain that the settings name must not get its members from the router's stack.
            let scope = match (scope, author) {
                (Scope::Stack(_), Scope::Stack(_)) => scope,
                (_, Scope::File) => Scope::File,
                _ => Scope::Settings,
            };
            let names = options.list("middlewares");
            return options.finish().map(|()| Definition::Chain(scope, names));
        }
        (Kind::Middleware, "headers") => headers::convert(lookup, &mut options)?,
        (Kind::Middleware, "forwardauth") => vec![forward_auth(lookup, author, &mut options, helpers)?],
        (Kind::Middleware, "errors") => vec![error_pages(lookup, author, &mut options, helpers)?],
        (Kind::Middleware, "compress") => Vec::from_iter(is_on.then_some(compress(lookup, &mut options)?)),
        (Kind::Middleware, "ratelimit") => Vec::from_iter(rate_limit(&mut options)?),
        (Kind::Middleware, other) => vec![simple(other, &mut options)?],
        (_, "ipallowlist" | "ipwhitelist") => vec![allow_list(&mut options)?],
        (_, "inflightconn") => {
            vec![Middleware::InFlightReq { amount: options.number("amount")?.unwrap_or(0), source: Source::Client }]
        }
        (_, other) => return Err(format!("the type {other:?} is not supported")),
    };
    options.finish()?;
    steps.iter().try_for_each(Middleware::validate)?;
    Ok(Definition::Steps(steps))
}

fn required(options: &mut Options, key: &str) -> Result<String, String> {
    options.text(key).map(str::to_owned).ok_or_else(|| format!("`{key}` is missing"))
}

/// Traefik reads 0 and -1 as no limit.
fn limit_bytes(options: &mut Options, key: &str) -> Result<Option<u64>, String> {
    Ok(options.number::<i64>(key)?.and_then(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0))
}

/// The types that refer to nothing else.
fn simple(type_name: &str, options: &mut Options) -> Result<Middleware, String> {
    Ok(match type_name {
        "redirectscheme" => Middleware::RedirectScheme {
            scheme: options.text("scheme").unwrap_or_default().to_ascii_lowercase(),
            port: options.number("port")?,
            permanent: options.is_set("permanent")?,
        },
        "redirectregex" => Middleware::RedirectRegex {
            regex: required(options, "regex")?,
            replacement: required(options, "replacement")?,
            permanent: options.is_set("permanent")?,
        },
        "stripprefix" => {
            // The proxy always leaves a path that starts with a slash, which is what both values lead to on the wire.
            options.flag("forceslash")?;
            Middleware::StripPrefix { prefixes: options.owned_list("prefixes") }
        }
        "stripprefixregex" => Middleware::StripPrefixRegex { regexes: options.owned_list("regex") },
        "addprefix" => Middleware::AddPrefix { prefix: required(options, "prefix")? },
        "replacepath" => Middleware::ReplacePath { path: required(options, "path")? },
        "replacepathregex" => Middleware::ReplacePathRegex {
            regex: required(options, "regex")?,
            replacement: required(options, "replacement")?,
        },
        "basicauth" => Middleware::BasicAuth {
            users: options.list("users").into_iter().map(User::parse).collect::<Result<_, _>>()?,
            realm: options.text("realm").map(str::to_owned),
            remove_header: options.is_set("removeheader")?,
            user_header: options.text("headerfield").map(str::to_owned),
        },
        "ipallowlist" | "ipwhitelist" => allow_list(options)?,
        "inflightreq" => Middleware::InFlightReq {
            amount: options.number("amount")?.unwrap_or(0),
            source: source(options)?.unwrap_or(Source::Host),
        },
        "buffering" => Middleware::Buffering(Buffering {
            max_request_bytes: limit_bytes(options, "maxrequestbodybytes")?,
            memory_request_bytes: limit_bytes(options, "memrequestbodybytes")?,
            max_response_bytes: limit_bytes(options, "maxresponsebodybytes")?,
            memory_response_bytes: limit_bytes(options, "memresponsebodybytes")?,
        }),
        "retry" => Middleware::Retry {
            attempts: options.number("attempts")?.unwrap_or(0),
            initial_interval_ms: options.duration_ms("initialinterval")?.unwrap_or(0),
        },
        _ => return Err(format!("the type {type_name:?} is not supported")),
    })
}

fn compress(lookup: &mut Lookup, options: &mut Options) -> Result<Middleware, String> {
    lookup.ignore(options, &["encodings", "defaultEncoding"], "responses are compressed with gzip");
    Ok(Middleware::Compress {
        min_bytes: options.number("minresponsebodybytes")?.unwrap_or(entry::COMPRESS_MIN_BYTES),
        excluded_content_types: options.owned_list("excludedcontenttypes"),
    })
}

fn allow_list(options: &mut Options) -> Result<Middleware, String> {
    let ranges = options.list("sourcerange").into_iter().map(entry::range).collect::<Result<_, _>>()?;
    Ok(match ip_strategy(options, "ipstrategy")? {
        Some(strategy) => Middleware::ForwardedIpAllowList { ranges, strategy },
        None => Middleware::IpAllowList { ranges },
    })
}

/// None for the address of the peer.
fn ip_strategy(options: &mut Options, key: &str) -> Result<Option<IpStrategy>, String> {
    options.flag(key)?;
    let depth = options.number(&format!("{key}.depth"))?.filter(|depth| *depth > 0);
    let excluded = options.list(&format!("{key}.excludedips")).into_iter().map(entry::range);
    let excluded: Vec<_> = excluded.collect::<Result<_, _>>()?;
    Ok(depth.map(IpStrategy::Depth).or((!excluded.is_empty()).then_some(IpStrategy::Excluding(excluded))))
}

fn source(options: &mut Options) -> Result<Option<Source>, String> {
    let forwarded = ip_strategy(options, "sourcecriterion.ipstrategy")?.map(Source::Forwarded);
    let header = options.owned("sourcecriterion.requestheadername").map(Source::Header);
    let host = options.is_set("sourcecriterion.requesthost")?.then_some(Source::Host);
    let mut sources = [forwarded, header, host].into_iter().flatten();
    match (sources.next(), sources.next()) {
        (first, None) => Ok(first),
        _ => Err("`sourceCriterion` can have only one criterion".into()),
    }
}

fn rate_limit(options: &mut Options) -> Result<Option<Middleware>, String> {
    let average = options.number("average")?.unwrap_or(0);
    let burst = options.number("burst")?.unwrap_or(1).max(1);
    let period_ms = options.duration_ms("period")?.unwrap_or(1_000);
    let limit = match source(options)? {
        Some(source) => Middleware::SourceRateLimit { average, period_ms, burst, source },
        None => Middleware::RateLimit { average, period_ms, burst },
    };
    // An average of 0 means no limit.
    Ok((average > 0).then_some(limit))
}

/// Returns the upstream of a middleware that calls `targets`.
fn add_helper(helpers: &mut Vec<Targets>, targets: Targets) -> String {
    helpers.push(targets);
    (helpers.len() - 1).to_string()
}

fn forward_auth<'a>(
    lookup: &mut Lookup<'_, 'a>,
    author: Scope<'a>,
    options: &mut Options,
    helpers: &mut Vec<Targets>,
) -> Result<Middleware, String> {
    let url = Url::parse(&required(options, "address")?)?;
    let mut targets = Targets { protocol: url.protocol, ..Targets::default() };
    address::add(lookup, author, Rights::CALL, &url, None, &mut targets)?;
    let tls = BackendTls {
        server_name: Some(url.host.clone()),
        ca_pem: service::authorities(options.text("tls.ca").as_slice())?,
        insecure_skip_verify: options.is_set("tls.insecureskipverify")?,
    };
    if url.protocol == BackendProtocol::Https {
        targets.tls = tls;
    }
    if options.is_set("forwardbody")? {
        return Err("`forwardBody` is not supported".into());
    }
    // It limits the body that `forwardBody` sends.
    options.discard("maxbodysize");
    let auth = ForwardAuth {
        upstream: add_helper(helpers, targets),
        host: url.authority,
        path: url.path,
        trust_forward_header: options.is_set("trustforwardheader")?,
        request_headers: options.owned_list("authrequestheaders"),
        response_headers: options.owned_list("authresponseheaders"),
        response_headers_regex: options.owned("authresponseheadersregex"),
        response_cookies: options.owned_list("addauthcookiestoresponse"),
        user_header: options.owned("headerfield"),
        preserve_method: options.is_set("preserverequestmethod")?,
        preserve_location: options.is_set("preservelocationheader")?,
        sign_in_url: options.owned("authsigninurl"),
        max_response_bytes: limit_bytes(options, "maxresponsebodysize")?,
        timeout_ms: None,
    };
    Ok(Middleware::ForwardAuth(auth.into()))
}

fn error_pages<'a>(
    lookup: &mut Lookup<'_, 'a>,
    author: Scope<'a>,
    options: &mut Options,
    helpers: &mut Vec<Targets>,
) -> Result<Middleware, String> {
    let reference = required(options, "service")?;
    let found = lookup.find(author, Kind::Service, &reference);
    let Backends { targets, rewrite_host, .. } = Backends::of(lookup, Kind::Service, Rights::CALL, &reference, found)?;
    let rewrite = |(range, status): (String, String)| -> Result<(StatusRange, u16), String> {
        Ok((StatusRange::parse(&range)?, status.parse().map_err(|_| format!("{status:?} is not a status"))?))
    };
    let pages = ErrorPages {
        statuses: options.list("status").into_iter().map(StatusRange::parse).collect::<Result<_, _>>()?,
        status_rewrites: options
            .section("statusrewrites.")
            .into_map()
            .into_iter()
            .map(rewrite)
            .collect::<Result<_, _>>()?,
        upstream: add_helper(helpers, targets),
        query: options.owned("query").unwrap_or_default(),
        request_headers: ["errorrequestheaders", "errorrequestheaders[0]"]
            .iter()
            .any(|key| options.has(key))
            .then(|| options.owned_list("errorrequestheaders")),
        rewrite_host,
    };
    Ok(Middleware::ErrorPages(pages.into()))
}

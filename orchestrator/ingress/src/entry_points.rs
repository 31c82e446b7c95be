//! Entry points: the names that Traefik routers give to ports, and the options that the settings attach to those ports.

use remuda_api::ingress::{EntryPointOptions, EntryPointRedirect, IngressSettings};
use remuda_decide::state::Service;
use remuda_routes::{EntryPoint, Middleware, Protocol, Rule};

use crate::entry::{Entry, Source};

/// The names that most Traefik installations use.
const HTTP_NAMES: [&str; 2] = ["web", "http"];
const HTTPS_NAMES: [&str; 3] = ["websecure", "web-secure", "https"];
/// Above every priority that Traefik allows a router.
const REDIRECT_PRIORITY: i64 = i64::MAX - 1;

/// The port that a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub number: u16,
    /// All HTTP routers on it use TLS.
    pub has_tls: bool,
}

/// Parses a value of [`IngressSettings::entry_points`]. None for `off`.
pub(crate) fn parse(settings: &IngressSettings, text: &str) -> Result<Option<Port>, String> {
    let (kind, number) = match text {
        "off" => return Ok(None),
        "http" => ("http", Some(settings.http_port)),
        "https" => ("https", Some(settings.https_port)),
        _ => {
            let (kind, number) = text.split_once(':').unwrap_or(("", text));
            (kind, number.parse().ok())
        }
    };
    match (kind, number) {
        ("https", Some(number)) if number == settings.http_port => Err(format!("port {number} is the HTTP port")),
        ("" | "http" | "https" | "tcp", Some(number @ 1..)) => {
            Ok(Some(Port { number, has_tls: kind == "https" || number == settings.https_port }))
        }
        _ => Err(format!("it must be mapped to http or https, to a port, to https:PORT or to off, not {text:?}")),
    }
}

/// None if the entry point is switched off.
pub(crate) fn named(settings: &IngressSettings, name: &str) -> Result<Option<Port>, String> {
    match settings.entry_points.get(name) {
        Some(text) => parse(settings, text),
        None if HTTP_NAMES.contains(&name) => parse(settings, "http"),
        None if HTTPS_NAMES.contains(&name) => parse(settings, "https"),
        None => Err(format!(
            "the entry point {name:?} is not known: pass `--entry-point NAME=http`, `=https` or `=PORT` to \
             `remuda ingress enable`"
        )),
    }
}

/// The ports of routers without `entrypoints`. None if the settings name no default entry point.
pub(crate) fn defaults(settings: &IngressSettings) -> Option<Vec<Port>> {
    let mut names = settings.entry_point_options.iter().filter(|(_, options)| options.is_default).peekable();
    names.peek()?;
    Some(names.filter_map(|(name, _)| named(settings, name).ok()?).collect())
}

/// The options of all names of a port.
pub(crate) fn options(settings: &IngressSettings, number: u16) -> impl Iterator<Item = &EntryPointOptions> {
    let is_it = move |name: &str| matches!(named(settings, name), Ok(Some(port)) if port.number == number);
    settings.entry_point_options.iter().filter(move |(name, _)| is_it(name)).map(|(_, options)| options)
}

/// The names of the middlewares that run first on the routes of `point`.
pub(crate) fn middlewares(settings: &IngressSettings, point: EntryPoint) -> Vec<&str> {
    let mut names = Vec::new();
    let own = options(settings, point.port).flat_map(|options| &options.middlewares);
    for name in settings.default_middlewares.iter().chain(own).filter(|_| !point.protocol.is_stream()) {
        if !names.contains(&name.as_str()) {
            names.push(name.as_str());
        }
    }
    names
}

/// Whether a redirect takes all requests on `point` from a route with this priority.
pub(crate) fn is_redirected(settings: &IngressSettings, point: EntryPoint, priority: i64) -> bool {
    let mut redirects = options(settings, point.port).filter_map(|options| options.redirect.as_ref());
    point.protocol == Protocol::Http && redirects.any(|one| one.priority.unwrap_or(REDIRECT_PRIORITY) > priority)
}

pub(crate) fn redirect(settings: &IngressSettings, redirect: &EntryPointRedirect) -> Result<Middleware, String> {
    let EntryPointRedirect { to, scheme, permanent, .. } = redirect.clone();
    let number = match to.strip_prefix(':') {
        Some(number) => number.parse().map_err(|_| format!("{to:?} is not a valid port"))?,
        None => named(settings, &to)?.ok_or_else(|| format!("the entry point {to:?} is off"))?.number,
    };
    let port = Some(number).filter(|number| *number != if scheme == "https" { 443 } else { 80 });
    let middleware = Middleware::RedirectScheme { scheme, port, permanent };
    middleware.validate().map(|()| middleware)
}

/// One route for each entry point that redirects.
pub(crate) fn redirects(settings: &IngressSettings, owner: &Service) -> Vec<Entry> {
    let route = |(name, options): (&String, &EntryPointOptions)| {
        let (wanted, port) = (options.redirect.as_ref()?, named(settings, name).ok()??);
        let mut entry = Entry::new(owner, Source::Traefik, &format!("{name}.redirect"));
        // `Rule::Always` would conflict with every route that has no host name.
        entry.route.rule = Rule::HostRegex("^.+$".into());
        entry.route.priority = wanted.priority.unwrap_or(REDIRECT_PRIORITY);
        entry.route.entry_points.push(EntryPoint { port: port.number, protocol: Protocol::Http });
        let compiled = redirect(settings, wanted).map(|middleware| entry.route.middlewares.push(middleware));
        entry.record_redirect();
        entry.is_noop = true;
        Some(entry.checked(compiled))
    };
    settings.entry_point_options.iter().filter_map(route).collect()
}

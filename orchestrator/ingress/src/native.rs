//! Compiles `x-remuda.http`.

use remuda_api::ingress::IngressSettings;
use remuda_api::spec::{self, HttpRoute};
use remuda_decide::network::targets;
use remuda_decide::state::Service;
use remuda_routes::{BackendProtocol, Cookie, Middleware, Rule, SameSite, User};

use crate::certificates::Coverage;
use crate::entry::{self, Entry, Source};
use crate::index::{Key, Topic};
use crate::ordering::Ordering;

/// One entry for each host name of each route. Adds what the entries depend on to `needs`.
pub(crate) fn compile(
    service: &Service,
    settings: &IngressSettings,
    coverage: &Coverage,
    entries: &mut Vec<Entry>,
    needs: &mut Vec<Key>,
) {
    for route in &service.spec.http {
        if route.hosts.is_empty() {
            entries.push(Entry::new(service, Source::Native, "http").checked(Err("it has no host name".into())));
        }
        for host in route.hosts.iter().map(|host| host.to_ascii_lowercase()) {
            let path = route.path.as_deref().filter(|path| *path != "/").map(|path| path.trim_end_matches('/'));
            let mut entry = Entry::new(service, Source::Native, &format!("{host}{}", path.unwrap_or_default()));
            entry.route.rule =
                Rule::and([Rule::Host(host.clone())].into_iter().chain(path.map(Rule::subtree)).collect());
            entry.route.priority = entry::default_priority(&entry.route.rule, Some(&host), path);
            entry.route.entry_points.push(entry::http(settings));
            if route.tls != Some(false) {
                entry.route.entry_points.push(entry::https(settings));
            }
            if route.tls.is_none() {
                needs.push(Topic::Host(&host).key());
                needs.extend(host.split_once('.').map(|(_, parent)| Topic::Host(&format!("*.{parent}")).key()));
            }
            if route.tls.unwrap_or_else(|| coverage.find(&host).is_some()) {
                entry.route.middlewares.push(entry::https_redirect(settings));
                entry.requires_tls = true;
            }
            if route.skip_acme {
                entry.ordering = Ordering::Nothing;
            }
            let compiled = fill(&mut entry, service, route, path);
            entries.push(entry.checked(compiled));
        }
    }
}

fn fill(entry: &mut Entry, service: &Service, route: &HttpRoute, path: Option<&str>) -> Result<(), String> {
    let middlewares = &mut entry.route.middlewares;
    if !route.allow.is_empty() {
        let ranges = route.allow.iter().map(|text| entry::range(text)).collect::<Result<_, _>>()?;
        middlewares.push(Middleware::IpAllowList { ranges });
    }
    if !route.basic_auth.is_empty() {
        let users = route.basic_auth.iter().map(|line| User::parse(line)).collect::<Result<_, _>>()?;
        middlewares.push(Middleware::BasicAuth { users, realm: None, remove_header: false, user_header: None });
    }
    if route.strip_prefix {
        middlewares
            .push(Middleware::StripPrefix { prefixes: vec![path.ok_or("`strip_prefix` needs a `path`")?.into()] });
    }
    if route.compress {
        middlewares.push(Middleware::Compress { min_bytes: entry::COMPRESS_MIN_BYTES, excluded_content_types: vec![] });
    }
    entry.route.sticky = route.sticky.then(|| Cookie {
        // Routes under one host name must not share a cookie.
        name: format!("remuda{}", path.unwrap_or_default().replace(|c: char| !c.is_ascii_alphanumeric(), "_")),
        http_only: true,
        same_site: Some(SameSite::Lax),
        ..Cookie::default()
    });
    entry.targets.protocol = match route.protocol {
        spec::BackendProtocol::Http => BackendProtocol::Http,
        spec::BackendProtocol::H2c => BackendProtocol::H2c,
    };
    entry.targets.services.push(entry::target(service, port(service, route)?)?);
    Ok(())
}

fn port(service: &Service, route: &HttpRoute) -> Result<u16, String> {
    match route.port.or_else(|| targets::default_route_port(&service.spec)) {
        Some(0) => Err("0 is not a valid port".into()),
        Some(port) => Ok(port),
        None => Err("the service has several TCP ports: choose one with `port`".into()),
    }
}

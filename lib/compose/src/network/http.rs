//! `x-remuda: {http: …}`: routes from the built-in ingress to a service.

use remuda_api::spec::{BackendProtocol, HttpRoute};

use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;

const EXPECTED: &str = "a host name such as `shop.example.com`, a map with `host:`, or a list of those";
const PROTOCOLS: &[(&str, BackendProtocol)] = &[("http", BackendProtocol::Http), ("h2c", BackendProtocol::H2c)];

pub(crate) fn read(field: &Field, report: &mut Report) -> Vec<HttpRoute> {
    let items = match field.node.value {
        Value::List(_) => field.items(EXPECTED, report),
        _ => vec![*field],
    };
    items.iter().filter_map(|item| read_route(item, report)).collect()
}

fn read_route(field: &Field, report: &mut Report) -> Option<HttpRoute> {
    if matches!(field.node.value, Value::Map(_)) {
        return Some(read_map(field, report));
    }
    let text = field.line(EXPECTED, report)?;
    let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let path = Some(path.to_owned()).filter(|path| !path.is_empty());
    Some(HttpRoute { hosts: vec![check_host(field, host, report)?], path, ..HttpRoute::default() })
}

fn read_map(field: &Field, report: &mut Report) -> HttpRoute {
    let mut route = HttpRoute::default();
    for entry in keys::acted(field, &keys::HTTP_ROUTE, report) {
        match entry.key() {
            "host" => {
                let hosts = texts(&entry, "a host name, or a list of them", report);
                route.hosts = hosts.iter().filter_map(|host| check_host(&entry, host, report)).collect();
            }
            "path" => route.path = read_path(&entry, report),
            "port" => route.port = entry.number("a port", 1..=65_535, report).and_then(|port| port.try_into().ok()),
            "tls" => route.tls = entry.boolean(report),
            "protocol" => route.protocol = entry.choice(PROTOCOLS, report).unwrap_or_default(),
            "strip_prefix" => route.strip_prefix = entry.boolean(report).unwrap_or(false),
            "sticky" => route.sticky = entry.boolean(report).unwrap_or(false),
            "compress" => route.compress = entry.boolean(report).unwrap_or(false),
            "acme" => route.skip_acme = entry.boolean(report) == Some(false),
            "basic_auth" => route.basic_auth = texts(&entry, "`NAME:HASH`, or a list of those", report),
            _ => route.allow = texts(&entry, "an address or CIDR range, or a list of those", report),
        }
    }
    if field.node.get("host").is_none() {
        field.problem("has no `host:`: add the name that clients use, such as `shop.example.com`", report);
    }
    route
}

/// An empty list is an error, because an empty `allow` or `basic_auth` would leave the route open.
fn texts(field: &Field, expected: &str, report: &mut Report) -> Vec<String> {
    if matches!(&field.node.value, Value::List(items) if items.is_empty()) || matches!(field.node.value, Value::Null) {
        field.expected(expected, report);
    }
    let items = field.one_or_more(expected, report);
    items.iter().filter_map(|item| item.line(expected, report)).map(str::to_owned).collect()
}

pub(crate) fn read_path(field: &Field, report: &mut Report) -> Option<String> {
    let path = field.line("a path such as `/api`", report)?;
    if !path.starts_with('/') {
        field.problem(format!("{} must start with `/`", shown(path)), report);
    }
    Some(path.to_owned())
}

/// Accepts a name that can have a wildcard at one end.
pub(crate) fn check_host(field: &Field, host: &str, report: &mut Report) -> Option<String> {
    let name = host.strip_prefix("*.").or(host.strip_suffix(".*")).unwrap_or(host);
    let is_label =
        |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    if !name.split('.').all(is_label) {
        let advice = "write it without a scheme or port, as in `shop.example.com` or `*.example.com`";
        field.problem(format!("{} is not a host name: {advice}", shown(host)), report);
        return None;
    }
    Some(host.to_ascii_lowercase())
}

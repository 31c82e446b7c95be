//! `x-remuda.http`, and the layer-7 part of `lb_config`.

use remuda_api::spec::{BackendProtocol, HttpRoute, ProxyRule, ProxySpec};
use serde_json::{Value, json};

use super::words::Object;

pub(super) fn route(route: &HttpRoute) -> Value {
    let mut printed = Object::default();
    printed.put("host", route.hosts.clone());
    printed.put_some("path", route.path.clone());
    printed.put_some("port", route.port);
    if let Some(tls) = route.tls {
        printed.put("tls", tls);
    }
    printed.put_some("protocol", (route.protocol == BackendProtocol::H2c).then_some("h2c"));
    printed.put_some("strip_prefix", route.strip_prefix);
    printed.put_some("sticky", route.sticky);
    printed.put_some("compress", route.compress);
    printed.put_some("basic_auth", route.basic_auth.clone());
    printed.put_some("allow", route.allow.clone());
    if route.skip_acme {
        printed.put("acme", false);
    }
    printed.into()
}

/// `rules` are the printed layer-4 rules.
pub(super) fn lb_config(mut rules: Vec<Value>, proxy: Option<&ProxySpec>) -> Value {
    let mut printed = Object::default();
    rules.extend(proxy.iter().flat_map(|proxy| &proxy.rules).map(rule));
    printed.put("port_rules", rules);
    if let Some(proxy) = proxy {
        printed.put_some("certs", proxy.certificates.clone());
        printed.put_some("default_cert", proxy.default_certificate.clone());
        printed.put_some("stickiness_policy", proxy.sticky_cookie.as_ref().map(|cookie| json!({"cookie": cookie})));
    }
    printed.into()
}

fn rule(rule: &ProxyRule) -> Value {
    let mut printed = Object::default();
    printed.put("source_port", rule.source_port);
    printed.put("target_port", rule.target_port);
    printed.put("protocol", rule.protocol.name());
    printed.put_some("hostname", rule.hostname.clone());
    printed.put_some("path", rule.path.clone());
    match (&rule.selector, &rule.stack) {
        (Some(selector), _) => printed.put("selector", selector.to_string()),
        (None, Some(stack)) => printed.put("service", format!("{stack}/{}", rule.service)),
        (None, None) => printed.put("service", rule.service.clone()),
    }
    if let Some(priority) = rule.priority {
        printed.put("priority", priority);
    }
    printed.into()
}

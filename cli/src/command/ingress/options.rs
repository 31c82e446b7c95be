//! The options of `remuda ingress enable` for Traefik routers, and for the connections of clients.

use std::path::PathBuf;
use std::time::Duration;

use remuda_api::ingress::IngressSettings;

use crate::common::quantity;

#[derive(clap::Args)]
#[command(next_help_heading = "Traefik routers")]
pub struct TraefikArgs {
    /// Take entry points, resolvers and file definitions from Traefik's configuration or stack file; can be repeated
    #[arg(long, value_name = "FILE")]
    pub from_traefik: Vec<PathBuf>,
    /// Import although files of Traefik may be missing; use it only if none of them requires client certificates
    #[arg(long, requires = "from_traefik")]
    pub allow_missing_files: bool,
    /// Make a route public that has stayed disabled since an upgrade; can be repeated, and `all` selects all of them
    #[arg(long, value_name = "ROUTE")]
    pub activate: Vec<String>,
    /// Serve routers without `entrypoints` over HTTPS, and redirect their HTTP requests
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    default_tls: Option<bool>,
    /// Also serve the routers of services without `traefik.enable`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    exposed_by_default: Option<bool>,
    /// Map a Traefik entry point to `http`, `https`, a port, `https:PORT` or `off`; can be repeated
    #[arg(long, value_name = "NAME=KIND", value_parser = pair)]
    entry_point: Vec<(String, String)>,
    /// Run this Traefik middleware first on every HTTP and HTTPS route; can be repeated, and '' removes all
    #[arg(long, value_name = "NAME")]
    default_middleware: Vec<String>,
    /// Order certificates only for routers that name a resolver, or whose entry point does
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    require_resolver: Option<bool>,
    /// Order a certificate for this name or wildcard, even if no route uses it; can be repeated, and '' removes all
    #[arg(long, value_name = "NAME")]
    tls_domain: Vec<String>,
    /// Verify the certificates of HTTPS backends [default: true]
    #[arg(long, value_name = "BOOL")]
    verify_backends: Option<bool>,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Client connections")]
pub struct ConnectionArgs {
    /// Keep the forwarding headers of clients in this range, such as a load balancer; can be repeated
    #[arg(long, value_name = "CIDR")]
    trusted_proxy: Vec<String>,
    /// Accept the PROXY protocol from clients in this range; can be repeated, and '' removes all
    #[arg(long, value_name = "CIDR")]
    proxy_protocol: Vec<String>,
    /// Port at which a load balancer in front accepts HTTP, for redirects and X-Forwarded-Port; 0 removes it
    #[arg(long, value_name = "PORT")]
    outer_http_port: Option<u16>,
    /// Port at which a load balancer in front accepts HTTPS; 0 removes it
    #[arg(long, value_name = "PORT")]
    outer_https_port: Option<u16>,
    /// Close a client connection after this time without a request [default: 90s]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    idle_timeout: Option<Duration>,
    /// Maximum size of a request's line and headers, from 4k to 1m [default: 32k]
    #[arg(long, value_name = "SIZE", value_parser = quantity::memory_bytes)]
    max_header_size: Option<u64>,
    /// Merge repeated slashes in paths [default: true]
    #[arg(long, value_name = "BOOL")]
    merge_slashes: Option<bool>,
    /// How long a replaced proxy keeps WebSockets and other streams open, up to 23h [default: 25s]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    drain_timeout: Option<Duration>,
}

pub fn pair(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or_else(|| "expected NAME=VALUE".to_owned())
}

/// A list option replaces the whole list.
fn replace(list: &mut Vec<String>, given: &[String]) {
    if !given.is_empty() {
        *list = given.iter().filter(|item| !item.is_empty()).cloned().collect();
    }
}

pub fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl TraefikArgs {
    /// Applies all options except `--from-traefik`.
    pub fn apply(&self, settings: &mut IngressSettings) {
        settings.default_tls = self.default_tls.unwrap_or(settings.default_tls);
        settings.exposed_by_default = self.exposed_by_default.unwrap_or(settings.exposed_by_default);
        settings.require_resolver = self.require_resolver.unwrap_or(settings.require_resolver);
        settings.skip_backend_verification = !self.verify_backends.unwrap_or(!settings.skip_backend_verification);
        settings.entry_points.extend(self.entry_point.iter().cloned());
        replace(&mut settings.default_middlewares, &self.default_middleware);
        replace(&mut settings.tls_domains, &self.tls_domain);
        settings.tls_domains.iter_mut().for_each(|domain| domain.make_ascii_lowercase());
    }
}

impl ConnectionArgs {
    pub fn apply(&self, settings: &mut IngressSettings) {
        replace(&mut settings.trusted_proxies, &self.trusted_proxy);
        replace(&mut settings.proxy_protocol_from, &self.proxy_protocol);
        settings.outer_http_port = self.outer_http_port.or(settings.outer_http_port).filter(|port| *port != 0);
        settings.outer_https_port = self.outer_https_port.or(settings.outer_https_port).filter(|port| *port != 0);
        settings.idle_timeout_ms = self.idle_timeout.map(milliseconds).or(settings.idle_timeout_ms);
        let header_bytes = self.max_header_size.map(|bytes| u32::try_from(bytes).unwrap_or(u32::MAX));
        settings.max_header_bytes = header_bytes.or(settings.max_header_bytes);
        settings.keep_repeated_slashes = !self.merge_slashes.unwrap_or(!settings.keep_repeated_slashes);
        settings.drain_timeout_ms = self.drain_timeout.map(milliseconds).or(settings.drain_timeout_ms);
    }
}

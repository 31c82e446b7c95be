//! A real proxy on loopback, between real clients and backends.

mod differential;
mod fixture;
mod proxy_forwarding;
mod proxy_lifecycle;
mod proxy_limits;
mod proxy_logins;
mod proxy_middlewares;
mod proxy_protocols;

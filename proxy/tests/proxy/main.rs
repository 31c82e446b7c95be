//! A real proxy on loopback, between real clients and backends.

mod differential;
mod fixture;
mod proxy_balancer;
mod proxy_blocks;
mod proxy_bodies;
mod proxy_forward_auth;
mod proxy_forwarding;
mod proxy_lifecycle;
mod proxy_limits;
mod proxy_logins;
mod proxy_middlewares;
mod proxy_protocols;
mod proxy_rewrites;
mod proxy_streams;
mod proxy_upstreams;

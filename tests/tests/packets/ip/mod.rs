//! IP features: IPv6, options, fragments, ICMP and rejections.

mod fragment;
mod fragment6;
mod icmp;
mod icmp6;
mod ipv6;
mod mss;
mod options;
mod refuse;
mod refuse6;

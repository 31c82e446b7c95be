//! Real traffic over namespaces: run with `cargo xtask test net` (root).

mod adopt;
mod balancer;
mod bpf_log;
mod certificate;
mod chance;
mod checker;
mod dns;
mod drain;
mod flood;
mod flows;
mod health;
mod hosts;
mod ipv6;
mod kernel;
mod layout;
mod matrix;
mod pair;
mod peers;
mod ports;
mod publish;
mod refuse;
mod rules;
mod runtime;
mod updates;
mod uplinks;
mod xdp;

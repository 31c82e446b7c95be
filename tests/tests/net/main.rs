//! Real traffic over namespaces: run with `cargo xtask test net` (root).

mod adopt;
mod blocks;
mod bpf_log;
mod certificate;
mod chance;
mod checker;
mod dns;
mod drain;
mod flood;
mod flows;
mod forwarded;
mod fragments;
mod health;
mod hosts;
mod idle_connections;
mod ipv6;
mod kernel;
mod layout;
mod native_mtu;
mod netpolicy;
mod pair;
mod peers;
mod port_range;
mod ports;
mod refuse;
mod ring_growth;
mod router;
mod rules;
mod runtime;
mod source_ports;
mod tunnel6;
mod updates;
mod uplinks;
mod xdp;

/// These tests run in one process and reuse fleets; see [`remuda_tests::shared`].
#[path = ""]
mod shared_fleet {
    mod balancer;
    mod matrix;
    mod publish;
}

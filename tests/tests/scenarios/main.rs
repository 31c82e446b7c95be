//! SCENARIOS.md, black box: a lab with a server, the command line, real sockets. Run with `cargo xtask test scenarios`.

mod balancer;
mod clients;
mod cni_plugin;
mod commands;
mod docker;
mod docker_socket;
mod ends;
mod environments;
mod examples;
mod form;
mod full_disk;
mod ingress_control;
mod ipv6;
mod key_rotation;
mod kinds;
mod lost_directory;
mod names;
mod netpolicy;
mod place;
mod players;
mod publish;
mod rings;
mod scale;
mod see;
mod server_failover;
mod swarm_api;

//! Tests of the translation, checked with the agent's own model, and of the client, against a server on loopback.

#[path = "."]
mod kubernetes_source {
    mod adaptive;
    mod balancers;
    mod changes;
    mod client;
    mod cluster;
    mod dns_egress;
    mod dual_stack;
    mod ejection;
    mod node_traffic;
    mod nodes;
    mod paths;
    mod policies;
    mod ranges;
    mod services;
    mod sidecars;
    mod tables;
}

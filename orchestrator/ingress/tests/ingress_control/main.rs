//! The ingress control plane, from Compose files to what agents receive.

#[path = "."]
mod ingress_control {
    mod acme_settings;
    mod boundaries;
    mod certificates;
    mod changes;
    mod consent;
    mod differential;
    mod edits;
    mod entry_points;
    mod servers;
    mod sources;
    mod support;
    mod traefik;
    mod upgrade;
}

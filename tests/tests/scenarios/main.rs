//! SCENARIOS.md, black box: a lab with a server, the command line, real sockets. Run with `cargo xtask test scenarios`.

mod adaptive;
mod autoscaling_tests;
mod blocks;
mod catalog_tests;
mod cni_plugin;
mod diagnosis;
mod docker;
mod docker_socket;
mod eject_tests;
mod environments;
mod full_disk;
mod ingress_control;
mod ipv6;
mod ipv6_hosts;
mod key_rotation;
mod kinds;
mod lost_directory;
mod netpolicy;
mod players;
mod resource_stats;
mod reuse;
mod rings;
mod scale;
mod server_failover;
mod status;
mod swarm_api;
mod web_ui;

/// These tests run in one process and reuse fleets; see [`remuda_tests::shared`].
#[path = ""]
mod shared_fleet {
    mod balancer;
    mod clients;
    mod commands;
    mod ends;
    mod examples;
    mod names;
}

/// Further such processes, so that none takes too long.
#[path = ""]
mod hosts {
    #[path = ""]
    mod shared_fleet {
        mod form;
        mod place;
        mod publish;
    }
}

#[path = ""]
mod traces {
    #[path = ""]
    mod shared_fleet {
        mod see;
    }
}

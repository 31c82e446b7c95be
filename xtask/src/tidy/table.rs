//! The import table: the dependencies that each crate may have, and the names that some modules must not use.
//! ARCHITECTURE.md explains the layers.

/// Limits what a crate's manifest may name under `[dependencies]`.
pub struct Crate {
    pub directory: &'static str,
    pub rule: Rule,
}

pub enum Rule {
    /// Only these dependencies are allowed.
    Only(&'static [&'static str]),
    /// The workspace crates that are allowed, and the third-party crates that are not (`tonic` covers `tonic-*`).
    Own(&'static [&'static str], &'static [&'static str]),
}

/// Small libraries without I/O that any crate may use.
pub const UTILITIES: &[&str] = &["hex", "remuda-throttle", "remuda-tls", "strsim"];

/// Dependencies of the CLI that only a host needs.
pub const HOST_ONLY: &[&str] = &["remuda-agent", "remuda-orchestrator", "remuda-cni", "remuda-dns", "remuda-sys"];

pub const CRATES: &[Crate] = &[
    Crate { directory: "ebpf/abi", rule: Rule::Only(&[]) },
    Crate { directory: "lib/ring", rule: Rule::Only(&[]) },
    Crate { directory: "lib/load", rule: Rule::Only(&["remuda-abi"]) },
    Crate { directory: "ebpf", rule: Rule::Only(&["remuda-abi", "aya-ebpf", "aya-log-ebpf", "network-types"]) },
    Crate { directory: "ebpf/object", rule: Rule::Only(&["miniz_oxide"]) },
    Crate { directory: "ebpf/build", rule: Rule::Own(&[], &["aya", "tokio"]) },
    Crate { directory: "lib/backup", rule: Rule::Own(&[], &["tokio", "aya", "redb"]) },
    Crate {
        directory: "lib/restic",
        rule: Rule::Only(&["remuda-api", "anyhow", "percent-encoding", "serde", "serde_json", "thiserror"]),
    },
    Crate { directory: "lib/throttle", rule: Rule::Only(&["backon"]) },
    Crate { directory: "lib/tls", rule: Rule::Only(&["rustls", "sha2"]) },
    Crate { directory: "lib/sys", rule: Rule::Own(&[], &["aya", "tonic", "hyper", "rtnetlink"]) },
    Crate {
        directory: "lib/api",
        rule: Rule::Own(&[], &["tokio", "tonic", "aya", "hyper", "reqwest", "rtnetlink", "nix", "libc"]),
    },
    Crate {
        directory: "lib/compose",
        rule: Rule::Own(
            &["remuda-api", "remuda-policy"],
            &["tokio", "tonic", "aya", "hyper", "reqwest", "nix", "libc"],
        ),
    },
    Crate { directory: "lib/policy", rule: Rule::Only(&["remuda-api", "ipnetwork"]) },
    Crate { directory: "lib/routes", rule: Rule::Own(&[], &["tokio", "hyper", "nix", "libc", "rand"]) },
    Crate {
        directory: "proxy",
        rule: Rule::Own(&["remuda-load", "remuda-routes", "remuda-sys", "remuda-tls"], &["aya", "tonic"]),
    },
    Crate { directory: "dns", rule: Rule::Own(&["remuda-api", "remuda-abi"], &["aya", "tonic"]) },
    Crate {
        directory: "agent/model",
        rule: Rule::Own(
            &["remuda-api", "remuda-abi", "remuda-policy", "remuda-ring"],
            &["tokio", "tonic", "aya", "rtnetlink", "netlink", "bollard", "rand", "nix", "libc"],
        ),
    },
    Crate {
        directory: "agent/dataplane",
        rule: Rule::Own(
            &[
                "remuda-api",
                "remuda-abi",
                "remuda-ebpf",
                "remuda-ebpf-object",
                "remuda-ring",
                "remuda-sys",
                "remuda-agent-model",
            ],
            &["tonic", "bollard"],
        ),
    },
    Crate {
        directory: "agent/runtime",
        rule: Rule::Own(&["remuda-api", "remuda-sys", "remuda-agent-model"], &["aya", "rtnetlink", "tonic"]),
    },
    Crate {
        directory: "agent/gossip",
        rule: Rule::Own(
            &["remuda-api", "remuda-abi", "remuda-sys", "remuda-agent-model"],
            &["aya", "bollard", "tonic"],
        ),
    },
    Crate {
        directory: "agent/doctor",
        rule: Rule::Own(
            &["remuda-api", "remuda-abi", "remuda-sys", "remuda-agent-model", "remuda-agent-dataplane"],
            &["tonic"],
        ),
    },
    Crate { directory: "agent/cni", rule: Rule::Own(&["remuda-sys"], &["aya", "tonic"]) },
    Crate {
        directory: "agent/kubernetes",
        rule: Rule::Own(
            &["remuda-api", "remuda-abi", "remuda-agent-model", "remuda-ring", "remuda-sys"],
            &["aya", "tonic"],
        ),
    },
    Crate {
        directory: "agent",
        rule: Rule::Own(
            &[
                "remuda-api",
                "remuda-abi",
                "remuda-ebpf",
                "remuda-ring",
                "remuda-dns",
                "remuda-sys",
                "remuda-agent-model",
                "remuda-agent-dataplane",
                "remuda-agent-runtime",
                "remuda-agent-gossip",
                "remuda-agent-doctor",
                "remuda-agent-kubernetes",
                "remuda-agent-balance",
                "remuda-agent-health",
                "remuda-agent-metadata",
                "remuda-agent-stats",
                "remuda-agent-volumes",
                "remuda-agent-wake",
                "remuda-cni",
                "remuda-proxy",
                "remuda-routes",
                "remuda-tls",
            ],
            &[],
        ),
    },
    Crate {
        directory: "orchestrator/place",
        rule: Rule::Own(&["remuda-api"], &["tokio", "tonic", "aya", "rand", "nix", "libc"]),
    },
    Crate {
        directory: "orchestrator/state",
        rule: Rule::Own(&["remuda-api", "remuda-place"], &["tokio", "tonic", "aya", "redb", "rand", "nix", "libc"]),
    },
    Crate {
        directory: "orchestrator/pki",
        rule: Rule::Own(&["remuda-api", "remuda-records", "remuda-decide", "remuda-sys"], &["aya"]),
    },
    Crate { directory: "orchestrator/compat/detect", rule: Rule::Only(&["remuda-decide", "remuda-records"]) },
    Crate { directory: "orchestrator/compat/scale", rule: Rule::Only(&["remuda-decide", "remuda-records"]) },
    Crate { directory: "orchestrator/compat/state", rule: Rule::Only(&["remuda-decide", "remuda-records"]) },
    Crate {
        directory: "orchestrator/decide",
        rule: Rule::Own(
            &["remuda-api", "remuda-load", "remuda-ring", "remuda-place", "remuda-records", "remuda-policy"],
            &["tokio", "tonic", "aya", "redb", "rand", "nix", "libc"],
        ),
    },
    Crate {
        directory: "orchestrator/ingress",
        rule: Rule::Own(&["remuda-api", "remuda-decide", "remuda-routes", "remuda-sys"], &["aya"]),
    },
    Crate {
        directory: "orchestrator/control",
        rule: Rule::Only(&["remuda-api", "remuda-decide", "remuda-ingress", "tracing"]),
    },
    Crate {
        directory: "orchestrator/cluster",
        rule: Rule::Own(&["remuda-api", "remuda-records", "remuda-sys", "remuda-tls"], &["aya"]),
    },
    Crate {
        directory: "orchestrator/storage",
        rule: Rule::Own(&["remuda-api", "remuda-cluster", "remuda-pki", "remuda-records", "remuda-sys"], &["aya"]),
    },
    Crate {
        directory: "orchestrator/dispatch",
        rule: Rule::Own(&["remuda-api", "remuda-decide", "remuda-ingress", "remuda-pki", "remuda-storage"], &["aya"]),
    },
    Crate { directory: "orchestrator/access", rule: Rule::Own(&["remuda-api", "remuda-decide"], &["aya", "rand"]) },
    Crate {
        directory: "orchestrator/login",
        rule: Rule::Own(&["remuda-api", "remuda-access", "remuda-pki", "remuda-decide", "remuda-storage"], &["aya"]),
    },
    Crate {
        directory: "orchestrator/docker",
        rule: Rule::Own(&["remuda-api", "remuda-compose", "remuda-decide"], &["aya"]),
    },
    Crate {
        directory: "orchestrator",
        rule: Rule::Own(
            &[
                "remuda-access",
                "remuda-control",
                "remuda-dispatch",
                "remuda-catalog",
                "remuda-stats",
                "remuda-status",
                "remuda-tls",
                "remuda-ui",
                "remuda-docker-api",
                "remuda-login",
                "remuda-storage",
                "remuda-api",
                "remuda-cluster",
                "remuda-pki",
                "remuda-ingress",
                "remuda-policy",
                "remuda-backup",
                "remuda-restic",
                "remuda-decide",
                "remuda-sys",
            ],
            &["aya"],
        ),
    },
    Crate {
        directory: "agent/health",
        rule: Rule::Own(&["remuda-api", "remuda-sys", "remuda-agent-model", "remuda-agent-runtime"], &["aya", "tonic"]),
    },
    Crate {
        directory: "agent/balance",
        rule: Rule::Own(
            &["remuda-abi", "remuda-api", "remuda-load", "remuda-sys", "remuda-agent-model", "remuda-agent-dataplane"],
            &["tonic", "bollard"],
        ),
    },
    Crate {
        directory: "agent/wake",
        rule: Rule::Own(
            &["remuda-abi", "remuda-agent-dataplane", "remuda-agent-model", "remuda-api"],
            &["tonic", "bollard"],
        ),
    },
    Crate {
        directory: "agent/stats",
        rule: Rule::Own(&["remuda-api", "remuda-sys", "remuda-agent-model"], &["aya", "tonic"]),
    },
    Crate {
        directory: "agent/volumes",
        rule: Rule::Own(
            &[
                "remuda-api",
                "remuda-restic",
                "remuda-sys",
                "remuda-agent-health",
                "remuda-agent-model",
                "remuda-agent-runtime",
                "remuda-agent-stats",
            ],
            &["aya", "bollard", "tonic"],
        ),
    },
    Crate {
        directory: "agent/metadata",
        rule: Rule::Own(&["remuda-abi", "remuda-agent-model", "remuda-api", "remuda-sys"], &["aya"]),
    },
    Crate {
        directory: "orchestrator/stats",
        rule: Rule::Own(&["remuda-api", "remuda-policy", "remuda-records", "remuda-sys"], &["tokio", "tonic", "aya"]),
    },
    Crate {
        directory: "orchestrator/status",
        rule: Rule::Own(&["remuda-api", "remuda-compose", "remuda-decide", "remuda-sys"], &["tokio", "aya"]),
    },
    Crate {
        directory: "orchestrator/catalog",
        rule: Rule::Own(&["remuda-api", "remuda-compose", "remuda-decide", "remuda-storage", "remuda-sys"], &["aya"]),
    },
    Crate { directory: "ui", rule: Rule::Own(&[], &["tokio", "aya"]) },
    Crate {
        directory: "cli/client",
        rule: Rule::Own(&["remuda-api", "remuda-compose", "remuda-agent", "remuda-tls"], &[]),
    },
    Crate { directory: "cli/output", rule: Rule::Own(&["remuda-api", "remuda-compose", "remuda-client"], &[]) },
    Crate {
        directory: "cli/swarm",
        rule: Rule::Own(
            &["remuda-api", "remuda-client", "remuda-docker-api", "remuda-output", "remuda-routes", "remuda-tls"],
            &[],
        ),
    },
    Crate {
        directory: "cli",
        rule: Rule::Own(
            &[
                "remuda-swarm-import",
                "remuda-client",
                "remuda-cni",
                "remuda-output",
                "remuda-policy",
                "remuda-backup",
                "remuda-api",
                "remuda-abi",
                "remuda-compose",
                "remuda-agent",
                "remuda-orchestrator",
                "remuda-ring",
                "remuda-dns",
                "remuda-sys",
            ],
            &[],
        ),
    },
    Crate { directory: "tests/lab", rule: Rule::Own(&["remuda-api", "remuda-abi"], &["aya"]) },
];

/// Names that the source of a module must not use.
pub struct Module {
    /// `dns/src/view` covers `view.rs` and everything below `view/`.
    pub paths: &'static [&'static str],
    pub never: &'static [&'static str],
    pub instead: &'static str,
}

pub const MODULES: &[Module] = &[
    Module {
        paths: &["agent/model/src/", "lib/load/src/", "lib/policy/src/"],
        never: &[
            "tokio",
            "aya",
            "rtnetlink",
            "netlink_packet_route",
            "bollard",
            "rand",
            "remuda_throttle",
            "Instant::now",
            "SystemTime::now",
            "tonic",
        ],
        instead: "the model is pure, so take time, seeds and facts as arguments",
    },
    Module {
        paths: &["agent/dataplane/src/", "agent/runtime/src/"],
        never: &["remuda_agent_model::plan"],
        instead: "this crate executes actions and must not depend on how they are planned",
    },
    Module {
        paths: &["dns/src/wire", "dns/src/view", "dns/src/answer"],
        never: &["tokio", "hickory_server", "TcpStream", "TcpListener", "UdpSocket"],
        instead: "an answer is computed from the view alone",
    },
    Module {
        paths: &[
            "orchestrator/control/src/",
            "orchestrator/decide/src/",
            "orchestrator/place/src/",
            "orchestrator/state/src/",
        ],
        never: &["tokio", "redb", "Instant::now", "SystemTime::now", "rand", "remuda_throttle"],
        instead: "decisions are pure, so the caller reads the store and the clock and passes the values",
    },
    Module {
        paths: &["cli/swarm/src/plan", "cli/swarm/src/record", "cli/swarm/src/step"],
        never: &["tokio", "remuda_client", "rand", "Instant::now", "SystemTime::now"],
        instead: "the plan and the next step are pure, so the executor observes and passes the values",
    },
    Module {
        paths: &["lib/api/src/", "lib/compose/src/"],
        never: &["TcpStream", "TcpListener", "UdpSocket", "UnixStream", "UnixListener"],
        instead: "this crate holds data only; sockets belong in the agent, the orchestrator or the CLI",
    },
];

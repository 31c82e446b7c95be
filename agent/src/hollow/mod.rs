//! `remuda agent --hollow N`: one process plays N hosts, so that a control plane for thousands can be tried on one machine.
//!
//! What they say and do is the agent's own: identity and certificate, streams, desired state, plan, reports. Kernel and
//! runtimes are played: [`played`] holds what each step would have made, and containers do what their labels say
//! ([`script`]). `host` is one of them. What only leads packets is received and dropped ([`crate::source`]).

mod host;
pub mod played;
pub mod script;

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, ensure};
use remuda_api::link::{HostFacts, PROTOCOL_VERSION};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::facts::{self, Host, Uplinks};
use crate::options::{AgentOptions, AssignmentSource};
use crate::{link, preflight};

/// More than that and one process's connections are what is measured.
pub const HOSTS_MAX: u16 = 2_000;
/// Hosts that join at the same time: each is a durable change at the server, one after the other.
const JOINS_AT_ONCE: usize = 8;
/// Of what they say of their uplinks.
const UPLINK_MTU_BYTES: u32 = 1500;
/// The features that affect what the server sends to every host.
const FEATURES: [&str; 8] = [
    remuda_api::network::SHARED_TABLES_FEATURE,
    remuda_api::rotation::FEATURE,
    remuda_api::link::PACKED_FEATURE,
    remuda_api::assignment::COPIES_FEATURE,
    remuda_api::tunnel::family::FEATURE,
    remuda_api::policy::FEATURE,
    remuda_api::ingress::FEATURE,
    remuda_routes::FEATURE,
];

/// Runs `count` hosts until SIGTERM or SIGINT. They are called `<name>-1`, `<name>-2`, … and have the addresses from
/// `first_ip` on, which nobody ever dials. Their containers end with this process; their identities stay.
///
/// Errors when one of them cannot join, and say which.
pub async fn run(options: AgentOptions, count: u16, first_ip: Ipv4Addr) -> anyhow::Result<()> {
    let AssignmentSource::Server { address, token_file } = options.source.clone() else {
        anyhow::bail!("simulated hosts need a server: set --server ADDRESS:8443");
    };
    ensure!(
        first_ip.to_bits().checked_add(count.into()).is_some(),
        "fewer than {count} addresses are available starting at {first_ip}"
    );
    ensure!(options.metrics_listen.is_none(), "simulated hosts serve no metrics: remove --metrics-listen");
    ensure!(options.dns_listen.is_empty(), "simulated hosts serve no DNS: remove --dns-listen");
    ensure!(!options.bpf_log, "simulated hosts have no dataplane: remove --bpf-log");
    let _lock = preflight::data_dir(&options.data_dir)?;
    // Asked for once, and only if somebody has to join.
    let has_joined = |nth| options.data_dir.join(name(&options, nth)).exists();
    let token =
        if (1..=count).all(has_joined) { None } else { token_file.as_deref().map(link::token_in).transpose()? };
    let (mut terminated, mut interrupted) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let (mut hosts, joining) = (JoinSet::new(), Arc::new(Semaphore::new(JOINS_AT_ONCE)));
    for nth in 1..=count {
        let (host, facts) = host(&options, nth, first_ip);
        let name = facts.name.clone();
        let (address, token, joining) = (address.clone(), token.clone(), joining.clone());
        let run = async move {
            let place = joining.acquire_owned().await?;
            preflight::make(&host.options.data_dir)?;
            let identity =
                link::identity_with(&host.options.data_dir, || facts.clone(), &address, || Ok(token)).await?;
            drop(place);
            host::run(host, facts, identity).await;
            Ok::<_, anyhow::Error>(())
        };
        let span = tracing::info_span!("host", name);
        hosts.spawn(async move { run.await.with_context(|| format!("host {name}")) }.instrument(span));
    }
    tracing::info!("{count} simulated hosts, starting with {} at {first_ip}", name(&options, 1));
    tokio::select! {
        Some(ended) = hosts.join_next() => ended?,
        _ = terminated.recv() => Ok(()),
        _ = interrupted.recv() => Ok(()),
    }
}

fn name(options: &AgentOptions, nth: u16) -> String {
    format!("{}-{nth}", options.name)
}

/// The `nth` host, from 1, and what it says of itself: an empty machine that runs programs and images.
fn host(options: &AgentOptions, nth: u16, first_ip: Ipv4Addr) -> (Host, HostFacts) {
    let name = name(options, nth);
    let ip = Ipv4Addr::from_bits(first_ip.to_bits() + u32::from(nth - 1));
    let facts = HostFacts {
        name: name.clone(),
        underlay_ip: ip.to_string(),
        frontend_ips: vec![ip.to_string()],
        uplink_mtu: UPLINK_MTU_BYTES,
        cpu_milli: options.cpu_milli.unwrap_or_else(facts::cpu_milli),
        memory_bytes: options.memory_bytes.unwrap_or_else(facts::memory_bytes),
        labels: options.labels.clone(),
        product_version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol_version: PROTOCOL_VERSION,
        wire_version: crate::desired::WIRE_VERSION,
        map_abi: remuda_abi::ABI_VERSION,
        runtimes: vec!["process".to_owned(), "docker".to_owned()],
        engine: "hollow".to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        features: FEATURES.map(str::to_owned).into(),
        ..HostFacts::default()
    };
    let uplinks = Uplinks {
        names: Vec::new(),
        underlay_ip: ip,
        underlay_ip6: None,
        frontend_ips: vec![ip],
        frontend_ips6: Vec::new(),
        mtu: UPLINK_MTU_BYTES,
    };
    let options = AgentOptions { data_dir: options.data_dir.join(&name), name, ..options.clone() };
    (Host { options, uplinks, engine: None }, facts)
}

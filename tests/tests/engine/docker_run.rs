//! Compares a container's files, mounts and settings with those that `docker run` gives it.

use std::collections::BTreeSet;

use anyhow::Result;
use remuda_agent::action::UnitSpec;
use remuda_agent::observed::Gate;
use remuda_agent::runtime::Runtimes;
use remuda_api::engine::{EngineSpec, Mount, Ulimit};
use remuda_lab::engine::release::ENGINE_28;
use remuda_tests::engine::{Engine, Options};
use remuda_tests::image::BUSYBOX;

use crate::host::{Host, remove, run, said, script, shared, spec, with_holder, words};

const DESCRIBE: &str = include_str!("describe.sh");
/// What every container has. Remuda drops `NET_RAW` on purpose.
const BASE_FLAGS: &str = "--cap-drop NET_RAW";
const NETWORK_FLAGS: &str = "--network none --dns 169.254.169.250 --dns-search . --dns-option ndots:0";
/// The equivalent of [`with_options`].
const OPTION_FLAGS: &str = "--user app --workdir /data --domainname example.test --add-host db:10.1.2.3 --read-only --init \
    --dns-option timeout:1 --sysctl net.core.somaxconn=77 --sysctl kernel.shmmax=1000000 --cap-add SYS_NICE --group-add 7 \
    --ulimit nofile=512:1024 --shm-size 8m --oom-score-adj 100 --memory 64m --cpus 0.5 --pids-limit 50 \
    --mount type=tmpfs,target=/tmp,tmpfs-size=1m --mount type=volume,target=/data";

fn with_options(spec: UnitSpec) -> UnitSpec {
    let mount = |kind: &str, target: &str| Mount { kind: kind.into(), target: target.into(), ..Mount::default() };
    let engine = EngineSpec {
        domainname: "example.test".into(),
        extra_hosts: words(&["db:10.1.2.3"]),
        read_only: true,
        init: true,
        dns_opt: words(&["ndots:0", "timeout:1"]),
        sysctls: words(&["net.core.somaxconn=77", "kernel.shmmax=1000000"]),
        cap_add: words(&["SYS_NICE"]),
        group_add: words(&["7"]),
        ulimits: vec![Ulimit { name: "nofile".into(), soft: 512, hard: 1024 }],
        shm_bytes: 8 << 20,
        oom_score_adj: 100,
        mounts: vec![Mount { tmpfs_bytes: 1 << 20, ..mount("tmpfs", "/tmp") }, mount("volume", "/data")],
        ..EngineSpec::default()
    };
    let (user, working_dir) = ("app".into(), "/data".into());
    UnitSpec { user, working_dir, limit_memory_bytes: 64 << 20, limit_cpu_milli: 500, limit_pids: 50, engine, ..spec }
}

/// The output of [`DESCRIBE`], without the differences that do not matter.
fn facts<'a>(lines: impl Iterator<Item = &'a str>, major_version: u32) -> BTreeSet<String> {
    // Before Engine 26, Docker turns IPv6 off even on loopback. A container behind a gate has it on every engine.
    let is_about_ipv6 = |line: &str| line.contains("disable_ipv6") || line.contains("inet6");
    let is_compared = |line: &&str| !line.contains("/dev/remuda-gate") && (major_version >= 26 || !is_about_ipv6(line));
    lines.filter(is_compared).map(|line| line.trim_end().replace("::0\t", "::\t")).collect()
}

/// Runs [`DESCRIBE`] as `unit`, and with `docker run` and `flags`.
async fn compare(engine: &Engine, runtimes: &Runtimes, unit: UnitSpec, gate: Gate, flags: &str) -> Result<()> {
    let (name, major_version) = (unit.name.clone(), engine.major_version()?);
    let ours = facts(said(runtimes, unit).await?.iter().map(String::as_str), major_version);
    assert_eq!(runtimes.observe().await[&name].gate, gate);
    remove(runtimes, &name).await?;

    let mut args = vec!["run", "--rm", "--env", "GREETING=hello there"];
    args.extend(BASE_FLAGS.split(' ').chain(flags.split_whitespace()).chain([BUSYBOX, "sh", "-c", DESCRIBE]));
    let dockers = facts(engine.docker(&args)?.lines(), major_version);
    assert!(dockers.contains("/etc/hostname: mail") && dockers.contains("name: mail"), "{dockers:#?}");
    let (missing, surplus): (Vec<_>, Vec<_>) =
        (dockers.difference(&ours).collect(), ours.difference(&dockers).collect());
    assert!(
        missing.is_empty() && surplus.is_empty(),
        "Engine {major_version}, gate {gate:?}, {flags}\nonly with Docker: {missing:#?}\nonly with Remuda: {surplus:#?}"
    );
    Ok(())
}

async fn compare_all(engine: &Engine) -> Result<()> {
    let host = Host::of(engine)?;
    let runtimes = host.runtimes().await?;
    let plain = UnitSpec { hostname: "mail".into(), ..script("web-1", DESCRIBE) };
    let flags = format!("{NETWORK_FLAGS} --hostname mail");
    compare(engine, &runtimes, plain.clone(), Gate::Stopped, &flags).await?;
    let all_flags = format!("{flags} {OPTION_FLAGS}");
    compare(engine, &runtimes, with_options(plain.clone()), Gate::Stopped, &all_flags).await?;
    compare(engine, &runtimes, with_holder(with_options(plain.clone())), Gate::Unused, &all_flags).await?;

    run(&runtimes, UnitSpec { hostname: "mail".into(), ..spec("main-1", &["sleep", "1000"]) }).await?;
    let sidekick = UnitSpec { network_mode: "shared".into(), beside: "main-1".into(), ..plain };
    compare(engine, &runtimes, sidekick, Gate::Unused, &flags).await?;
    remove(&runtimes, "main-1").await?;

    // In the host's UTS namespace, Docker still writes the start of the container's ID to the file.
    let mut unnamed = script("web-1", "cat /etc/hostname");
    unnamed.engine.uts_mode = "host".into();
    assert_eq!(said(&runtimes, unnamed).await?, [engine.inspect("web-1", "{{.Config.Hostname}}")?]);
    remove(&runtimes, "web-1").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_is_the_same_as_with_docker_run() -> Result<()> {
    let engine = shared().await?;
    compare_all(&engine).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_is_the_same_as_with_docker_run_on_engine_28_or_newer() -> Result<()> {
    let engine =
        Engine::start(Options { release: Some(&ENGINE_28), has_containerd_store: true, ..Options::default() })?;
    assert!(engine.major_version()? >= 28);
    compare_all(&engine).await
}

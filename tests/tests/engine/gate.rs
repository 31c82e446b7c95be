//! Containers that start behind a gate, without a holder.

use anyhow::{Context, Result};
use remuda_agent::action::UnitSpec;
use remuda_agent::observed::{Gate, UnitState};
use remuda_tests::engine::{Engine, Options};

use crate::host::{
    Host, create, exit_of, line, lines, pid_of, remove, run, said, script, shared, spec, start, stop, until,
    with_holder,
};

fn containers(engine: &Engine, host: &Host) -> Result<String> {
    let filter = format!("label=io.remuda.node={}", host.node_id);
    engine.docker(&["ps", "--all", "--format", "{{.Names}}", "--filter", &filter])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_application_waits_for_its_start_across_restarts_of_the_agent_and_by_hand() -> Result<()> {
    let engine = shared().await?;
    for has_init in [false, true] {
        let host = Host::of(&engine)?;
        let mut web = script("web-1", "echo started as $$; exec sleep 1000");
        web.engine.init = has_init;
        let first = host.runtimes().await?;
        assert_eq!(create(&first, web).await?.state, UnitState::Created);
        assert_eq!(containers(&engine, &host)?.trim(), "web-1");
        let namespace = std::fs::read_link(first.namespace("web-1").context("no namespace")?)?;
        assert_ne!(namespace, std::fs::read_link("/proc/self/ns/net")?);
        drop(first);

        let second = host.runtimes().await?;
        assert_eq!(second.observe().await["web-1"].state, UnitState::Created);
        assert_eq!(lines(&second, "web-1", 0).await?, []);
        let pid = pid_of(&start(&second, "web-1").await?)?;
        assert_eq!(std::fs::read_link(format!("/proc/{pid}/ns/net"))?, namespace);
        line(&second, "web-1", if has_init { "started as" } else { "started as 1" }).await?;

        // The new namespace is not connected, so the application must not run yet.
        engine.docker(&["restart", "-t", "0", "web-1"])?;
        until(&second, "web-1", |unit| unit.is_some_and(|unit| unit.state == UnitState::Created)).await?;
        assert_eq!(lines(&second, "web-1", 0).await?.len(), 1);
        assert_ne!(pid_of(&start(&second, "web-1").await?)?, pid);
        remove(&second, "web-1").await?;
        assert_eq!(containers(&engine, &host)?, "");
        assert!(!std::path::Path::new(&host.memory()).exists());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_sees_the_same_with_a_gate_as_with_a_holder() -> Result<()> {
    let engine = shared().await?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let look = "grep -v -e '^#' -e '^$' /etc/resolv.conf | sort; cat /etc/hosts /etc/hostname; hostname -f; env | sort; \
                grep -e ^Cap -e ^SigBlk -e ^SigIgn -e ^Seccomp: /proc/1/status; ls /proc/self/fd; umask; \
                stat -c '%a %u' /etc/hosts /etc/resolv.conf; touch /etc/hosts 2>/dev/null; echo $?; \
                cat /proc/sys/net/core/somaxconn /proc/sys/net/ipv4/ping_group_range";
    for (user, is_read_only) in [("", false), ("", true), ("app", false)] {
        let mut web = UnitSpec { user: user.into(), dns_search: vec!["example.test".into()], ..script("web-1", look) };
        (web.engine.domainname, web.engine.read_only) = ("example.test".into(), is_read_only);
        web.engine.extra_hosts = vec!["db:10.1.2.3".into(), "six:2001:db8::1".into()];
        (web.engine.sysctls, web.engine.dns_opt) = (vec!["net.core.somaxconn=77".into()], vec!["timeout:1".into()]);
        let mut seen = Vec::new();
        for (spec, gate) in [(web.clone(), Gate::Stopped), (with_holder(web), Gate::Unused)] {
            // Engine 28 writes the address `fe00::0` as `fe00::`.
            let lines = said(&runtimes, spec).await?;
            seen.push(Vec::from_iter(lines.iter().map(|line| line.replace("::0\t", "::\t"))));
            assert_eq!(runtimes.observe().await["web-1"].gate, gate);
            remove(&runtimes, "web-1").await?;
        }
        assert_eq!(seen[0], seen[1], "user {user:?}, read-only {is_read_only}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_with_a_holder_is_adopted_and_keeps_it() -> Result<()> {
    let engine = shared().await?;
    let host = Host::of(&engine)?;
    let web = || spec("web-1", &["sleep", "1000"]);
    let before = run(&host.runtimes().await?, with_holder(web())).await?;
    let runtimes = host.runtimes().await?;
    assert_eq!(runtimes.observe().await["web-1"], before);
    let id = engine.inspect("web-1", "{{.Id}}")?;
    engine.docker(&["kill", "web-1", "web-1.hold"])?;
    until(&runtimes, "web-1", |unit| unit.is_some_and(|unit| !unit.can_start)).await?;
    exit_of(&runtimes, "web-1").await?;
    assert_eq!(run(&runtimes, web()).await?.gate, Gate::Unused);
    assert_eq!(engine.inspect("web-1", "{{.Id}}")?, id);
    remove(&runtimes, "web-1").await?;
    assert_eq!(containers(&engine, &host)?, "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_and_waiting_containers_start_again_after_docker_has_stopped_them() -> Result<()> {
    let mut engine = Engine::start(Options::default())?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let counts = |name| script(name, "trap exit TERM; echo x >>/starts; echo run $(wc -l </starts); sleep 1000 & wait");
    run(&runtimes, counts("running-1")).await?;
    line(&runtimes, "running-1", "run 1").await?;
    create(&runtimes, counts("waiting-1")).await?;
    engine.terminate()?;
    engine.run()?;
    for (name, output) in [("running-1", "run 2"), ("waiting-1", "run 1")] {
        exit_of(&runtimes, name).await?;
        assert_eq!(runtimes.namespace(name), None);
        pid_of(&start(&runtimes, name).await?)?;
        line(&runtimes, name, output).await?;
        stop(&runtimes, name, "TERM", 1000).await?;
        remove(&runtimes, name).await?;
    }
    assert!(!std::path::Path::new(&host.memory()).exists());
    Ok(())
}

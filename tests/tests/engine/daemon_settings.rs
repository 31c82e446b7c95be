//! The daemon's log settings and SELinux labels reach the container.

use anyhow::Result;
use remuda_agent::action::UnitSpec;
use remuda_api::engine::{EngineSpec, Mount};
use remuda_lab::wait_for;
use remuda_tests::engine::{Engine, Options};

use crate::host::{Host, LIMIT, create, failure_of, shared, spec};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_container_follows_the_log_settings_of_a_restarted_daemon() -> Result<()> {
    let mut engine = Engine::start(Options::default())?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let log_config = |engine: &Engine, name| engine.inspect(name, "{{json .HostConfig.LogConfig}}");
    create(&runtimes, spec("plain-1", &["true"])).await?;
    assert_eq!(log_config(&engine, "plain-1")?, r#"{"Type":"json-file","Config":{"max-file":"3","max-size":"10m"}}"#);

    engine.terminate()?;
    wait_for("the agent notices", LIMIT, || Ok(runtimes.trouble()))?;
    std::fs::write(engine.data().with_file_name("daemon.json"), r#"{"log-opts": {"max-size": "1g"}}"#)?;
    engine.run()?;
    create(&runtimes, spec("sized-1", &["true"])).await?;
    assert_eq!(log_config(&engine, "sized-1")?, r#"{"Type":"json-file","Config":{"max-size":"1g"}}"#);
    assert_eq!(engine.docker(&["ps", "--all", "--quiet", "--filter", "name=remuda-probe"])?, "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relabelled_bind_mount_is_not_created_if_it_must_exist() -> Result<()> {
    let engine = shared().await?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let path = runtimes.data_dir().join("disk");
    let (source, relabel) = (path.display().to_string(), "Z".into());
    let mount =
        Mount { kind: "bind".into(), source, target: "/data".into(), must_exist: true, relabel, ..Mount::default() };
    let unit =
        UnitSpec { engine: EngineSpec { mounts: vec![mount], ..EngineSpec::default() }, ..spec("label-1", &["true"]) };
    create(&runtimes, unit.clone()).await?;
    let reason = failure_of(&runtimes, "label-1").await?;
    assert!(reason.contains("bind source path does not exist") && !path.exists(), "{reason}");
    std::fs::create_dir(&path)?;
    create(&runtimes, unit).await?;
    let modes =
        engine.inspect("label-1", r#"{{range .Mounts}}{{if eq .Destination "/data"}}{{.Mode}}{{end}}{{end}}"#)?;
    assert_eq!(modes, "rw,Z");
    Ok(())
}

//! Anonymous volumes outlive their containers, and kept volumes survive `docker volume prune`.

use anyhow::{Context, Result};
use remuda_agent::action::UnitSpec;
use remuda_agent::runtime::Runtimes;
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::link::KeptVolumes;
use remuda_lab::wait_for;
use remuda_tests::engine::Engine;

use crate::host::{Host, LIMIT, prune_volumes, remove, said, script, shared};

const IMAGE: &str = "localhost/with-volume:1";

/// Appends `word` to a file in an image's volume, an anonymous one and a named one. Returns their contents.
async fn append(runtimes: &Runtimes, name: &str, word: &str) -> Result<Vec<String>> {
    let mount = |source: &str, target: &str| Mount {
        kind: "volume".into(),
        source: source.into(),
        target: target.into(),
        ..Mount::default()
    };
    let engine = EngineSpec { mounts: vec![mount("", "/own"), mount("kept_data", "/named")], ..EngineSpec::default() };
    let text = format!("for d in /image /own /named; do echo -n {word} >>$d/f; cat $d/f; echo; done");
    let contents = said(runtimes, UnitSpec { image: IMAGE.into(), engine, ..script(name, &text) }).await?;
    remove(runtimes, name).await?;
    Ok(contents)
}

/// The volumes that have a keeper.
fn protected(engine: &Engine) -> Result<Vec<String>> {
    let names = engine.docker(&["ps", "--all", "--format", "{{.Names}}", "--filter", "label=io.remuda.keeper"])?;
    Ok(names.lines().map(|name| name.trim_start_matches("remuda-keep-").to_owned()).collect())
}

/// A new agent with this list of volumes. Leaving ends the old one's work and removes its keepers.
async fn restarted(host: &Host, old: Runtimes, ledger: &[u8]) -> Result<Runtimes> {
    old.leave().await?;
    std::fs::write(old.data_dir().join("volumes.json"), ledger)?;
    host.runtimes().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_gets_its_anonymous_volumes_again_until_they_are_retired() -> Result<()> {
    let engine = shared().await?;
    engine.import(IMAGE, &["VOLUME /image/"])?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let others = protected(&engine)?;
    let own =
        || Ok::<Vec<_>, anyhow::Error>(protected(&engine)?.into_iter().filter(|name| !others.contains(name)).collect());
    assert_eq!(append(&runtimes, "db-1", "a").await?, ["a", "a", "a"]);
    let first = own()?;
    prune_volumes(&engine)?;
    assert_eq!(append(&runtimes, "db-1b", "b").await?, ["ab", "ab", "ab"]);
    assert_eq!(append(&runtimes, "db-2", "c").await?, ["c", "c", "abc"]);

    // A restarted agent knows the volumes without their keepers, and protects them again.
    let path = runtimes.data_dir().join("volumes.json");
    let ledger = std::fs::read(&path)?;
    let runtimes = restarted(&host, runtimes, &ledger).await?;
    runtimes.keep_volumes(Some(&KeptVolumes { named: vec!["kept_data".into()], retired: Vec::new() }));
    wait_for("five volumes are protected", LIMIT, || Ok((own()?.len() == 5).then_some(())))?;
    assert_eq!(append(&runtimes, "db-1", "d").await?, ["abd", "abd", "abcd"]);

    runtimes.keep_volumes(Some(&KeptVolumes { named: Vec::new(), retired: first.clone() }));
    wait_for("the named volume is released", LIMIT, || Ok((own()?.len() == 4).then_some(())))?;
    assert_eq!(append(&runtimes, "db-1", "e").await?, ["e", "e", "abcde"]);
    runtimes.remove_volume("kept_data").await?;
    let retired: Vec<&String> = first.iter().filter(|name| *name != "kept_data").collect();
    let exists = |name: &str| engine.docker(&["volume", "inspect", name]).is_ok();
    assert!(retired.len() == 2 && retired.iter().all(|name| exists(name)), "{retired:?}");

    // The period of one retired volume is over.
    let mut ledger: serde_json::Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    *ledger["retired"].get_mut(retired[0]).context("it is retired")? = 1.into();
    let runtimes = restarted(&host, runtimes, ledger.to_string().as_bytes()).await?;
    let is_released = || Ok(own()?.contains(retired[1]) && !std::fs::read_to_string(&path)?.contains(retired[0]));
    wait_for("the expired volume is released", LIMIT, || is_released().map(|is| is.then_some(())))?;
    assert!(exists(retired[0]), "only its owner deletes a volume");
    prune_volumes(&engine)?;
    assert!(!exists(retired[0]), "the expired volume was not pruned");
    assert!(exists(retired[1]), "a protected volume was pruned");
    runtimes.leave().await?;
    Ok(())
}

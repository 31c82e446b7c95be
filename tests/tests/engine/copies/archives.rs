//! Export and import.

use anyhow::Result;
use remuda_agent::volumes::Input;
use remuda_api::volume::task::{Request, Source};
use remuda_tests::engine::Options;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, install, shell};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_replaces_a_volume_only_if_it_is_whole_and_stays_inside() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let db = rig.create("db", FIXTURE)?;
    let exported = fingerprint(rig.data("db"))?;
    let archive = rig.request(Request::Export { source: Source::Live(vec![db.clone()]) }, Vec::new()).await?;
    shell(&rig.data("db"), "echo later >later")?;
    let replaced = fingerprint(rig.data("db"))?;
    rig.import("new", "db", &archive).await?;
    for _ in 0..2 {
        rig.run(install("new", db.clone(), "old")).await?;
        assert_eq!(fingerprint(rig.data("db"))?, exported);
        assert_eq!(fingerprint(rig.copy("old", "db")?)?, replaced);
    }

    let work = rig.engine.data().join("work");
    std::fs::create_dir(&work)?;
    shell(
        &work,
        "mkdir outside; echo a >a; echo b >b; ln -s \"$PWD/outside\" link; tar -cf plain a b; gzip -k plain
        tar -cf links link; tar -rf links --transform s,a,link/a, a; tar -cPf dots --transform s,a,../a, a",
    )?;
    let read = |name: &str| std::fs::read(work.join(name));
    let (plain, gzip) = (read("plain")?, read("plain.gz")?);
    for (damaged, error) in [
        (&[][..], "empty"),
        (&[0; 10240], "empty"),
        (&plain[..1024], "truncated"),
        (&plain[..1600], "damaged"),
        (&gzip[..gzip.len() - 4], "damaged"),
        (&[7; 10240], "not a tar archive"),
        (&[b"\xfd7zXZ\0", &[7; 10240][..]].concat(), "decompress it first"),
        (&read("links")?, "damaged"),
        (&read("dots")?, "damaged"),
    ] {
        assert_fails(rig.import("bad", "db", damaged).await, error);
    }
    let request = Request::Import { copy: "bad".into(), volume: "db".into() };
    assert_fails(rig.request(request, vec![Input::Bytes(plain)]).await, "interrupted");
    assert_fails(rig.import("bad", "../db", &gzip).await, "not the name of a volume");
    assert_fails(rig.import("old", "db", &gzip).await, "was the data of a volume");
    assert_eq!((rig.copies().len(), shell(&work, "ls outside")?.as_str()), (1, ""));

    // This archive has no entry for the root, which keeps its owner and mode.
    rig.import("gzip", "db", &gzip).await?;
    rig.run(install("gzip", db, "older")).await?;
    assert_eq!(shell(&rig.data("db"), "stat -c %u:%a .; ls")?, "1234:710\na\nb\n");
    Ok(())
}

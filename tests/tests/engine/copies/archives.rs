//! Export and import.

use std::path::Path;

use anyhow::{Context, Result};
use remuda_agent::volumes::Input;
use remuda_api::volume::task::{Request, Source, Work};
use remuda_tests::engine::Options;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, install, shell, volume};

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
    let request = Request::Import { copy: "bad".into(), volume: "db".into(), directory: None };
    assert_fails(rig.request(request, vec![Input::Bytes(plain)]).await, "interrupted");
    assert_fails(rig.import("bad", "../db", &gzip).await, "not the name of a volume");
    assert_fails(rig.import("old", "db", &gzip).await, "was the data of a volume");
    assert_eq!((rig.copies().len(), shell(&work, "ls outside")?.as_str()), (1, ""));

    // This archive has no entry for the root, which keeps its owner and mode.
    rig.import("gzip", "db", &gzip).await?;
    rig.run(install("gzip", db, "older")).await?;
    assert_eq!(shell(&rig.data("db"), "stat -c %u:%a .; ls")?, "1234:710\na\nb\n");

    an_export_is_plain_tar_with_a_checksum(&rig, &work, &archive).await?;
    a_directory_of_an_archive_becomes_the_volume(&rig, &work).await?;
    an_old_copy_is_installed_volume_by_volume(&rig).await
}

async fn an_export_is_plain_tar_with_a_checksum(rig: &Rig, work: &Path, archive: &[u8]) -> Result<()> {
    std::fs::write(work.join("export"), archive)?;
    // A released agent passes --ignore-zeros.
    for (name, option) in [("unpacked", ""), ("released", "--ignore-zeros")] {
        let unpack =
            format!("mkdir {name}; tar -xpf export -C {name} --acls --xattrs --xattrs-include='*' {option} 2>&1");
        assert_eq!(shell(work, &unpack)?, "");
        assert_eq!(fingerprint(work.join(name))?, fingerprint(rig.copy("older", "db")?)?);
    }
    let find = |text: &[u8]| archive.windows(text.len()).rposition(|window| window == text).context("not found");
    let (trailer, end) = (find(b"pax_global_header")?, archive.len());
    for offset in [0, 520, find(b"one\n")?, trailer - 1, trailer, trailer + 520, trailer + 560, end - 1] {
        let mut altered = archive.to_vec();
        altered[offset] ^= 1;
        assert_fails(rig.import("bad", "db", &altered).await, "damaged");
    }
    for cut in [&archive[..trailer], &archive[..end - 512], &archive[1024..]] {
        assert_fails(rig.import("bad", "db", cut).await, "the archive is");
    }
    shell(work, "gzip -k export; sed 's/one$/two/' export | gzip >altered.gz; tar -cf outer export")?;
    assert_fails(rig.import("bad", "db", &std::fs::read(work.join("altered.gz"))?).await, "checksum does not match");
    assert!(rig.copy("bad", "db").is_err());
    for whole in ["export.gz", "outer"] {
        rig.import("whole", "db", &std::fs::read(work.join(whole))?).await?;
    }
    Ok(())
}

async fn a_directory_of_an_archive_becomes_the_volume(rig: &Rig, work: &Path) -> Result<()> {
    shell(
        work,
        "mkdir -p backup/dätä; echo row >backup/first; ln backup/first backup/dätä/table; chown 7 backup/dätä
        chmod 750 backup/dätä; ln -s /etc backup/out; tar --sort=name -cf nested ./backup/first ./backup",
    )?;
    let archive = std::fs::read(work.join("nested"))?;
    for path in ["absent", "backup/first", "backup/out", "backup/out/ssl"] {
        assert_fails(rig.import_directory("part", "db", Some(path), &archive).await, "has no directory");
    }
    assert_fails(rig.import_directory("part", "db", Some("backup/../.."), &archive).await, "is not the path");
    rig.import_directory("part", "db", Some("/backup/dätä/"), &archive).await?;
    rig.run(install("part", volume("db", "1"), "oldest")).await?;
    assert_eq!(shell(&rig.data("db"), "stat -c %u:%a .; ls; cat table")?, "7:750\ntable\nrow\n");
    Ok(())
}

async fn an_old_copy_is_installed_volume_by_volume(rig: &Rig) -> Result<()> {
    let volumes = [rig.create("db1", "echo before >file")?, rig.create("db2", "echo before >file")?];
    for retired in &volumes {
        rig.run(Work::Retire { volume: retired.clone(), old: "both".into() }).await?;
    }
    rig.create("db1", "echo after >file")?;
    let read = |directory: std::path::PathBuf| std::fs::read_to_string(directory.join("file"));
    for reverted in &volumes {
        assert_fails(rig.run(Work::Discard { copy: "both".into() }).await, "only a user can remove it");
        for _ in 0..2 {
            rig.run(install("both", reverted.clone(), "undone")).await?;
            assert_eq!(read(rig.data(&reverted.name))?, "before\n");
        }
    }
    assert!(rig.copy("both", "db1").is_err());
    assert!(rig.copies().iter().any(|copy| copy.id == "undone" && copy.is_old));
    assert_eq!(read(rig.copy("undone", "db1")?)?, "after\n");
    Ok(())
}

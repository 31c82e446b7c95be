//! Moves and standby copies.

use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use remuda_api::volume::task::{Grant, Request, Source, Work};
use remuda_api::volume::{STORE_VOLUME, TRANSFER_PORT};
use remuda_lab::{process, wait_for};
use remuda_tests::engine::Options;
use remuda_tests::image::BUSYBOX;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, install, shell, snapshot, volume};

/// Changes that keep the size and time, or that change the type.
const CHANGES: &str = "echo SAME >same && touch -d '2001-02-03 04:05:06.123456789' same
    rm -r 'a b' link absolute && echo file >'a b' && mkdir absolute && echo new >absolute/new && echo more >>sparse";

fn grant() -> Grant {
    Grant("ab".repeat(32))
}

fn receive(copy: &str, base: Option<&str>) -> Work {
    Work::Receive { copy: copy.into(), volumes: vec!["db".into()], grant: grant(), base: base.map(String::from) }
}

fn send(rig: &Rig, source: Source, into: &str, limit_bytes_per_s: u64) -> Work {
    Work::Send { source, peer: rig.address.to_string(), into: into.into(), grant: grant(), limit_bytes_per_s }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_moves_with_all_attributes_and_its_old_data_is_kept() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let db = vec![rig.create("db", FIXTURE)?];
    rig.set_stored(false);
    let live = rig.assign(&send(&rig, Source::Live(db.clone()), "new", 0));
    assert!(rig.waiting(&live).await?.contains("cannot be stored"));
    assert!(rig.engine.docker(&["volume", "inspect", STORE_VOLUME]).is_err(), "there is no store before it is needed");
    rig.set_stored(true);
    let receiver = rig.assign(&receive("new", None));
    rig.finish(&live).await?;
    assert_eq!(fingerprint(rig.copy("new", "db")?)?, fingerprint(rig.data("db"))?);
    assert_fails(rig.run(install("new", volume("db", "1"), "old")).await, "is not complete");

    shell(&rig.data("db"), CHANGES)?;
    let expected = fingerprint(rig.data("db"))?;
    rig.engine.docker(&[
        "run",
        "--detach",
        "--name=user",
        "--network=none",
        "-v",
        "db:/db",
        BUSYBOX,
        "sleep",
        "600",
    ])?;
    assert_fails(rig.run(send(&rig, Source::Stopped(db.clone()), "new", 0)).await, "running container user");
    rig.engine.docker(&["kill", "user"])?;
    rig.run(send(&rig, Source::Stopped(db.clone()), "new", 20 << 20)).await?;
    rig.cancel(&receiver);
    assert_fails(rig.run(install("new", volume("db", "2"), "old")).await, "another volume named db");

    let retire = Work::Retire { volume: db[0].clone(), old: "old".into() };
    let retiring = rig.assign(&retire);
    assert!(rig.waiting(&retiring).await?.contains("docker rm user"));
    rig.engine.docker(&["rm", "user"])?;
    rig.finish(&retiring).await?;
    // A restarted agent repeats its tasks.
    for work in [install("new", volume("db", "2"), "unused"), retire, install("new", volume("db", "2"), "unused")] {
        rig.run(work).await?;
    }
    crate::host::prune_volumes(&rig.engine)?;
    assert_eq!([fingerprint(rig.data("db"))?, fingerprint(rig.copy("old", "db")?)?], [expected.clone(), expected]);
    let inventory = rig.runtimes.storage().and_then(|storage| storage.state().borrow().volumes.clone());
    let listed: Vec<_> =
        inventory.into_iter().flat_map(|all| all.volumes).map(|found| (found.name, found.id)).collect();
    assert_eq!(listed, [("db".to_owned(), "2".to_owned())]);
    assert!(std::net::TcpStream::connect((rig.address, TRANSFER_PORT)).is_err(), "the port is closed again");

    rig.until(|report| report.copies.as_ref()?.first()?.volumes["db"].and(report.sizes_bytes.get("db").copied()))
        .await?;
    assert_fails(rig.run(Work::Discard { copy: "old".into() }).await, "only a user");
    assert_fails(rig.run(Work::Discard { copy: "..".into() }).await, "not the ID of a copy");
    rig.request(Request::RemoveCopies { copies: vec!["old".into()], volume: "db".into() }, Vec::new()).await?;
    assert_eq!(rig.copies(), []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_copy_shares_unchanged_files_with_its_base_and_never_changes_it() -> Result<()> {
    let mut rig = Rig::start(Options::default()).await?;
    let db = [rig.create("db", &format!("echo quiet >quiet\n{FIXTURE}"))?];
    // Files count as changed for two seconds.
    tokio::time::sleep(Duration::from_millis(2100)).await;
    let (mut base, mut expected) = (None, Vec::new());
    for (copy, change) in
        [("s1", ""), ("s2", CHANGES), ("s3", "touch -r same t; echo Same >same; touch -r t same; chmod 600 quiet")]
    {
        if copy == "s3" {
            rig.restart().await?;
        }
        shell(&rig.data("db"), change)?;
        expected.push((copy, fingerprint(rig.data("db"))?));
        rig.run(snapshot("staging", &db, &[], 1000)).await?;
        let receiver = rig.assign(&receive(copy, base.replace(copy)));
        rig.run(send(&rig, Source::Copy { copy: "staging".into(), volumes: vec!["db".into()] }, copy, 0)).await?;
        rig.cancel(&receiver);
    }
    for (copy, expected) in expected {
        assert_eq!(fingerprint(rig.copy(copy, "db")?)?, expected, "{copy}");
    }
    let inode = |copy| anyhow::Ok(rig.copy(copy, "db")?.join("quiet").metadata()?.ino());
    assert_eq!(inode("s1")?, inode("s2")?);
    assert!(rig.copies().iter().all(|copy| copy.is_complete && !copy.is_old));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_does_not_fit_fails_and_frees_its_space() -> Result<()> {
    let rig = Rig::start(Options { disk_bytes: 64 << 20, ..Options::default() }).await?;
    let db = vec![rig.create("db", "head -c 36M /dev/urandom >big")?];
    assert_fails(rig.run(Work::Prepare { copy: "a".into(), volumes: db.clone() }).await, "not enough disk space");
    let archive = rig.request(Request::Export { source: Source::Live(db.clone()) }, Vec::new()).await?;
    assert_fails(rig.import("b", "db", &archive).await, "not enough disk space");
    rig.assign(&receive("c", None));
    assert_fails(rig.run(send(&rig, Source::Live(db), "c", 0)).await, "not enough disk space");
    rig.until(|report| (report.copies.as_ref()?.is_empty() && report.available_bytes? > 16 << 20).then_some(())).await
}

/// Prints the durations, which must grow linearly.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn many_files_do_not_grow_the_agent() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let db = vec![rig.create("db", "true")?];
    let peak_kib =
        || anyhow::Ok(shell("/".as_ref(), "awk '/VmHWM/ { print $2 }' /proc/$PPID/status")?.trim().parse::<u64>()?);
    let mut peaks_kib = Vec::new();
    for (copy, directories) in [("few", 20), ("many", 200)] {
        shell(
            &rig.data("db"),
            &format!("for d in $(seq {directories}); do mkdir -p $d; (cd $d; seq 1000 | xargs touch); done"),
        )?;
        let (receiver, began) = (rig.assign(&receive(copy, None)), std::time::Instant::now());
        rig.run(send(&rig, Source::Live(db.clone()), copy, 0)).await?;
        println!("{directories},000 files: first pass after {:?}", began.elapsed());
        rig.run(send(&rig, Source::Stopped(db.clone()), copy, 0)).await?;
        println!("{directories},000 files: last pass after {:?}", began.elapsed());
        rig.cancel(&receiver);
        assert_eq!(shell(&rig.copy(copy, "db")?, "find . -type f | wc -l")?.trim(), format!("{directories}000"));
        peaks_kib.push(peak_kib()?);
    }
    assert!(peaks_kib[1] < peaks_kib[0] + (8 << 10), "{peaks_kib:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_volume_of_an_old_copy_has_its_own_stack() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    rig.run(snapshot("new", &[rig.create("aa", "touch a")?, rig.create("bb", "touch b")?], &[], 1_000)).await?;
    rig.engine.docker(&["volume", "rm", "aa", "bb"])?;
    let (volumes, other_stacks) = (vec![volume("aa", "2"), volume("bb", "3")], [("bb".into(), "blog".into())]);
    let (copy, stack, old) = ("new".into(), "shop".into(), "unused".into());
    rig.run(Work::Install { copy, volumes: volumes.clone(), stack, other_stacks: other_stacks.clone().into(), old })
        .await?;
    for volume in volumes {
        rig.run(Work::Retire { volume, old: "old".into() }).await?;
    }
    let old = rig.copies().remove(0);
    assert_eq!((old.volumes.len(), old.stack.as_str(), old.other_stacks), (2, "shop", other_stacks.into()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn a_slow_deletion_succeeds_and_continues_in_the_background() -> Result<()> {
    const LIMIT: Duration = Duration::from_secs(120);
    let rig = Rig::start(Options::default()).await?;
    rig.run(Work::Retire { volume: rig.create("db", "seq 200000 | xargs touch")?, old: "old".into() }).await?;
    let store = rig.copy("old", "db")?.ancestors().nth(2).context("no store")?.to_owned();
    let stopper = std::thread::spawn(|| {
        let begin = Instant::now();
        loop {
            anyhow::ensure!(begin.elapsed() < LIMIT, "rm did not start");
            if let Some(pid) = process::volume_deleter(&[std::process::id()]) {
                return shell(&std::env::temp_dir(), &format!("kill -STOP {pid}")).map(|_| pid);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    let request = Request::RemoveCopies { copies: vec!["old".into()], volume: "db".into() };
    tokio::time::timeout(LIMIT, rig.request(request, Vec::new())).await??;
    let pid = stopper.join().expect("the thread does not panic")?;
    let is_empty = || anyhow::Ok(std::fs::read_dir(&store)?.next().is_none());
    let while_stopped = (rig.copies(), is_empty()?);
    shell(&store, &format!("kill -CONT {pid}"))?;
    assert_eq!(while_stopped, (Vec::new(), false));
    wait_for("the files are deleted", LIMIT, || Ok(is_empty()?.then_some(())))
}

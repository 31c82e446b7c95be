//! Backups with restic.

use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use remuda_api::volume::report::Outcome;
use remuda_api::volume::spec::Retention;
use remuda_api::volume::target::{Repository, Snapshot};
use remuda_api::volume::task::{Request, Work};
use remuda_lab::wait_for;
use remuda_tests::engine::Options;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, shell, snapshot};
use crate::host::{LIMIT, words};

pub const TAGS: [&str; 6] =
    ["environment:default", "stack:shop", "volume:db", "schedule:db", "fleet:f1", "generation:db:g1"];

pub async fn open(rig: &Rig, repository: &Repository) -> Result<Vec<u8>> {
    rig.request(Request::OpenRepository { repository: repository.clone() }, Vec::new()).await
}

pub async fn list(rig: &Rig, repository: &Repository) -> Result<Vec<Snapshot>> {
    let lines = rig.request(Request::Snapshots { repository: repository.clone(), tags: words(&TAGS[..2]) }, Vec::new());
    String::from_utf8(lines.await?)?.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

pub async fn backup(rig: &Rig, repository: &Repository, tags: &[&str]) -> Result<String> {
    let (repository, volumes, tags) = (repository.clone(), words(&["db"]), words(tags));
    let work = Work::Backup { copy: "c".into(), volumes, repository, tags, limit_bytes_per_s: 50 << 20 };
    rig.run(work).await?.snapshot.context("no snapshot")
}

pub fn restore(repository: &Repository, snapshot: &str, volume: &str) -> Work {
    let volumes = vec![(volume.to_owned(), "other".to_owned())];
    Work::Restore { copy: "r".into(), repository: repository.clone(), snapshot: snapshot.into(), volumes }
}

pub async fn check(rig: &Rig, repository: &Repository, snapshots: &[&str], read_bytes: Option<u64>) -> Result<Outcome> {
    rig.run(Work::Check { repository: repository.clone(), snapshots: words(snapshots), read_bytes }).await
}

pub fn forget(repository: &Repository, snapshots: &[&str], tags: &[&str]) -> Work {
    Work::Forget { repository: repository.clone(), snapshots: words(snapshots), tags: words(tags) }
}

/// Creates the repository, backs up a volume, restores it, and returns the snapshot's ID.
pub async fn round_trip(rig: &Rig, repository: &Repository) -> Result<String> {
    rig.run(snapshot("c", &[rig.create("db", FIXTURE)?], &[], 1000)).await?;
    open(rig, repository).await?;
    // The snapshot has labels, as on a host with SELinux. The restored files must not.
    shell(&rig.copy("c", "db")?, "setfattr -n security.selinux -v system_u:object_r:other_t:s0 . dir same")?;
    let id = backup(rig, repository, &TAGS).await?;
    rig.run(restore(repository, &id, "db")).await?;
    assert_eq!(fingerprint(rig.copy("r", "other")?)?, fingerprint(rig.data("db"))?);
    Ok(id)
}

pub fn directory(rig: &Rig) -> Repository {
    let location = rig.engine.data().join("repository").display().to_string();
    Repository { location, password: "right".into(), ..Repository::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_all_attributes_and_has_the_time_of_its_copy() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let repository = directory(&rig);
    assert_fails(list(&rig, &repository).await, "no repository exists there");
    let id = round_trip(&rig, &repository).await?;
    let [found] = &list(&rig, &repository).await?[..] else { panic!("there is one snapshot") };
    assert_eq!(
        (&found.id, found.host.as_str(), found.stack.as_deref(), found.is_scheduled),
        (&id, "h1", Some("shop"), true)
    );
    let time_ms = shell("/".as_ref(), &format!("date -d {} +%s%3N", found.time))?;
    assert_eq!(time_ms.trim().parse::<u64>()?, rig.copies()[0].time_ms);
    assert_eq!((found.fleet.as_deref(), found.generations["db"].as_str()), (Some("f1"), "g1"));
    let wrong = Repository { password: "wrong".into(), ..repository.clone() };
    assert_fails(check(&rig, &wrong, &[], Some(0)).await, "the password is wrong");
    for (directory, expected) in [(repository.location.as_str(), "true"), ("/usr", "false"), ("/absent", "false")] {
        let answer = rig.request(Request::HasRepository { directory: directory.into() }, Vec::new()).await?;
        assert_eq!(answer, expected.as_bytes());
    }
    shell(repository.location.as_ref(), "rm $(ls -S data/*/* | head -n 1)")?;
    let checked = check(&rig, &repository, &[&id, "abcdef"], Some(1 << 20)).await?;
    assert_eq!(checked.missing, ["abcdef"]);
    assert!(checked.damage.context("no damage")?.contains("does not exist"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn a_check_finds_altered_data_and_ignores_backups_and_prunes() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let repository = directory(&rig);
    open(&rig, &repository).await?;
    assert_eq!(check(&rig, &repository, &[], Some(1 << 20)).await?, Outcome::default());
    rig.run(snapshot("c", &[rig.create("db", "head -c 2M /dev/urandom >table")?], &[], 1000)).await?;
    let id = backup(&rig, &repository, &TAGS).await?;
    let path = std::path::PathBuf::from(&repository.location);
    let (other_fleet, pack) = (path.clone(), shell(&path, "ls -S data/*/* | head -n 1")?);
    let churn = tokio::task::spawn_blocking(move || {
        shell(
            &other_fleet,
            "export RESTIC_PASSWORD=right RESTIC_REPOSITORY=.; for round in 1 2 3 4; do
            head -c 1M /dev/urandom | restic --no-cache backup --stdin --tag other
            restic --no-cache forget --tag other --keep-last 1 --prune; done",
        )
    });
    while !churn.is_finished() {
        assert_eq!(check(&rig, &repository, &[&id], Some(0)).await?, Outcome::default());
    }
    churn.await??;

    shell(&path, &format!("dd if=/dev/zero bs=64 count=1 seek=9 conv=notrunc of={pack}"))?;
    assert_eq!(check(&rig, &repository, &[&id], Some(0)).await?.damage, None);
    assert!(check(&rig, &repository, &[&id], Some(u64::MAX)).await?.damage.is_some());
    shell(&path, "rm index/*")?;
    assert!(check(&rig, &repository, &[&id], Some(1 << 20)).await?.damage.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn retention_passes_a_stale_lock_and_a_full_or_damaged_repository_is_explained() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let repository = directory(&rig);
    shell(&rig.engine.data(), "mkdir repository; mount -t tmpfs -o size=4m tmpfs repository")?;
    round_trip(&rig, &repository).await?;
    let manual = backup(&rig, &repository, &TAGS[..3]).await?;
    rig.run(snapshot("c", &[super::rig::volume("db", "1")], &[], 1000)).await?;
    let newest = backup(&rig, &repository, &TAGS).await?;
    let path = std::path::Path::new(&repository.location);
    shell(
        path,
        "mkfifo ../input; RESTIC_PASSWORD=right restic -r . --no-cache backup --stdin <>../input >/dev/null 2>&1 &
        until ls locks | grep -qx '[0-9a-f]*'; do sleep 0.1; done; kill -9 $!; wait",
    )?;
    let keep = Retention { last: 1, ..Retention::default() };
    rig.run(Work::Prune { repository: repository.clone(), tags: words(&TAGS), keep }).await?;
    assert_eq!(
        list(&rig, &repository).await?.into_iter().map(|found| found.id).collect::<Vec<_>>(),
        [manual, newest.clone()]
    );

    assert_fails(rig.run(restore(&repository, &newest, "absent")).await, "has no volume absent");
    assert_fails(rig.run(restore(&repository, "abcdef", "db")).await, "no readable snapshot");
    shell(&rig.copy("c", "db")?, "head -c 8M /dev/urandom >big")?;
    assert_fails(backup(&rig, &repository, &TAGS).await, "a disk is full");
    shell(path, "for pack in data/*/*; do dd if=/dev/zero of=$pack bs=64 count=1 conv=notrunc; done")?;
    assert_fails(rig.run(restore(&repository, &newest, "db")).await, "damaged");
    assert_eq!(rig.copies().len(), 1, "the partial copy is gone");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn sftp_uses_only_the_given_key_and_known_hosts() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let (data, address) = (rig.engine.data(), rig.address);
    shell(&data, "mkdir -p /run/sshd; for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done")?;
    let read = |name: &str| std::fs::read_to_string(data.join(name));
    let mut server = Command::new("/usr/sbin/sshd");
    server.args(["-D", "-f/dev/null", "-oStrictModes=no", "-oPidFile=none", "-oSubsystem=sftp internal-sftp"]);
    server
        .arg(format!("-oListenAddress={address}:2222"))
        .arg(format!("-oAuthorizedKeysFile={}/user.pub", data.display()));
    let mut server = server.arg("-h").arg(data.join("host")).stdin(Stdio::null()).spawn()?;
    let known = |key: String| Some(format!("[{address}]:2222 {key}"));
    let repository = Repository {
        location: format!("sftp://root@{address}:2222/{}", directory(&rig).location),
        ssh_key: Some(read("user")?.trim().to_owned()),
        known_hosts: known(read("host.pub")?),
        ..directory(&rig)
    };
    wait_for("sshd listens", LIMIT, || Ok(std::net::TcpStream::connect((address, 2222)).ok()))?;
    let restored = round_trip(&rig, &repository).await;
    let other_server = open(&rig, &Repository { known_hosts: known(read("user.pub")?), ..repository.clone() }).await;
    let other_key = open(&rig, &Repository { ssh_key: Some(read("host")?), ..repository.clone() }).await;
    server.kill()?;
    server.wait()?;
    restored?;
    // restic does not always pass on the message of ssh.
    let causes = [
        (other_server, "cannot be verified"),
        (other_key, "is denied"),
        (open(&rig, &repository).await, "unreachable"),
    ];
    for (outcome, cause) in causes {
        let error = outcome.expect_err(cause).to_string();
        assert!(error.contains(cause) || error.contains("the SFTP connection failed"), "{error}");
    }
    Ok(())
}

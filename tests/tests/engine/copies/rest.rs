//! Backups to restic's REST protocol, which rclone serves.

use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use remuda_api::volume::report::Outcome;
use remuda_api::volume::target::{REST_VARIABLES, Repository};
use remuda_lab::wait_for;
use remuda_tests::engine::Options;
use remuda_tests::image::BUSYBOX;

use super::backups::{TAGS, backup, check, directory, forget, list, open, round_trip};
use super::disks::direct_backup;
use super::rig::{Rig, assert_fails, shell, volume};
use crate::host::LIMIT;

/// Most of it needs encoding in a URL.
const PASSWORD: &str = "s3cret/@:%# ?";

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn with_password(repository: &Repository, password: &str) -> Repository {
    let variables = REST_VARIABLES.iter().zip(["host", password]).map(|(name, value)| (name.to_string(), value.into()));
    Repository { variables: variables.collect(), ..repository.clone() }
}

fn serve(rig: &Rig, port: u16, options: &[&str]) -> Result<(Server, Repository)> {
    let (address, data) = (format!("{}:{port}", rig.address), rig.engine.data());
    let mut rclone = Command::new("rclone");
    rclone.args(["serve", "restic", "--config=", "--cache-objects=false", "--cert=cert.pem", "--key=key.pem"]);
    rclone.args(["--addr", &address, "--user=host", "--pass", PASSWORD]).args(options).arg("served");
    let server = Server(rclone.current_dir(&data).stdin(Stdio::null()).spawn()?);
    wait_for("rclone listens", LIMIT, || Ok(std::net::TcpStream::connect(&address).ok()))?;
    let ca_certificate = Some(std::fs::read_to_string(data.join("cert.pem"))?);
    let repository = Repository { location: format!("rest:https://{address}/r"), ca_certificate, ..directory(rig) };
    Ok((server, with_password(&repository, PASSWORD)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn an_append_only_server_takes_backups_and_only_another_one_deletes_them() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let certificate = format!(
        "mkdir served; openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=rest \
         -addext subjectAltName=IP:{}",
        rig.address
    );
    shell(&rig.engine.data(), &certificate)?;
    let ((server, hosts), (_other, pruning)) = (serve(&rig, 8000, &["--append-only"])?, serve(&rig, 8001, &[])?);
    let first = round_trip(&rig, &hosts).await?;
    let error = open(&rig, &with_password(&hosts, "n0t/right")).await.expect_err("it is wrong").to_string();
    assert!(error.contains("access is denied") && !error.contains("n0t"), "{error}");
    assert_fails(open(&rig, &Repository { ca_certificate: None, ..hosts.clone() }).await, "cannot be verified");
    assert_fails(rig.run(forget(&hosts, &[&first], &TAGS)).await, "credentials for pruning");

    // A killed prune leaves an exclusive lock.
    let path = rig.engine.data().join("served/r");
    shell(
        &path,
        "until ls locks | grep -qx '[0-9a-f]*'; do RESTIC_PASSWORD=right restic -r . --no-cache check >/dev/null 2>&1 &
        while kill -0 $! && ! ls locks | grep -qx '[0-9a-f]*'; do :; done; kill -9 $! || :; wait; done",
    )?;
    assert_eq!(check(&rig, &hosts, &[&first], Some(1 << 20)).await?, Outcome::default());
    let manual = backup(&rig, &hosts, &TAGS[..3]).await?;
    for _ in 0..2 {
        rig.run(forget(&pruning, &[&first, &manual], &TAGS)).await?;
    }
    assert_eq!(list(&rig, &hosts).await?.into_iter().map(|found| found.id).collect::<Vec<_>>(), [manual.as_str()]);

    shell(&rig.data("db"), "head -c 2M /dev/urandom >table")?;
    let slow = rig.assign(&direct_backup(&hosts, &volume("db", "1"), 256 << 10));
    wait_for("the upload starts", LIMIT, || Ok(path.join("locks").read_dir()?.next().map(drop)))?;
    rig.engine.docker(&["run", "--network=none", "-v", "db:/d", BUSYBOX, "sleep", "0"])?;
    assert_fails(rig.finish(&slow).await, "remains in the repository");

    shell(&path, "rm $(ls -S data/*/* | head -n 1)")?;
    check(&rig, &hosts, &[&manual], Some(0)).await?.damage.context("the lost pack is not found")?;
    drop(server);
    assert_fails(check(&rig, &hosts, &[&manual], Some(0)).await, "unreachable");
    Ok(())
}

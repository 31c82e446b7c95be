//! After the loss of every host, an S3 server and the passwords bring back WordPress.

use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result};
use remuda_lab::{conda, debian, netns, wait_for};
use remuda_tests::stack::Fleet;

use super::super::applications::support::{LIMIT, deploy, load, shell};
use super::super::applications::wordpress::{FILE, install, wait_for_text};

const CREDENTIALS: &str = "AWS_ACCESS_KEY_ID=backups\nAWS_SECRET_ACCESS_KEY=test-secret\n";

/// MinIO on the lab's outside client.
struct S3(Child);

impl S3 {
    fn start(fleet: &Fleet, program: &Path, data: &Path) -> Result<S3> {
        let mut command = netns::command(&fleet.lab.netns("client")?, &program.display().to_string())?;
        command.args(["server", "--quiet", "--certs-dir"]).arg(data.join("certs")).arg(data.join("buckets"));
        command.envs([("MINIO_ROOT_USER", "backups"), ("MINIO_ROOT_PASSWORD", "test-secret")]);
        let server =
            S3(command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]).stdin(Stdio::null()).spawn()?);
        let health = ["curl", "--silent", "--fail", "http://127.0.0.1:9000/minio/health/cluster"];
        wait_for("MinIO is ready", LIMIT, || fleet.lab.output("client", &health).map(Some))?;
        Ok(server)
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A new fleet with the images and the target `offsite`, and the site's URL.
fn fleet(minio: &Path, data: &Path) -> Result<Option<(S3, Fleet, String)>> {
    let Some(fleet) = Fleet::with_docker("disaster", 3)? else { return Ok(None) };
    load(&fleet, &debian::MARIADB, "mariadb", &["h2"])?;
    load(&fleet, &debian::WORDPRESS, "wordpress", &["h3"])?;
    let s3 = S3::start(&fleet, minio, data)?;
    let file = |name: &str, text: &str| fleet.file(name, text).map(|path| path.display().to_string());
    let repository = format!("s3:http://{}:9000/backups", fleet.lab.state.client.ip);
    let (password, variables) = (file("password", "correct horse\n")?, file("s3.env", CREDENTIALS)?);
    fleet.remuda(&[
        "volume",
        "target",
        "add",
        "offsite",
        &repository,
        "--password-file",
        &password,
        "--env-file",
        &variables,
    ])?;
    let site = format!("http://{}:8080", fleet.lab.host("h1")?.underlay_ip);
    Ok(Some((s3, fleet, site)))
}

#[test]
#[ignore = "needs --full"]
fn wordpress_returns_from_s3_after_the_loss_of_all_hosts() -> Result<()> {
    let Some(minio) = conda::S3_SERVER.find("minio") else {
        remuda_lab::skip("minio is not installed");
        return Ok(());
    };
    let data = std::env::temp_dir().join(format!("remuda-s3-{}", std::process::id()));
    let Some((s3, first, site)) = fleet(&minio, &data)? else { return Ok(()) };
    deploy(&first, "blog", FILE, "1")?;
    install(&first, &site)?;
    shell(&first, "blog-db-1", "mariadb wordpress -e \"UPDATE wp_posts SET post_title = 'Last post' WHERE ID = 1\"")?;
    first.remuda(&["volume", "backup", "blog_data"])?;
    drop((s3, first));

    let (_s3, second, site) = fleet(&minio, &data)?.context("no second fleet")?;
    assert_eq!(second.list(&["volume", "snapshots", "--target", "offsite"])?[0]["volumes"][0], "blog_data");
    second.remuda(&["volume", "restore", "blog_data", "--host", "h2", "--yes"])?;
    deploy(&second, "blog", FILE, "1")?;
    wait_for_text(&second, &site, "Last post")?;
    Ok(std::fs::remove_dir_all(data)?)
}

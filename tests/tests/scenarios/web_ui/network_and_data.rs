//! The pages for the network, secrets, backups and the user's account.

use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::image::{ARCHITECTURE, single_layer};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use serde_json::json;

use super::{browse, scripts};

const LIMIT: Duration = Duration::from_secs(90);

#[test]
fn an_operator_allows_a_connection_changes_a_secret_and_restores_a_volume() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("web-net", 2)? else { return Ok(()) };
    let layer = remuda_tests::image::busybox()?;
    let image = single_layer(&["localhost/box:1"], ARCHITECTURE, &json!({"Env": ["PATH=/bin"]}), &layer)?;
    fleet.lab.host_names().iter().try_for_each(|host| fleet.lab.engine(host)?.load(&image))?;
    let password = fleet.file("password", "the first password")?.display().to_string();
    fleet.remuda(&["secret", "create", "token", &password])?;
    fleet.remuda(&["user", "create", "ann", "--password-file", &password])?;
    fleet.remuda(&["member", "add", "ann", "--role", "read-only"])?;
    fleet.remuda(&["policy", "set", "--default", "deny"])?;
    let stack = scripts().join("network-and-data.yaml").display().to_string();
    fleet.remuda(&["up", "--resolve-image", "never", "-f", &stack, "-s", "shop"])?;
    let shell = |service: &str, script: &str| fleet.remuda(&["exec", service, "--", "sh", "-c", script]);
    let client_reads = |script: &str, expected: &str| {
        wait_for(script, LIMIT, || {
            let output = shell("shop/web", script)?;
            ensure!(output.trim() == expected, "{output}");
            Ok(Some(()))
        })
    };
    let run = |part: &str| -> Result<()> {
        let argument = json!({"part": part, "repository": fleet.lab.dir().join("repository")});
        browse("network-and-data.js", &fleet.remuda(&["ui", "--print-url"])?, &argument.to_string());
        Ok(())
    };
    let (row, token) = ("timeout 2 wget -qO- http://db/row || echo denied", "cat /run/secrets/token");
    shell("shop/db", "echo saved >/data/row")?;
    client_reads(row, "denied")?;

    run("change")?;
    client_reads(token, "a new value ü")?;
    client_reads(row, "saved")?;
    client_reads("timeout 2 wget -qO- http://db:81/row || echo denied", "denied")?;

    shell("shop/db", "echo damaged >/data/row")?;
    client_reads(row, "damaged")?;
    fleet.remuda(&["secret", "update", "token", &password])?;
    run("restore")?;
    client_reads(token, "the first password")?;
    client_reads(row, "saved")
}

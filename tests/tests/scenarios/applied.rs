//! A deployment that returns only when every host forwards to the new containers and resolves their names.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);

/// `remuda up` waits for the generation that declared the stack. The containers become backends in a later one.
pub fn deploy(fleet: &Fleet, stack: &str, text: &str) -> Result<()> {
    fleet.deploy(stack, text)?;
    // The exit code is the severity of the fleet's worst problem, which does not matter here.
    let output = fleet.lab.remuda(&["status", "-o", "json"])?;
    let status: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("remuda status: {output:?}"))?;
    let generation = status["generation"].as_u64().with_context(|| format!("no generation in {status}"))?;
    wait_for(&format!("every host has applied generation {generation}"), LIMIT, || {
        let hosts = fleet.list(&["hosts"])?;
        ensure!(hosts.iter().all(|host| host["generation"].as_u64() >= Some(generation)), "{hosts:?}");
        Ok(Some(()))
    })
}

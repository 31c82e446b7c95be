//! A host whose own address lies in one of the fleet's pools.

use anyhow::Result;

use super::site::Site;

#[test]
fn the_join_of_a_host_in_a_pool_fails_with_that_cause() -> Result<()> {
    let mut site = Site::new("pools", "r h1 h2")?;
    site.behind("r", "h1", "192.168.1")?;
    // Not the default pool, which the host could have guessed.
    site.behind("r", "h2", "10.77.7")?;
    site.server("--overlay-pool 10.77.0.0/16")?;
    assert!(site.remuda("env ls -o wide")?.contains("10.77.0.0/16"), "the error names this command");
    let out = site.try_join("h2", "192.168.1.2")?;
    let log = String::from_utf8_lossy(&out.stderr);
    assert!(!out.status.success() && log.contains("lies in one of the fleet's pools"), "{log}");
    assert!(!log.contains("yet"), "it does not retry: {log}");
    site.leave()
}

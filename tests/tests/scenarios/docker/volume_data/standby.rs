//! A failover starts the service on its standby copy, and the old host keeps what was written since.

use anyhow::{Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::stack::text;
use serde_json::json;

use super::database::FILES;
use super::site::{LIMIT, SAMPLE, Site, VOLUME, describe_sample, writer};

#[test]
fn a_partitioned_host_is_replaced_by_its_standby_and_keeps_its_data() -> Result<()> {
    let Some(site) = Site::up("standby", &FILES, 1)? else { return Ok(()) };
    site.deploy(&json!({"standby": {"every": "10s"}}))?;
    let (from, to) = site.hosts()?;
    let copy_after = |previous: &str| {
        wait_for("another standby copy is complete", LIMIT, || {
            let volume = site.volume()?;
            let copy = text(&volume["standby"], "copy");
            ensure!(!copy.is_empty() && copy != previous, "{volume}");
            Ok(Some(copy.to_owned()))
        })
    };
    copy_after("")?;
    site.shell(SAMPLE)?;
    let (sample, copied) = (describe_sample(&site.path(from, VOLUME)?)?, site.wait_for_writes()?);
    // The next copy may have been taken already.
    copy_after(&copy_after(text(&site.volume()?["standby"], "copy"))?)?;
    assert!(site.rejected(&["volume", "failover", VOLUME, "--yes"])?.contains("volume move"));

    let cut = site.fleet.lab.cut_off(&[from])?;
    std::fs::write(site.path(from, VOLUME)?.join("late"), "written during the partition")?;
    wait_for("the host is down", LIMIT, || Ok((site.volume()?["state"] == "host-down").then_some(())))?;
    let question = site.rejected(&["volume", "failover", VOLUME])?;
    assert!(question.contains("may still accept writes") && question.contains("--yes"), "{question}");
    assert_eq!(writer(&site.fleet.lab.engine(to)?), None, "nothing fails over by itself");
    site.remuda(&["volume", "failover", VOLUME, "--yes"])?;
    site.require_rows(&copied)?;
    assert_eq!(describe_sample(&site.path(to, VOLUME)?)?, sample);

    let before = site.acknowledged()?;
    cut.heal()?;
    let old = wait_for("the old data is set aside", LIMIT, || {
        Ok(site.volume()?["copies"].as_array().and_then(|all| all.iter().find(|copy| copy["kind"] == "old").cloned()))
    })?;
    assert_eq!((text(&old, "host"), writer(&site.fleet.lab.engine(from)?)), (from, None));
    assert!(std::path::Path::new(text(&old, "path")).join("late").exists());
    site.require_rows(&(&site.wait_for_writes()? - &before))?;
    assert_eq!(site.hosts()?.0, to);
    Ok(())
}

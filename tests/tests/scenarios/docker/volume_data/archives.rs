//! Export and import of tar archives.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::site::{Site, VOLUME, describe_sample};

/// `sample` describes the files that the volume has now.
pub fn export_and_import(site: &Site, sample: &str) -> Result<()> {
    let (dir, host) = (site.fleet.lab.dir(), site.hosts()?.0);
    let (archive, cut) = (dir.join("data.tar").display().to_string(), dir.join("cut.tar").display().to_string());
    // An earlier restore may have taken back some of these rows.
    let earlier = site.acknowledged()?;
    let (exported, incarnation) = (&site.wait_for_writes()? - &earlier, site.incarnation()?);
    site.remuda(&["volume", "export", VOLUME, &archive])?;
    fs::create_dir(dir.join("unpacked"))?;
    let tar =
        Command::new("tar").args(["--numeric-owner", "-xpf", &archive]).current_dir(dir.join("unpacked")).status()?;
    ensure!(tar.success(), "tar cannot read the archive");
    assert_eq!(describe_sample(&dir.join("unpacked"))?, sample);

    site.shell("touch /data/newer")?;
    let whole = fs::read(&archive)?;
    // Most of a small archive is padding.
    let middle = whole.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
    let mut altered = whole.clone();
    altered[whole.windows(5).position(|bytes| bytes == b"text\n").context("the sample is missing")?] = b'n';
    for damaged in [&whole[..0], &whole[..1536], &whole[..middle], &altered, b"not an archive"] {
        fs::write(&cut, damaged)?;
        let error = site.rejected(&["volume", "import", VOLUME, &cut, "--yes"])?;
        assert!(error.contains("archive"), "{error}");
    }
    assert!(site.rejected(&["volume", "import", VOLUME, &archive])?.contains("--yes"));
    assert_eq!(site.incarnation()?, incarnation, "neither an export nor a failed import restarts the service");

    let mut import = site.fleet.lab.command(&["volume", "import", VOLUME, "--yes"])?;
    let imported = import.stdin(fs::File::open(&archive)?).output()?;
    ensure!(imported.status.success(), "{imported:?}");
    site.require_rows(&exported)?;
    assert_eq!(describe_sample(&site.path(host, VOLUME)?)?, sample);
    site.shell("test ! -e /data/newer").map(drop)
}

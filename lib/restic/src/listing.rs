//! The output of `restic snapshots --json`.

use anyhow::{Context, Result};
use remuda_api::volume::target::{Snapshot, tag};
use serde::Deserialize;

/// A snapshot as restic lists it.
#[derive(Clone, Debug, Default, Deserialize)]
#[non_exhaustive]
pub struct Listed {
    pub id: String,
    pub time: String,
    #[serde(default)]
    pub hostname: String,
    pub paths: Option<Vec<String>>,
    pub tags: Option<Vec<String>>,
    /// restic records it since version 0.17.
    summary: Option<Summary>,
}

#[derive(Clone, Debug, Deserialize)]
struct Summary {
    total_bytes_processed: Option<u64>,
}

/// # Errors
///
/// If the output is not a list of snapshots.
pub fn parse(output: &[u8]) -> Result<Vec<Listed>> {
    let listed: Option<Vec<Listed>> = serde_json::from_slice(output).context("read restic's list of snapshots")?;
    Ok(listed.unwrap_or_default())
}

impl Listed {
    /// Fills the fields that the repository has. The others are for the server.
    pub fn into_snapshot(self) -> Snapshot {
        let tags = self.tags.unwrap_or_default();
        let all = |prefix: &str| -> Vec<String> {
            tags.iter().filter_map(|tag| tag.strip_prefix(prefix)).map(String::from).collect()
        };
        let pair = |tag: &String| tag.split_once(':').map(|(volume, generation)| (volume.into(), generation.into()));
        Snapshot {
            id: self.id,
            target: String::new(),
            time: self.time,
            environment: all(tag::ENVIRONMENT).pop().unwrap_or_default(),
            stack: all(tag::STACK).pop(),
            volumes: all(tag::VOLUME),
            host: self.hostname,
            is_scheduled: !all(tag::SCHEDULE).is_empty(),
            fleet: all(tag::FLEET).pop(),
            generations: all(tag::GENERATION).iter().filter_map(pair).collect(),
            origin: Default::default(),
            size_bytes: self.summary.and_then(|summary| summary.total_bytes_processed),
            verified: None,
            needs_host_access: tags.iter().any(|one| one == tag::HOST_ACCESS),
        }
    }
}

#[test]
fn a_snapshot_has_the_fleet_generations_and_size_that_were_recorded() {
    let output = br#"[{"id": "a", "time": "t", "tags": null},
        {"id": "b", "time": "t", "tags": ["fleet:f", "generation:db:1:2", "host-access"],
            "summary": {"total_bytes_processed": 7}}]"#;
    let [old, new] = &parse(output).unwrap().into_iter().map(Listed::into_snapshot).collect::<Vec<_>>()[..] else {
        panic!("there are two snapshots")
    };
    assert_eq!((&old.fleet, old.generations.len(), old.size_bytes), (&None, 0, None));
    assert_eq!((new.fleet.as_deref(), new.generations["db"].as_str(), new.size_bytes), (Some("f"), "1:2", Some(7)));
    assert!(new.needs_host_access && !old.needs_host_access);
    assert!(parse(b"null").unwrap().is_empty());
}

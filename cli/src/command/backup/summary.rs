//! The description of a backup file that `backup` and `restore` print, and their progress display.

use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use remuda_api::{moment, units};
use remuda_backup::{Environment, Manifest};
use serde::Serialize;

use crate::common::failure::{Context, Failure};
use crate::output::listing::outln;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A summary
    #[default]
    Text,
    /// One JSON object
    Json,
}

#[derive(Serialize)]
pub struct Summary {
    pub file: String,
    pub size_bytes: u64,
    pub encrypted: bool,
    pub created: String,
    pub version: String,
    /// The address of the server that was backed up.
    pub server: String,
    /// Whether the layers of pushed images are included.
    pub images: bool,
    pub environments: Vec<Environment>,
}

impl Summary {
    pub fn of(path: &Path, size_bytes: u64, encrypted: bool, manifest: &Manifest) -> Summary {
        Summary {
            file: path.display().to_string(),
            size_bytes,
            encrypted,
            created: moment::rfc3339_seconds(manifest.created_ms),
            version: manifest.version.clone(),
            server: manifest.address.clone(),
            images: manifest.has_images,
            environments: manifest.environments.clone(),
        }
    }

    /// Prints the summary below a line that starts with `verb`.
    pub fn print(&self, verb: &str) -> Result<(), Failure> {
        let encryption = if self.encrypted { "encrypted" } else { "not encrypted" };
        let images = if self.images { "" } else { ", without image layers" };
        outln!("{verb} {} ({}, {encryption}{images})", self.file, units::bytes_rounded_up(self.size_bytes))?;
        outln!("  taken at {} from {}, version {}", self.created, self.server, self.version)?;
        for Environment { name, hosts, stacks, .. } in &self.environments {
            outln!("  environment {name}: {}, {}", units::counted(*hosts, "host"), units::counted(*stacks, "stack"))?;
        }
        Ok(())
    }
}

/// A byte counter on standard error. It is shown only on a terminal, and disappears when it is dropped.
pub fn progress(label: &'static str, total_bytes: Option<u64>) -> Result<ProgressBar, Failure> {
    let (bar, template) = match total_bytes {
        Some(total_bytes) => (ProgressBar::new(total_bytes), "{msg} [{bar:24}] {bytes}/{total_bytes}"),
        None => (ProgressBar::no_length(), "{msg} {bytes} {bytes_per_sec}"),
    };
    let style = ProgressStyle::with_template(template).cannot("draw the progress bar")?.progress_chars("=> ");
    Ok(bar.with_style(style).with_message(label).with_finish(ProgressFinish::AndClear))
}

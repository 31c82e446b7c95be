//! The tables of catalogs, their entries and installed stacks, and the description of one entry.

use remuda_api::catalog::{Catalog, CatalogEntry, CatalogQuestion, CatalogStack, CatalogVersion};

use super::listing::{Format, Row, or_dash, out, print};
use crate::common::failure::Failure;
use crate::outln;

/// A table that is not wide shows this much of a description.
const DESCRIPTION_CHARS: usize = 60;
const COMMIT_CHARS: usize = 10;

fn cell(text: &str) -> String {
    or_dash(&Some(text).filter(|text| !text.is_empty()))
}

impl Row for Catalog {
    const COLUMNS: &'static [&'static str] = &["NAME", "URL", "BRANCH", "ENTRIES", "COMMIT", "STATUS"];
    const WIDE: &'static [&'static str] = &["PRIVATE", "REFRESHED"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            if self.url.is_empty() { "(built in)".into() } else { self.url.clone() },
            cell(&self.branch),
            self.entries.to_string(),
            cell(self.commit.get(..COMMIT_CHARS).unwrap_or_default()),
            if self.error.is_some() { "unreachable" } else { "ok" }.into(),
            if self.is_private { "yes" } else { "no" }.into(),
            or_dash(&self.refreshed),
        ]
    }
}

impl Row for CatalogEntry {
    const COLUMNS: &'static [&'static str] = &["NAME", "VERSION", "CATEGORY", "DESCRIPTION"];
    const WIDE: &'static [&'static str] = &["TITLE", "VERSIONS"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        let description = match self.description.char_indices().nth(DESCRIPTION_CHARS).filter(|_| !is_wide) {
            Some((end, _)) => format!("{}…", self.description[..end].trim_end()),
            None => cell(&self.description),
        };
        let name = format!("{}/{}", self.catalog, self.name);
        vec![
            name,
            self.version.clone(),
            cell(&self.category),
            description,
            self.title.clone(),
            self.versions.join(", "),
        ]
    }
}

impl Row for CatalogStack {
    const COLUMNS: &'static [&'static str] = &["STACK", "ENTRY", "VERSION", "UPGRADE"];
    const WIDE: &'static [&'static str] = &["ALL UPGRADES"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let unknown = self.error.as_ref().map(|_| "unknown");
        vec![
            self.stack.clone(),
            format!("{}/{}", self.catalog, self.entry),
            format!("{}{}", self.version, if self.is_modified { " (modified)" } else { "" }),
            or_dash(&self.upgrades.last().map(String::as_str).or(unknown)),
            cell(&self.upgrades.join(", ")),
        ]
    }
}

impl Row for CatalogQuestion {
    const COLUMNS: &'static [&'static str] = &["VARIABLE", "TYPE", "REQUIRED", "DEFAULT", "QUESTION"];
    const WIDE: &'static [&'static str] = &["DESCRIPTION"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.variable.clone(),
            if self.options.is_empty() { self.kind.clone() } else { self.options.join("|") },
            if self.required { "yes" } else { "no" }.into(),
            cell(&self.default),
            cell(&self.label),
            cell(&self.description.replace('\n', " ")),
        ]
    }
}

/// Prints the description, the questions and the README.
pub fn show(version: &CatalogVersion, format: Format) -> Result<(), Failure> {
    let entry = &version.entry;
    let fields = [
        ("Name:", &format!("{}/{}", entry.catalog, entry.name)),
        ("Title:", &entry.title),
        ("Description:", &entry.description),
        ("Category:", &entry.category),
        ("Version:", &version.version),
        ("All versions:", &entry.versions.join(", ")),
        ("Maintainer:", &entry.maintainer),
        ("License:", &entry.license),
        ("Project:", &entry.project_url),
    ];
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        outln!("{name:<14}{value}")?;
    }
    if !version.questions.is_empty() {
        out("\n")?;
        print(&version.questions, format)?;
    }
    match version.readme.trim() {
        "" => Ok(()),
        readme => out(&format!("\n{}\n", readme.replace("\r\n", "\n"))),
    }
}

//! The files of one commit of a catalog, and the index of its entries and versions.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::catalog::{CatalogEntry, CatalogVersion};
use remuda_compose::SourceFile;
use remuda_compose::catalog::{Description, TEMPLATE_SUFFIX, describe_entry, describe_version};
use remuda_decide::state::CatalogOrigin;
use serde::{Deserialize, Serialize};

use crate::{Error, versions};

/// The directories that contain entries. If a name is already taken, the later entry gets a prefix, as in `swarm-ghost`.
pub(crate) const ROOTS: [&str; 4] = ["templates", "infra-templates", "swarm-templates", "mesos-templates"];
pub(crate) const WARNINGS_MAX: usize = 20;
const COMPOSE_FILES: [&str; 4] = ["docker-compose.yml", "docker-compose.yaml", "compose.yaml", "compose.yml"];
const RANCHER_FILES: [&str; 2] = ["rancher-compose.yml", "rancher-compose.yaml"];
/// Bounds each descriptive text in a list of entries.
const TEXT_MAX_CHARS: usize = 1_000;

/// What is fetched, and what a server stores on its disk.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub url: String,
    pub branch: String,
    pub commit: String,
    /// By path in the repository.
    pub files: BTreeMap<String, String>,
    pub warnings: Vec<String>,
}

pub struct Snapshot {
    pub(crate) contents: Contents,
    /// Sorted by name, ignoring case.
    pub entries: Vec<Entry>,
    pub(crate) warnings: Vec<String>,
}

pub struct Entry {
    pub summary: CatalogEntry,
    /// Oldest first, and never empty.
    pub(crate) versions: Vec<Version>,
    path: String,
}

pub struct Version {
    pub(crate) label: String,
    pub(crate) directory: String,
    /// The path of its directory in the repository.
    pub(crate) path: String,
    pub(crate) upgrade_from: String,
}

impl Snapshot {
    pub(crate) fn new(catalog: &str, contents: Contents) -> Snapshot {
        let mut snapshot = Snapshot { warnings: contents.warnings.clone(), contents, entries: Vec::new() };
        let (mut entries, mut warnings) = (BTreeMap::<String, Entry>::new(), Vec::new());
        for root in ROOTS {
            for directory in snapshot.directories(root) {
                let path = format!("{root}/{directory}");
                let names = [directory.to_owned(), format!("{}-{directory}", root.trim_end_matches("-templates"))];
                let Some(name) = names.iter().find(|name| !entries.contains_key(&name.to_lowercase())) else {
                    warnings.push(format!("skipped {path:?}: another entry has its name"));
                    continue;
                };
                if let Some(entry) = snapshot.entry(catalog, path, name, &mut warnings) {
                    entries.insert(name.to_lowercase(), entry);
                }
            }
        }
        snapshot.entries = entries.into_values().collect();
        snapshot.warnings.extend(warnings.into_iter().take(WARNINGS_MAX));
        snapshot
    }

    /// The files below a directory, by relative path.
    pub(crate) fn below(&self, directory: &str) -> Vec<(&str, &str)> {
        let prefix = format!("{directory}/");
        let files = self.contents.files.range(prefix.clone()..);
        files.map_while(|(path, text)| Some((path.strip_prefix(&prefix)?, text.as_str()))).collect()
    }

    fn directories(&self, parent: &str) -> BTreeSet<&str> {
        self.below(parent).into_iter().filter_map(|(path, _)| Some(path.split_once('/')?.0)).collect()
    }

    /// The first of `names` in a directory. As in Rancher, a template takes precedence.
    fn file(&self, directory: &str, names: &[&str]) -> Option<SourceFile> {
        let mut paths =
            names.iter().flat_map(|name| [TEMPLATE_SUFFIX, ""].map(|suffix| format!("{directory}/{name}{suffix}")));
        paths.find_map(|path| Some(SourceFile { text: self.contents.files.get(&path)?.clone(), path }))
    }

    /// The Compose file and the Rancher file of a version.
    pub(crate) fn files(&self, version: &Version) -> (Option<SourceFile>, Option<SourceFile>) {
        (self.file(&version.path, &COMPOSE_FILES), self.file(&version.path, &RANCHER_FILES))
    }

    fn entry(&self, catalog: &str, path: String, name: &str, warnings: &mut Vec<String>) -> Option<Entry> {
        let mut read = |outcome: Option<Result<Description, Vec<remuda_compose::Problem>>>| {
            outcome.transpose().map(Option::unwrap_or_default).unwrap_or_else(|problems| {
                warnings.extend(problems.first().map(ToString::to_string));
                Description::default()
            })
        };
        let config = read(self.file(&path, &["config.yml", "config.yaml"]).as_ref().map(describe_entry));
        let mut versions = Vec::new();
        for directory in self.directories(&path) {
            let path = format!("{path}/{directory}");
            if self.file(&path, &COMPOSE_FILES).is_some() {
                let description = read(self.file(&path, &RANCHER_FILES).as_ref().map(describe_version));
                let label =
                    short(Some(description.get("version")).filter(|label| !label.is_empty()).unwrap_or(directory));
                let upgrade_from = short(description.get("upgrade_from"));
                versions.push(Version { label, directory: directory.to_owned(), path, upgrade_from });
            }
        }
        versions.sort_by(|one, other| versions::compare(&one.directory, &other.directory));
        let Some(newest) = versions.last() else {
            warnings.push(format!("skipped {path:?}: it has no version with a Compose file"));
            return None;
        };
        let default = versions.iter().rfind(|version| version.label == config.get("version")).unwrap_or(newest);
        let summary = CatalogEntry {
            catalog: catalog.to_owned(),
            name: name.to_owned(),
            title: short(Some(config.get("name")).filter(|title| !title.is_empty()).unwrap_or(name)),
            description: short(config.get("description")),
            category: short(config.get("category")),
            maintainer: short(config.get("maintainer")),
            license: short(config.get("license")),
            project_url: short(
                Some(config.get("projectURL")).filter(|url| url.starts_with("http")).unwrap_or_default(),
            ),
            version: default.label.clone(),
            versions: versions.iter().map(|version| version.label.clone()).collect(),
        };
        Some(Entry { summary, versions, path })
    }

    pub fn find(&self, name: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.summary.name.eq_ignore_ascii_case(name))
    }

    /// A version with its README and questions.
    pub fn describe(&self, entry: &Entry, version: &Version) -> Result<CatalogVersion, Error> {
        let description = self.files(version).1.as_ref().map(describe_version).transpose();
        let description = description.map_err(crate::install::invalid)?.unwrap_or_default();
        let readme = [&version.path, &entry.path].into_iter().find_map(|directory| {
            self.below(directory).into_iter().find(|(path, _)| path.eq_ignore_ascii_case("README.md"))
        });
        Ok(CatalogVersion {
            entry: entry.summary.clone(),
            version: version.label.clone(),
            readme: readme.map(|(_, text)| text.to_owned()).unwrap_or_default(),
            questions: description.questions,
        })
    }
}

impl Entry {
    /// Finds a version by its label or else by its directory. The empty string selects the default version.
    pub fn version(&self, wanted: &str) -> Result<&Version, Error> {
        let CatalogEntry { catalog, name, version: default, versions, .. } = &self.summary;
        let wanted = if wanted.is_empty() { default } else { wanted };
        let by_label = self.versions.iter().rfind(|version| version.label == wanted);
        by_label.or_else(|| self.versions.iter().find(|version| version.directory == wanted)).ok_or_else(|| {
            Error::NotFound(format!("{catalog}/{name} has no version `{wanted}`: it has {}", versions.join(", ")))
        })
    }

    /// The versions that are newer than the installed one and accept an upgrade from it, oldest first.
    pub(crate) fn upgrades(&self, installed: &CatalogOrigin) -> Vec<&Version> {
        let is_upgrade = |version: &&Version| {
            let order = versions::compare(&version.directory, &installed.directory);
            order.then_with(|| versions::compare(&version.label, &installed.version)).is_gt()
                && versions::satisfies(&installed.version, &version.upgrade_from)
        };
        self.versions.iter().filter(is_upgrade).collect()
    }

    /// Whether every word occurs in its name, title, description or category.
    pub fn matches(&self, words: &str) -> bool {
        let CatalogEntry { name, title, description, category, .. } = &self.summary;
        let text = format!("{name} {title} {description} {category}").to_lowercase();
        words.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }
}

/// One line of bounded length.
fn short(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .chars()
        .filter(|c| !c.is_control())
        .take(TEXT_MAX_CHARS)
        .collect()
}

#[cfg(test)]
mod catalog_tests {
    use super::*;

    #[test]
    fn entries_of_every_root_are_listed_under_distinct_names() {
        let paths = ["templates/shop", "infra-templates/dns", "swarm-templates/Shop", "mesos-templates/queue"];
        let files = paths.map(|path| (format!("{path}/0/docker-compose.yml"), "web: {image: web}".to_owned()));
        let snapshot = Snapshot::new("team", Contents { files: files.into(), ..Contents::default() });
        let names: Vec<&str> = snapshot.entries.iter().map(|entry| entry.summary.name.as_str()).collect();
        assert_eq!(names, ["dns", "queue", "shop", "swarm-Shop"]);
        assert_eq!(snapshot.find("swarm-shop").unwrap().path, "swarm-templates/Shop");
    }
}

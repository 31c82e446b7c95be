//! Updates the identity files of existing containers.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use super::{folder, where_the_engine_is};
use crate::contents::overwrite;
use crate::docker::DockerRuntime;

impl DockerRuntime {
    /// Writes the current content of the `changed` blobs to every container that has them, in the background.
    pub(crate) fn refresh_files(&self, changed: &BTreeSet<String>) {
        let shared = self.shared.clone();
        let mut files = Vec::new();
        for record in shared.table.all() {
            let folder = folder(&shared.owner).join(&record.spec.name);
            let stale = shared.contents.changed_files(&record.spec, changed).into_iter();
            files.extend(stale.map(|(index, (_, content))| (folder.join(index.to_string()), content)));
        }
        if files.is_empty() {
            return;
        }
        let write = move || {
            // A container that has no files yet receives the current content when it starts.
            let results = files.iter().map(|(path, content)| overwrite(path, content));
            let errors: Vec<_> = results.filter_map(Result::err).filter(|e| e.kind() != ErrorKind::NotFound).collect();
            errors.into_iter().next().map_or(Ok(()), Err)
        };
        tokio::spawn(async move {
            if let Err(error) = where_the_engine_is(&shared.engine, write).await {
                tracing::warn!(%error, "cannot renew the identity files of containers");
            }
        });
    }
}

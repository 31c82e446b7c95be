//! Updates the identity files of existing processes.

use std::collections::BTreeSet;

use remuda_api::blob::Content;

use super::ProcessRuntime;
use super::holder::Holder;
use super::protocol::{Given, Request};

impl ProcessRuntime {
    /// Sends the current content of the `changed` blobs to every holder that has them, in the background.
    pub(crate) fn refresh_files(&self, changed: &BTreeSet<String>) {
        let specs: Vec<_> = self.shared.lock().values().map(|held| held.spec.clone()).collect();
        for spec in specs {
            let files = self.contents.changed_files(&spec, changed);
            let Some(dir) = self.dir(&spec.name).ok().filter(|_| !files.is_empty()) else { continue };
            tokio::spawn(async move {
                for (_, (file, content)) in files {
                    let (target, content) = (file.target.into(), Content(content.to_vec()));
                    let given = Given { target, uid: file.uid, gid: file.gid, mode: file.mode, content };
                    if let Err(error) = Holder::at(&dir).ask(&Request::Give(given)).await {
                        tracing::warn!(container = spec.name, error, "cannot renew an identity file");
                    }
                }
            });
        }
    }
}

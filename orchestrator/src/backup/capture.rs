//! Writes a backup of a running server.
//!
//! The state, the CA and the secrets keys come from memory. A backup therefore delays no change, and is correct even if
//! their files were lost or damaged after the server started.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use remuda_backup::{Entry, Manifest, Writer};
use remuda_decide::state::State;

use super::records;
use crate::data_dir::{ADMIN_KEY_FILE, IMAGE_CATALOG_FILE, IMAGE_FILES_DIR};
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::images::catalog::Catalog;
use crate::{audit, clock, store};

/// Whether a backup contains the layers of pushed images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Images {
    Included,
    Omitted,
}

#[derive(Default)]
struct Capture {
    manifest: Manifest,
    files: Vec<(Entry, Vec<u8>)>,
    image_files: Vec<(Entry, PathBuf)>,
}

/// Writes one archive to `output`, which may block. Nothing is written if the state cannot be collected.
pub async fn write<W: Write + Send + 'static>(
    environments: &Arc<Environments>,
    images: Images,
    output: W,
) -> anyhow::Result<W> {
    // No environment is created or removed, and no host joins, while the states are taken.
    let states = environments.alone(|environments| async move {
        environments.all().into_iter().map(|fleet| (fleet.state(), fleet)).collect::<Vec<_>>()
    });
    let states = states.await;
    let stores: Vec<_> = states.iter().filter_map(|(_, fleet)| fleet.images.get().cloned()).collect();
    let _pauses = futures::future::join_all(stores.iter().map(|store| store.pause_collection())).await;
    let (environments, entries) = (environments.clone(), environments.audit.entries().await?);
    let written = tokio::task::spawn_blocking(move || {
        let mut capture = Capture::of(&environments, &states, images)?;
        capture.files.push((Entry::AuditLog, audit::to_lines(&entries)));
        capture.write(output)
    });
    written.await?
}

impl Capture {
    fn of(environments: &Environments, states: &[(Arc<State>, Arc<Fleet>)], images: Images) -> anyhow::Result<Capture> {
        let common = environments.common();
        let manifest = Manifest {
            format: remuda_backup::FORMAT,
            version: env!("CARGO_PKG_VERSION").into(),
            store_format: store::FORMAT,
            created_ms: clock::now_ms(),
            address: common.address.clone(),
            options: common.arguments.clone(),
            has_images: images == Images::Included,
            ..Manifest::default()
        };
        let mut files =
            vec![(Entry::CaCertificate, common.ca.pem().into()), (Entry::CaKey, common.ca.key_pem().into())];
        // A restore creates a new key if this one is missing.
        files.extend(fs::read(common.data_dir.join(ADMIN_KEY_FILE)).ok().map(|key| (Entry::AdminKey, key)));
        let mut capture = Capture { manifest, files, ..Capture::default() };
        for (state, fleet) in states {
            for named in state.environments.values() {
                let is_open = states.iter().any(|(other, _)| other.fleet.environment_id == named.id);
                ensure!(
                    is_open,
                    "environment {} could not be opened: fix the cause and restart the server",
                    named.name
                );
            }
            let id = state.fleet.environment_id;
            let folder = if state.fleet.is_default() { common.data_dir.clone() } else { environments.folder(id) };
            capture.add_state(state, fleet)?;
            capture.add_images(id, &folder);
        }
        Ok(capture)
    }

    fn add_state(&mut self, state: &State, fleet: &Fleet) -> anyhow::Result<()> {
        let id = state.fleet.environment_id;
        self.manifest.environments.push(remuda_backup::Environment {
            id,
            name: state.fleet.environment.clone(),
            revision: state.revision,
            hosts: state.nodes.len() as u64,
            stacks: state.stacks.len() as u64,
        });
        self.files.push((Entry::Records(id), records::encode(state)?));
        self.files.push((Entry::SecretsKey(id), fleet.vault.key_file_text().into()));
        Ok(())
    }

    /// A lost image file does not prevent the backup of the state. It is counted in the manifest.
    fn add_images(&mut self, id: u32, folder: &Path) {
        let path = folder.join(IMAGE_CATALOG_FILE);
        let read = fs::read(&path).and_then(|json| Ok((serde_json::from_slice::<Catalog>(&json)?, json)));
        let (catalog, json) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::NotFound => return,
            Err(error) => {
                tracing::error!(%error, "cannot read {}; the backup lacks its images", path.display());
                self.manifest.missing_image_files += 1;
                return;
            }
        };
        self.files.push((Entry::ImageCatalog(id), json));
        if !self.manifest.has_images {
            return;
        }
        for hex in catalog.digests().iter().filter_map(|digest| digest.strip_prefix("sha256:")) {
            let path = folder.join(IMAGE_FILES_DIR).join(hex);
            if path.is_file() {
                self.image_files.push((Entry::ImageFile(id, hex.to_owned()), path));
            } else {
                self.manifest.missing_image_files += 1;
            }
        }
    }

    fn write<W: Write>(self, output: W) -> anyhow::Result<W> {
        let mut writer = Writer::new(output, &self.manifest)?;
        for (entry, content) in self.files {
            writer.add(&entry, &content)?;
        }
        for (entry, path) in &self.image_files {
            let added = File::open(path).and_then(|file| writer.add_stream(entry, file.metadata()?.len(), file));
            added.with_context(|| format!("cannot copy {}", path.display()))?;
        }
        Ok(writer.finish()?)
    }
}

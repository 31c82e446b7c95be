//! Streams a pushed image from the server into the engine, as an archive for `docker load`.
//!
//! The engine does not open the files of layers that it has, so the archive leaves them out. The archive's manifest
//! comes last, so the engine loads nothing unless every file was complete and matched its digest.

use std::collections::BTreeSet;
use std::time::Duration;

use bollard::query_parameters::ImportImageOptions;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use remuda_api::image::{ImageBlob, ImageConfig, ImageManifest};
use sha2::{Digest, Sha256};
use tokio::sync::{mpsc, watch};

use super::failure::failed;
use super::local;
use super::progress::Progress;
use crate::docker::engine::{Engine, EngineError};

/// The longest wait for the server's next chunk, and for the engine to accept one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The engine responds only after it has received and extracted the whole archive.
const LOAD_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// A load is repeated, because the server may be restarting.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Chunks between the server and the engine.
const CHUNKS_MAX: usize = 8;
const TAR_BLOCK_BYTES: u64 = 512;

/// The server's store of pushed images.
pub trait ImageSource: Send + Sync {
    fn manifest(&self, id: String) -> BoxFuture<'static, Result<ImageManifest, String>>;
    fn download(&self, digest: String) -> BoxStream<'static, Result<Bytes, String>>;
}

/// One image to load.
pub(super) struct Load<'a> {
    pub(super) engine: &'a Engine,
    pub(super) source: &'a dyn ImageSource,
    pub(super) id: &'a str,
    /// The tag that it gets.
    pub(super) name: &'a str,
    pub(super) progress: &'a watch::Sender<Progress>,
}

impl Load<'_> {
    pub(super) async fn run(&self) -> Result<(), EngineError> {
        let mut sends_all = false;
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt(&mut sends_all).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::info!("cannot load {}, retrying: {error}", self.name),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.attempt(&mut sends_all).await
    }

    /// Sets `sends_all` if the engine rejects the archive. The containerd image store needs every layer.
    async fn attempt(&self, sends_all: &mut bool) -> Result<(), EngineError> {
        let manifest = within(self.source.manifest(self.id.to_owned())).await.flatten().map_err(failed)?;
        manifest.check().map_err(failed)?;
        let mut config = Vec::new();
        let mut file = Verified::new(self.source, &ImageBlob { digest: self.id.into(), ..manifest.config });
        while let Some(chunk) = file.next().await.map_err(failed)? {
            config.extend_from_slice(&chunk);
        }
        let diff_ids = ImageConfig::parse(&config, manifest.layers.len()).map_err(failed)?.rootfs.diff_ids;
        let shared = if *sends_all { 0 } else { local::shared_layers(self.engine, &diff_ids).await? };
        tracing::info!("loading {}: downloading {} of {} layers", self.name, diff_ids.len() - shared, diff_ids.len());

        let (archive, mut chunks) = mpsc::channel(CHUNKS_MAX);
        let body = futures::stream::poll_fn(move |context| chunks.poll_recv(context)).map(Ok::<_, std::io::Error>);
        let load = self.engine.ask(LOAD_TIMEOUT, |docker| async move {
            let options = ImportImageOptions { quiet: true, ..ImportImageOptions::default() };
            docker.import_image_stream(options, body, None).try_collect::<Vec<_>>().await
        });
        let load = async { load.await.inspect_err(|_| *sends_all = true) };
        let write = async { self.write(Archive(archive), &manifest, shared, config).await.map_err(failed) };
        tokio::try_join!(biased; write, load).map(drop)
    }

    async fn write(
        &self,
        out: Archive,
        manifest: &ImageManifest,
        shared: usize,
        config: Vec<u8>,
    ) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let missing: Vec<&ImageBlob> = manifest.layers[shared..].iter().filter(|l| seen.insert(&l.digest)).collect();
        let (mut done_bytes, total_bytes) = (0, missing.iter().map(|layer| layer.size_bytes).sum());
        for layer in missing {
            out.header(&file_name(layer), layer.size_bytes).await?;
            let mut file = Verified::new(self.source, layer);
            while let Some(chunk) = file.next().await? {
                let before_mb = done_bytes >> 20;
                done_bytes += chunk.len() as u64;
                if done_bytes >> 20 != before_mb {
                    self.progress.send_replace(Progress::of_bytes(done_bytes, total_bytes));
                }
                out.send(chunk).await?;
            }
            out.padding(layer.size_bytes).await?;
        }
        let layers: Vec<String> = manifest.layers.iter().map(file_name).collect();
        let index = serde_json::json!([{"Config": "config.json", "RepoTags": [self.name], "Layers": layers}]);
        out.file("config.json", config).await?;
        out.file("manifest.json", index.to_string().into_bytes()).await?;
        out.send(vec![0; 2 * TAR_BLOCK_BYTES as usize].into()).await
    }
}

fn file_name(layer: &ImageBlob) -> String {
    format!("{}.tar", layer.digest.replace(':', "-"))
}

/// A tar archive that is being streamed to the engine.
struct Archive(mpsc::Sender<Bytes>);

impl Archive {
    async fn send(&self, bytes: Bytes) -> Result<(), String> {
        if within(self.0.send(bytes)).await?.is_err() {
            // The engine has closed the request, and its response has the reason.
            tokio::time::sleep(IDLE_TIMEOUT).await;
            return Err("Docker stopped reading the image".into());
        }
        Ok(())
    }

    async fn header(&self, name: &str, size_bytes: u64) -> Result<(), String> {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).map_err(|error| error.to_string())?;
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(size_bytes);
        header.set_cksum();
        self.send(Bytes::copy_from_slice(header.as_bytes())).await
    }

    async fn padding(&self, size_bytes: u64) -> Result<(), String> {
        match size_bytes.next_multiple_of(TAR_BLOCK_BYTES) - size_bytes {
            0 => Ok(()),
            count => self.send(vec![0; count as usize].into()).await,
        }
    }

    async fn file(&self, name: &str, content: Vec<u8>) -> Result<(), String> {
        let size_bytes = content.len() as u64;
        self.header(name, size_bytes).await?;
        self.send(content.into()).await?;
        self.padding(size_bytes).await
    }
}

/// A download that fails unless it has the expected size and digest.
struct Verified {
    chunks: BoxStream<'static, Result<Bytes, String>>,
    expected: ImageBlob,
    hash: Sha256,
    size_bytes: u64,
}

impl Verified {
    fn new(source: &dyn ImageSource, blob: &ImageBlob) -> Verified {
        let chunks = source.download(blob.digest.clone());
        Verified { chunks, expected: blob.clone(), hash: Sha256::new(), size_bytes: 0 }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let chunk = within(self.chunks.next()).await?.transpose()?;
        let is_valid = match &chunk {
            Some(chunk) => {
                self.hash.update(chunk);
                self.size_bytes += chunk.len() as u64;
                self.size_bytes <= self.expected.size_bytes
            }
            None => {
                let digest = format!("sha256:{}", hex::encode(self.hash.finalize_reset()));
                self.size_bytes == self.expected.size_bytes && digest == self.expected.digest
            }
        };
        if is_valid { Ok(chunk) } else { Err(format!("the server's copy of {} is damaged", self.expected.digest)) }
    }
}

async fn within<T>(work: impl Future<Output = T>) -> Result<T, String> {
    tokio::time::timeout(IDLE_TIMEOUT, work).await.map_err(|_| format!("the transfer stalled for {IDLE_TIMEOUT:?}"))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::path::Path;

    use futures::FutureExt;

    use super::*;

    /// Serves each content under the digest of its lower-case form.
    struct Contents(&'static [&'static str]);

    fn blob(content: &str) -> ImageBlob {
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(content.to_lowercase())));
        ImageBlob { digest, size_bytes: content.len() as u64 }
    }

    impl ImageSource for Contents {
        fn manifest(&self, id: String) -> BoxFuture<'static, Result<ImageManifest, String>> {
            async move { Err(format!("no manifest {id}")) }.boxed()
        }

        fn download(&self, digest: String) -> BoxStream<'static, Result<Bytes, String>> {
            let found = self.0.iter().find(|content| blob(content).digest == digest);
            futures::stream::iter([found.map(|content| Bytes::from(*content)).ok_or(digest)]).boxed()
        }
    }

    /// The contents of the archive for an image with three layers, of which the engine has the first.
    async fn archive(source: Contents) -> (Result<(), String>, Vec<String>) {
        let (engine, progress) = (Engine::at(Path::new(""), ""), watch::Sender::new(Progress::of_bytes(0, 0)));
        let load = Load { engine: &engine, source: &source, id: "", name: "localhost/a:1", progress: &progress };
        let manifest = ImageManifest { config: blob("{}"), layers: ["base", "app", "app"].map(blob).into() };
        let (sender, mut receiver) = mpsc::channel(64);
        let result = load.write(Archive(sender), &manifest, 1, "{}".into()).await;
        let mut bytes = Vec::new();
        while let Some(chunk) = receiver.recv().await {
            bytes.extend_from_slice(&chunk);
        }
        let read = |mut entry: tar::Entry<'_, _>| {
            let mut content = String::new();
            entry.read_to_string(&mut content).map(|_| content).ok()
        };
        (result, tar::Archive::new(bytes.as_slice()).entries().unwrap().flatten().filter_map(read).collect())
    }

    #[tokio::test]
    async fn the_archive_has_each_missing_layer_once_and_lists_all() {
        let (result, files) = archive(Contents(&["app"])).await;
        assert_eq!((result, &files[..2]), (Ok(()), &["app".to_owned(), "{}".to_owned()][..]));
        let index: serde_json::Value = serde_json::from_str(&files[2]).unwrap();
        assert_eq!(index[0]["Layers"], serde_json::json!(["base", "app", "app"].map(|l| file_name(&blob(l)))));
    }

    #[tokio::test]
    async fn a_damaged_layer_leaves_the_archive_without_a_manifest() {
        let (result, files) = archive(Contents(&["APP"])).await;
        assert!(result.unwrap_err().contains("is damaged"));
        assert_eq!(files, ["APP"]);
    }
}

//! The files of pushed images, named by their SHA-256 digests.
//!
//! An upload goes to a temporary file, which is renamed after it is verified and flushed. A file in `blobs/` is
//! therefore always complete, wherever the server is killed.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use remuda_api::image::{ImageBlob, LAYER_MAX_BYTES, is_digest};
use remuda_api::units;
use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;

use super::error::ImageError;

/// All files of one environment.
const TOTAL_MAX_BYTES: u64 = 100 << 30;
/// Uploads leave this much disk space for the state store.
const FREE_MIN_BYTES: u64 = 256 << 20;
/// Concurrent uploads per environment.
const UPLOADS_MAX: usize = 16;
/// A client that sends nothing for this long loses its upload slot.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Blobs {
    complete: PathBuf,
    partial: PathBuf,
    /// The sizes of the uploads in progress.
    uploads: Mutex<Vec<u64>>,
}

/// A stored file.
pub struct Stored {
    pub digest: String,
    pub size_bytes: u64,
    pub modified: SystemTime,
}

/// An upload slot. Dropping it removes the temporary file.
struct Upload<'a> {
    blobs: &'a Blobs,
    size_bytes: u64,
    path: PathBuf,
}

impl Blobs {
    /// Opens the files below `dir`, and removes interrupted uploads. The first upload creates the directories.
    pub fn open(dir: &Path) -> io::Result<Blobs> {
        let blobs = Blobs { complete: dir.join("blobs"), partial: dir.join("uploads"), uploads: Mutex::default() };
        match fs::remove_dir_all(&blobs.partial) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(blobs),
        }
    }

    /// The path of a file, which may not exist. Fails if `digest` is malformed.
    pub fn path(&self, digest: &str) -> Result<PathBuf, ImageError> {
        match digest.split_once(':').filter(|_| is_digest(digest)) {
            Some((_, hex)) => Ok(self.complete.join(hex)),
            None => Err(ImageError::Invalid(format!("`{digest}` is not a SHA-256 digest"))),
        }
    }

    pub fn size(&self, digest: &str) -> Option<u64> {
        Some(fs::metadata(self.path(digest).ok()?).ok()?.len())
    }

    pub fn list(&self) -> io::Result<Vec<Stored>> {
        let entries = match fs::read_dir(&self.complete) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let stored = |entry: fs::DirEntry| {
            let digest = Some(format!("sha256:{}", entry.file_name().to_str()?)).filter(|digest| is_digest(digest))?;
            let metadata = entry.metadata().ok()?;
            Some(Stored { digest, size_bytes: metadata.len(), modified: metadata.modified().ok()? })
        };
        Ok(entries.flatten().filter_map(stored).collect())
    }

    /// Stores `body` if it has the size and digest of `blob`.
    pub async fn put<E: std::fmt::Display>(
        &self,
        blob: &ImageBlob,
        mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<(), ImageError> {
        let path = self.path(&blob.digest)?;
        let upload = self.reserve(blob.size_bytes)?;
        let mut file = tokio::fs::File::create(&upload.path).await?;
        let (mut hash, mut size_bytes) = (Sha256::new(), 0);
        let stalled = |_| ImageError::Invalid(format!("the client sent no data for {} s", IDLE_TIMEOUT.as_secs()));
        while let Some(chunk) = tokio::time::timeout(IDLE_TIMEOUT, body.next()).await.map_err(stalled)? {
            let chunk = chunk.map_err(|error| ImageError::Invalid(format!("the upload was interrupted: {error}")))?;
            size_bytes += chunk.len() as u64;
            if size_bytes > blob.size_bytes {
                break;
            }
            hash.update(&chunk);
            file.write_all(&chunk).await?;
        }
        if size_bytes != blob.size_bytes || format!("sha256:{}", hex::encode(hash.finalize())) != blob.digest {
            return Err(ImageError::Invalid(format!("the content does not match the digest {}", blob.digest)));
        }
        // `sync_all` does not report the failure of an earlier buffered write.
        file.flush().await?;
        file.sync_all().await?;
        tokio::fs::rename(&upload.path, path).await?;
        for dir in self.complete.ancestors().take(3) {
            tokio::fs::File::open(dir).await?.sync_all().await?;
        }
        Ok(())
    }

    /// Fails if files of this total size would exceed a limit.
    pub fn check_space(&self, size_bytes: u64) -> Result<(), ImageError> {
        for dir in [&self.complete, &self.partial] {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let stored_bytes: u64 = self.list()?.iter().map(|stored| stored.size_bytes).sum();
        let disk = nix::sys::statvfs::statvfs(&self.complete).map_err(io::Error::from)?;
        fits(size_bytes, stored_bytes, disk.blocks_available().saturating_mul(disk.fragment_size()))
    }

    fn reserve(&self, size_bytes: u64) -> Result<Upload<'_>, ImageError> {
        if size_bytes > LAYER_MAX_BYTES {
            return Err(ImageError::Invalid(format!("a layer can have at most {}", units::bytes(LAYER_MAX_BYTES))));
        }
        let mut uploads = self.uploads.lock().unwrap_or_else(PoisonError::into_inner);
        if uploads.len() >= UPLOADS_MAX {
            return Err(ImageError::Busy);
        }
        self.check_space(size_bytes + uploads.iter().sum::<u64>())?;
        uploads.push(size_bytes);
        Ok(Upload { blobs: self, size_bytes, path: self.partial.join(format!("{:032x}", rand::random::<u128>())) })
    }
}

fn fits(size_bytes: u64, stored_bytes: u64, free_bytes: u64) -> Result<(), ImageError> {
    if stored_bytes + size_bytes > TOTAL_MAX_BYTES {
        let limit = units::bytes(TOTAL_MAX_BYTES);
        return Err(ImageError::Full(format!("the environment's images would exceed the limit of {limit}")));
    }
    if size_bytes + FREE_MIN_BYTES > free_bytes {
        let (size, free) = (units::bytes_rounded_up(size_bytes + FREE_MIN_BYTES), units::bytes(free_bytes));
        return Err(ImageError::Full(format!("the upload needs {size} of free disk space, and the server has {free}")));
    }
    Ok(())
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        // The file is gone if the upload succeeded.
        let _ = fs::remove_file(&self.path);
        let mut uploads = self.blobs.uploads.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(index) = uploads.iter().position(|size_bytes| *size_bytes == self.size_bytes) {
            uploads.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    #[tokio::test]
    async fn only_complete_and_correct_uploads_are_stored() {
        let dir = tempfile::tempdir().unwrap();
        let blobs = Blobs::open(&dir.path().join("images")).unwrap();
        let blob = ImageBlob { digest: format!("sha256:{}", hex::encode(Sha256::digest("layer"))), size_bytes: 5 };
        let body = |parts: &[Result<&'static str, &'static str>]| {
            stream::iter(parts.iter().map(|part| part.map(Bytes::from)).collect::<Vec<_>>())
        };
        for parts in [&[Ok("other")][..], &[Ok("lay")], &[Ok("layer"), Ok("s")], &[Ok("lay"), Err("reset")]] {
            assert!(matches!(blobs.put(&blob, body(parts)).await, Err(ImageError::Invalid(_))), "{parts:?}");
            assert_eq!((blobs.size(&blob.digest), fs::read_dir(&blobs.partial).unwrap().count()), (None, 0));
        }
        blobs.put(&blob, body(&[Ok("lay"), Ok("er")])).await.unwrap();
        assert_eq!(fs::read(blobs.path(&blob.digest).unwrap()).unwrap(), b"layer");

        fs::write(blobs.partial.join("interrupted"), "la").unwrap();
        let reopened = Blobs::open(&dir.path().join("images")).unwrap();
        assert_eq!((reopened.partial.exists(), reopened.size(&blob.digest)), (false, Some(5)));
    }

    #[test]
    fn uploads_respect_the_quota_and_leave_disk_space() {
        assert!(fits(10, TOTAL_MAX_BYTES - 10, FREE_MIN_BYTES + 10).is_ok());
        assert!(matches!(fits(11, TOTAL_MAX_BYTES - 10, u64::MAX), Err(ImageError::Full(_))));
        assert!(matches!(fits(11, 0, FREE_MIN_BYTES + 10), Err(ImageError::Full(_))));
    }
}

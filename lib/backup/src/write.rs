//! Writes an archive as a stream.

use std::io::{self, Read, Write};

use ring::digest::{Context, SHA256};

use crate::entry::{Entry, MANIFEST_PATH};
use crate::manifest::Manifest;

/// An archive that is dropped before [`Writer::finish`] has no checksum, so every reader rejects it.
pub struct Writer<W: Write> {
    tar: tar::Builder<Hashed<W>>,
    modified_s: u64,
}

impl<W: Write> Writer<W> {
    pub fn new(output: W, manifest: &Manifest) -> io::Result<Self> {
        let mut writer = Writer { tar: tar::Builder::new(Hashed::new(output)), modified_s: manifest.created_ms / 1000 };
        let json = serde_json::to_vec_pretty(manifest)?;
        writer.append(MANIFEST_PATH, json.len() as u64, json.as_slice())?;
        Ok(writer)
    }

    pub fn add(&mut self, entry: &Entry, content: &[u8]) -> io::Result<()> {
        self.add_stream(entry, content.len() as u64, content)
    }

    /// Fails if `content` is shorter than `size_bytes`.
    pub fn add_stream(&mut self, entry: &Entry, size_bytes: u64, content: impl Read) -> io::Result<()> {
        self.append(&entry.path(), size_bytes, content)
    }

    /// Appends the checksum and flushes the output.
    pub fn finish(self) -> io::Result<W> {
        let (mut output, trailer) = self.tar.into_inner()?.finish();
        output.write_all(trailer.as_bytes())?;
        output.flush()?;
        Ok(output)
    }

    fn append(&mut self, path: &str, size_bytes: u64, content: impl Read) -> io::Result<()> {
        let mut header = tar::Header::new_ustar();
        header.set_path(path)?;
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size_bytes);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.modified_s);
        header.set_cksum();
        let mut content = content.take(size_bytes);
        self.tar.append(&header, &mut content)?;
        if content.limit() > 0 {
            return Err(io::Error::other(format!("{path} became shorter while it was read")));
        }
        Ok(())
    }
}

/// Hashes all bytes that pass through a reader or writer.
pub(crate) struct Hashed<T> {
    inner: T,
    hash: Context,
}

impl<T> Hashed<T> {
    pub(crate) fn new(inner: T) -> Self {
        Hashed { inner, hash: Context::new(&SHA256) }
    }

    /// The stream, and the last line of an archive with these bytes.
    pub(crate) fn finish(self) -> (T, String) {
        (self.inner, format!("sha256 {}\n", hex::encode(self.hash.finish())))
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.inner.write(bytes)?;
        self.hash.update(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(buffer)?;
        self.hash.update(&buffer[..len]);
        Ok(len)
    }
}

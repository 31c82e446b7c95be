//! Reads the listing that tar prints while it extracts. tar itself accepts an archive that is cut between two entries.

use anyhow::Result;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::UnixStream;

/// Longer lines are read in parts.
const LINE_MAX_BYTES: u64 = 32 << 10;

#[derive(Default)]
pub(super) struct Listing {
    pub has_entries: bool,
    /// The directory that becomes the volume has an entry of its own.
    pub has_root: bool,
    /// The number of the first block of zeros after the last entry.
    pub end_block: Option<u64>,
}

impl Listing {
    /// `root` is the path of the directory that becomes the volume.
    pub async fn read(output: UnixStream, root: &[&str]) -> Result<Listing> {
        let (mut output, mut listing, mut line) = (BufReader::new(output), Listing::default(), Vec::new());
        let root: Vec<String> = root.iter().map(|name| escape(name)).collect();
        while (&mut output).take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await? > 0 {
            match String::from_utf8_lossy(&line).trim_end_matches('\n').split_once(": ") {
                Some((block, "** Block of NULs **")) => {
                    listing.end_block = listing.end_block.or_else(|| block.strip_prefix("block ")?.parse().ok());
                }
                Some((_, "** End of File **")) | None => {}
                Some((_, path)) => {
                    listing.has_root |= names(path).eq(root.iter().map(String::as_str));
                    (listing.has_entries, listing.end_block) = (true, None);
                }
            }
            line.clear();
        }
        Ok(listing)
    }
}

/// The parts of a path in an archive.
pub(super) fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !matches!(*name, "" | "."))
}

/// A name without control characters, as tar prints it in the C locale.
fn escape(name: &str) -> String {
    let escape_byte = |byte: u8| match byte {
        b'\\' => r"\\".to_owned(),
        0x80.. => format!("\\{byte:03o}"),
        _ => char::from(byte).to_string(),
    };
    name.bytes().map(escape_byte).collect()
}

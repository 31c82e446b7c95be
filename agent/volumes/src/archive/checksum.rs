//! The checksum of an export, in two pax global headers that tar programs ignore.
//!
//! The first header announces it, so that an archive without its end is recognised. The second follows tar's end marker,
//! and has the SHA-256 hash of all bytes before its data. Another end marker closes the archive.

use anyhow::{Result, ensure};
use ring::digest::{Context, SHA256};

const BLOCK_BYTES: usize = 512;
const END_MARKER_BYTES: usize = 2 * BLOCK_BYTES;
/// Each pax record starts with its own length.
const ANNOUNCEMENT: &str = "34 comment=remuda-checksum sha256\n";
const HASH_PREFIX: &str = "90 comment=remuda-sha256 ";
const HASH_RECORD_BYTES: usize = 90;

type Block = [u8; BLOCK_BYTES];

fn padded(text: &str) -> Block {
    let mut block = [0; BLOCK_BYTES];
    block[..text.len()].copy_from_slice(text.as_bytes());
    block
}

/// The ustar header of a global record, as POSIX defines it for pax.
fn header(record_bytes: usize) -> Block {
    let (mut block, size) = (padded("pax_global_header"), format!("{record_bytes:011o}"));
    let numbers = [(100, "0000644"), (108, "0000000"), (116, "0000000"), (124, &size), (136, "00000000000")];
    for (offset, text) in numbers.into_iter().chain([(148, "        "), (156, "g"), (257, "ustar"), (263, "00")]) {
        block[offset..offset + text.len()].copy_from_slice(text.as_bytes());
    }
    let sum: u32 = block.iter().copied().map(u32::from).sum();
    block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    block
}

fn hash_record(hash: Context) -> Block {
    padded(&format!("{HASH_PREFIX}{}\n", hex::encode(hash.finish())))
}

/// Adds the checksum to a tar stream.
pub(super) struct Writer(Context);

impl Writer {
    /// Also returns the bytes that precede the stream.
    pub fn start() -> (Writer, Vec<u8>) {
        let (mut writer, start) = (Writer(Context::new(&SHA256)), [header(ANNOUNCEMENT.len()), padded(ANNOUNCEMENT)]);
        writer.add(start.as_flattened());
        (writer, start.concat())
    }

    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The bytes that follow the stream.
    pub fn finish(mut self) -> Vec<u8> {
        let header = header(HASH_RECORD_BYTES);
        self.add(&header);
        [&header[..], &hash_record(self.0), &[0; END_MARKER_BYTES]].concat()
    }
}

/// Verifies the checksum of a tar stream, if it has one.
#[derive(Default)]
pub(super) struct Verifier {
    /// Present once the announcement has been read.
    hash: Option<Context>,
    blocks: u64,
    /// The start of a block.
    pending: Vec<u8>,
    /// The number of the last block that looks like a hash record. A file in the archive can contain one too.
    record_block: Option<u64>,
    /// The blocks of zeros since a correct hash, if nothing else has followed it.
    closing_blocks: Option<usize>,
    first: Vec<u8>,
}

impl Verifier {
    pub fn add(&mut self, bytes: &[u8]) {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        let (blocks, rest) = pending.as_chunks::<BLOCK_BYTES>();
        blocks.iter().for_each(|block| self.add_block(block));
        self.pending = rest.to_vec();
    }

    fn add_block(&mut self, block: &Block) {
        if self.blocks == 0 {
            self.first = block.to_vec();
        } else if self.blocks == 1 && block.starts_with(ANNOUNCEMENT.as_bytes()) && self.first[156] == b'g' {
            self.hash.insert(Context::new(&SHA256)).update(&self.first);
        }
        if block.starts_with(HASH_PREFIX.as_bytes()) {
            self.record_block = Some(self.blocks);
            self.closing_blocks = self.hash.clone().filter(|hash| hash_record(hash.clone()) == *block).map(|_| 0);
        } else {
            self.closing_blocks = self.closing_blocks.filter(|_| *block == [0; BLOCK_BYTES]).map(|count| count + 1);
        }
        if let Some(hash) = &mut self.hash {
            hash.update(block);
        }
        self.blocks += 1;
    }

    /// `end_block` is the number of the block at which tar's entries end.
    pub fn finish(self, end_block: u64) -> Result<()> {
        let has_record = self.record_block.is_some_and(|block| block > end_block);
        if self.hash.is_none() && !has_record {
            return Ok(());
        }
        ensure!(has_record, "the archive is truncated or damaged: the checksum at its end is missing");
        let is_padding = self.pending.iter().all(|byte| *byte == 0);
        ensure!(
            self.closing_blocks.is_some() && is_padding,
            "the archive is damaged: its checksum does not match; if you changed it on purpose, unpack it and pack it again"
        );
        ensure!(self.closing_blocks >= Some(END_MARKER_BYTES / BLOCK_BYTES), "the archive is truncated at its end");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One block of entries and an end marker, which therefore starts at block 3.
    fn export() -> Vec<u8> {
        let ((mut writer, start), stream) = (Writer::start(), [padded("entry"), padded(""), padded("")].concat());
        writer.add(&stream);
        [start, stream, writer.finish()].concat()
    }

    fn is_accepted(archive: &[u8], end_block: u64) -> bool {
        let mut verifier = Verifier::default();
        archive.chunks(700).for_each(|piece| verifier.add(piece));
        verifier.finish(end_block).is_ok()
    }

    #[test]
    fn each_record_starts_with_its_length() {
        let hash = hash_record(Context::new(&SHA256));
        assert_eq!(hash.iter().position(|byte| *byte == 0), Some(HASH_RECORD_BYTES));
        assert!(ANNOUNCEMENT.starts_with(&format!("{} ", ANNOUNCEMENT.len())));
    }

    #[test]
    fn every_altered_byte_and_every_cut_is_noticed() {
        let archive = export();
        assert!(is_accepted(&archive, 3) && is_accepted(&[&archive[..], &[0; 1000]].concat(), 3));
        for offset in 0..archive.len() {
            let mut altered = archive.clone();
            altered[offset] ^= 1;
            assert!(!is_accepted(&altered, 3), "altered at {offset}");
            // A shorter archive has no end marker, which tar's listing shows.
            assert!(offset < 2 * BLOCK_BYTES || !is_accepted(&archive[..offset], 3), "cut at {offset}");
        }
        assert!(!is_accepted(&archive[2 * BLOCK_BYTES..], 1));
    }

    #[test]
    fn an_export_inside_a_foreign_archive_is_only_a_file() {
        let foreign = [&padded("export.tar")[..], &export(), &[0; END_MARKER_BYTES]].concat();
        assert!(is_accepted(&foreign, 10));
    }
}

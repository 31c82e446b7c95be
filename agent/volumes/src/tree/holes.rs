//! Makes restored files sparse, which restic 0.14 cannot do.

use std::fs::File;
use std::os::unix::fs::FileExt;

use anyhow::Result;
use rustix::fs::{FallocateFlags, FileType, OFlags};
use rustix::io::Errno;

use super::{Directory, set_times, walk};
use crate::stop::Stop;

/// Shorter runs of zeros are not worth the fragmentation.
const BLOCK_BYTES: usize = 64 << 10;

/// Frees the blocks of zeros in all files. Their contents and times stay the same.
pub(crate) fn punch_all(root: &Directory, stop: &Stop) -> Result<()> {
    walk(root, stop, |entry| {
        if entry.kind() == FileType::RegularFile
            && entry.stat.stx_size >= BLOCK_BYTES as u64
            && let Some((file, stat)) = entry.open(OFlags::RDWR)?
            // A change would remove the file's capabilities.
            && rustix::fs::fgetxattr(&file, c"security.capability", &mut [0u8; 64][..]).is_err()
        {
            punch(&file, stat.stx_size, stop)?;
            set_times(&file, &stat)?;
        }
        Ok(())
    })
}

fn punch(file: &File, size_bytes: u64, stop: &Stop) -> Result<()> {
    let (mut block, zeros) = (vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES]);
    let (step, mut hole_start) = (BLOCK_BYTES as u64, 0);
    for offset in (0..=size_bytes / step).map(|index| index * step) {
        stop.check()?;
        if offset + step <= size_bytes {
            file.read_exact_at(&mut block, offset)?;
            if block == zeros {
                continue;
            }
        }
        if hole_start < offset {
            let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            match rustix::fs::fallocate(file, mode, hole_start, offset - hole_start) {
                Err(Errno::OPNOTSUPP) => return Ok(()),
                punched => punched?,
            }
        }
        hole_start = offset + step;
    }
    Ok(())
}

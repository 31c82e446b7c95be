//! Finds the files that processes have mapped shared and writable. A write to a page that is already dirty changes none
//! of a file's times.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};

use anyhow::{Context, Result};

/// Shared memory that is no file of a volume.
const ANONYMOUS: [&str; 5] = ["/dev/zero", "/SYSV", "/memfd:", "/dev/shm/", "anon_inode:"];

/// Their inode numbers. The device is ignored, because Btrfs shows another one here than in `stat`.
pub(crate) fn inodes() -> Result<BTreeSet<u64>> {
    let mut inodes = BTreeSet::new();
    for process in std::fs::read_dir("/proc").context("list the processes")?.flatten() {
        if !process.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            continue;
        }
        // The process may have ended.
        let Ok(maps) = File::open(process.path().join("maps")) else { continue };
        let lines = BufReader::new(maps).split(b'\n').map_while(Result::ok);
        inodes.extend(lines.filter_map(|line| writable_inode(&line)));
    }
    Ok(inodes)
}

/// Parses a line of `/proc/PID/maps`; see proc_pid_maps(5).
fn writable_inode(line: &[u8]) -> Option<u64> {
    let mut fields = line.split(|byte| *byte == b' ').filter(|field| !field.is_empty());
    let [_, b'w', _, b's'] = fields.nth(1)? else { return None };
    let inode = std::str::from_utf8(fields.nth(2)?).ok()?.parse().ok()?;
    let path = fields.next()?;
    ANONYMOUS.iter().all(|prefix| !path.starts_with(prefix.as_bytes())).then_some(inode)
}

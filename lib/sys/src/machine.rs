//! CPU, memory and disk capacity of this machine.

/// Thousandths of a core that this process may use.
pub fn cpu_milli() -> u64 {
    std::thread::available_parallelism().map_or(1000, |n| n.get() as u64 * 1000)
}

/// `MemTotal` of `/proc/meminfo` (proc(5)), which is in KiB.
pub fn memory_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) << 10
}

/// The device number of the file system at `path`, its used and available bytes, and its used and available inodes.
///
/// It can block for ever on a network file system.
pub fn disk_space(path: &std::path::Path) -> Result<[u64; 5], String> {
    use std::os::unix::fs::MetadataExt;
    let device = path.metadata().map_err(|error| error.to_string())?.dev();
    let fs = nix::sys::statvfs::statvfs(path).map_err(|errno| errno.desc().to_owned())?;
    let bytes = |blocks: u64| blocks.saturating_mul(fs.fragment_size());
    let (used_bytes, used_inodes) =
        (bytes(fs.blocks().saturating_sub(fs.blocks_free())), fs.files().saturating_sub(fs.files_free()));
    Ok([device, used_bytes, bytes(fs.blocks_available()), used_inodes, fs.files_available()])
}

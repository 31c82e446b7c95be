//! Releases the memory that loading the programs needed.

use remuda_ebpf_object::OBJECT;

/// A multiple of the page size of every supported architecture.
const ALIGNMENT_BYTES: usize = 64 << 10;

/// Parsing the object and its types allocates 20 MB, which the allocator would keep. The embedded object itself is not
/// read again until the next load.
pub(super) fn give_back_memory() {
    // SAFETY: takes no pointer, and leaves alone what is allocated, whatever other threads do.
    #[cfg(target_env = "gnu")]
    let _ = unsafe { libc::malloc_trim(0) };
    let start = OBJECT.as_ptr().align_offset(ALIGNMENT_BYTES);
    let Some(aligned) = OBJECT.get(start..) else { return };
    let len_bytes = aligned.len() - aligned.len() % ALIGNMENT_BYTES;
    // SAFETY: the range is within a read-only mapping of the executable, so the next access reads the same bytes from it.
    let _ = unsafe { libc::madvise(aligned.as_ptr().cast_mut().cast(), len_bytes, libc::MADV_DONTNEED) };
}

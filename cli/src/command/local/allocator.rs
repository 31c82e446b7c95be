//! Tunes glibc's allocator for the server, whose snapshots and assignments need large buffers for a short time.

/// Larger buffers return to the kernel when they are freed. By default, this limit grows to the largest one so far.
const MMAP_THRESHOLD_BYTES: libc::c_int = 128 << 10;

/// glibc's own environment variable takes precedence.
pub(super) fn tune() {
    if std::env::var_os("MALLOC_MMAP_THRESHOLD_").is_none() {
        // SAFETY: takes no pointer, and affects only later allocations.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_large_buffer_is_mapped_again_after_one_was_freed() {
        super::tune();
        for _ in 0..2 {
            let buffer = std::hint::black_box(vec![1_u8; 24 << 20]);
            // SAFETY: only reads the allocator's counters.
            assert!(unsafe { libc::mallinfo2() }.hblkhd >= buffer.len());
        }
    }
}

//! Tunes glibc's allocator for the server, whose snapshots and assignments need large buffers for a short time.

/// Larger buffers return to the kernel when they are freed. By default, this limit grows to the largest one so far.
const MMAP_THRESHOLD_BYTES: libc::c_int = 128 << 10;
/// Changes run on any thread of a pool. With an arena for each, memory that one has freed would be of no use to the next.
const ARENAS_MAX: libc::c_int = 2;

/// Call it before the first thread starts. glibc's own environment variables take precedence.
pub(super) fn tune() {
    for (variable, option, value) in [
        ("MALLOC_MMAP_THRESHOLD_", libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES),
        ("MALLOC_ARENA_MAX", libc::M_ARENA_MAX, ARENAS_MAX),
    ] {
        if std::env::var_os(variable).is_none() {
            // SAFETY: takes no pointer, and affects only later allocations.
            unsafe { libc::mallopt(option, value) };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    /// It runs in a process of its own, because glibc fixes the limit once other tests have started enough threads.
    #[test]
    fn many_threads_share_two_arenas() {
        const CHILD: &str = "REMUDA_TEST_ARENAS";
        if std::env::var_os(CHILD).is_none() {
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            child.arg("many_threads_share_two_arenas").env(CHILD, "1").env_remove("MALLOC_ARENA_MAX");
            let printed = String::from_utf8(child.output().unwrap().stdout).unwrap();
            return assert!(printed.contains("ok. 1 passed"), "{printed}");
        }
        super::tune();
        let barrier = Barrier::new(8);
        // The heap of an arena is aligned to 64 MiB.
        let heap = || {
            let buffer = std::hint::black_box(vec![1_u8; 4096]);
            barrier.wait();
            buffer.as_ptr() as usize >> 26
        };
        let heaps = std::thread::scope(|scope| [(); 8].map(|()| scope.spawn(heap)).map(|one| one.join().unwrap()));
        // The main arena has no such alignment, so it can count twice.
        assert!(std::collections::BTreeSet::from(heaps).len() <= 3, "{heaps:x?}");
    }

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

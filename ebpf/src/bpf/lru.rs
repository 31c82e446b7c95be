//! Updates entries of LRU maps in place.

use aya_ebpf::btf_maps::LruHashMap;

/// Writes an entry where it is, or a new one. The kernel would put a new one in an old one's place and give that to whoever
/// asks next: a program on another CPU that had just found it would read somebody else's flow.
#[inline(always)]
pub fn remember<K, V: Copy, const N: usize>(map: &LruHashMap<K, V, N>, key: &K, entry: &V) -> bool {
    if let Some(held) = map.get_ptr_mut(key) {
        // SAFETY: entries outlive the program; words that others read meanwhile are whole.
        unsafe { *held = *entry };
        return true;
    }
    map.insert(key, entry, 0).is_ok()
}

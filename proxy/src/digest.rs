//! Keys of a fixed size for text that others choose.

/// The first half of the SHA-256 digest.
pub(crate) fn short(text: &[u8]) -> u128 {
    let digest = ring::digest::digest(&ring::digest::SHA256, text);
    digest.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}

//! The names that a volume can have.

use remuda_api::volume::STORE_VOLUME;

use crate::text::shown;

/// Longest name of a volume, bytes: what a file system takes as one name.
const NAME_MAX_BYTES: usize = 255;

/// As docker wants it.
pub fn check_name(name: &str) -> Result<(), String> {
    if name == STORE_VOLUME {
        return Err(format!("`{name}` is reserved for the copies that hosts keep of volumes: choose another name"));
    }
    let is_inner = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    let is_good = name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_inner);
    let why = "a volume name must start with a letter or digit, contain only letters, digits, `_`, `.` and `-`, and be \
         at most 255 bytes long";
    (is_good && name.len() <= NAME_MAX_BYTES).then_some(()).ok_or_else(|| format!("`{}`: {why}", shown(name)))
}

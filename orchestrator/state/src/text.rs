//! User input in messages.

use remuda_api::names;

/// A name safe to print: without control characters, at most a label long.
pub fn shown(name: &str) -> String {
    name.chars().filter(|c| !c.is_control()).take(names::LABEL_MAX_BYTES).collect()
}

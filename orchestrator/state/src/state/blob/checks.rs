//! The limits of a secret or config.

use std::collections::BTreeMap;

use remuda_api::blob::{self, BlobKind, CONTENT_MAX_BYTES, Content};
use remuda_api::resource::FieldError;
use remuda_api::units;

use super::Blob;
use crate::text::shown;

/// Names and values of labels together.
const LABELS_MAX_BYTES: usize = 16 << 10;

/// What came with a stack, sealed, by its key there.
pub type Offered = BTreeMap<(BlobKind, String), Blob>;

/// Everything that keeps one from being made. `at` is where it stands in the request; empty = it is the request.
pub fn faults(at: &str, name: &str, content: &Content, labels: &BTreeMap<String, String>) -> Vec<FieldError> {
    let fault = |part: &str, message: String| {
        let field = if at.is_empty() { part.to_owned() } else { format!("{at}.{part}") };
        FieldError { field, message }
    };
    let name = blob::check_name(name).err().map(|why| fault("name", format!("`{}` {why}", shown(name))));
    let bytes = content.0.len();
    let excess = |size: usize, limit: usize| {
        format!("{} is more than the limit of {}", units::bytes_rounded_up(size as u64), units::bytes(limit as u64))
    };
    let too_large = || fault("content", format!("{}: use a volume instead", excess(bytes, CONTENT_MAX_BYTES)));
    let label_bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    let labels = || fault("labels", excess(label_bytes, LABELS_MAX_BYTES));
    let sizes = [(bytes > CONTENT_MAX_BYTES).then(too_large), (label_bytes > LABELS_MAX_BYTES).then(labels)];
    name.into_iter().chain(sizes.into_iter().flatten()).collect()
}

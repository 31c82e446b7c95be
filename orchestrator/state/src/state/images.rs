//! The index of the pushed images, which the state holds as JSON text.

use crate::table::{RestoreRule, Schema, Stored};

/// The leader writes it again from the files that a restore has produced.
impl Stored for String {
    const SCHEMA: Schema<Self> = Schema { prefix: "images", encrypted: None, restore: RestoreRule::Disposable };
}

//! The index of the pushed images, which the state holds as JSON text.

use crate::table::{RestoreRule, Schema, Stored, Summary};

impl Stored for String {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "images",
        encrypted: None,
        restore: RestoreRule::Reported(|_, index| Summary::of("the list of pushed images".into(), index)),
    };
}

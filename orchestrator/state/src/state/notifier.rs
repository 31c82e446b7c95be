//! The notifiers of an environment, and the problems that each has been sent.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use remuda_api::notify::Format;
use remuda_api::resource::status::StatusProblem;
use serde::{Deserialize, Serialize};

use crate::table::{Encrypted, RestoreRule, Schema, Stored, Summary};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifier {
    /// The path of a webhook is its secret.
    pub encrypted_url: Content,
    pub origin: String,
    pub format: Format,
    pub critical_only: bool,
}

impl Notifier {
    /// Binds a cipher text to its notifier.
    pub fn label(name: &str) -> String {
        format!("notifier/{name}")
    }
}

impl Stored for Notifier {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "notifier",
        encrypted: Some(|name, notifier| {
            let described = Some(format!("the URL of notifier {name}"));
            Encrypted::field(Notifier::label(name), Some(&notifier.encrypted_url), described)
        }),
        // Only an administrator may choose where the server sends requests, so no host can bring one back.
        restore: RestoreRule::Reported(|name, notifier| Summary::of(format!("notifier {name}"), notifier)),
    };
}

/// The problems whose start a notifier has received and whose end it has not, so that a new leader repeats none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notified {
    /// By ID.
    pub problems: BTreeMap<String, StatusProblem>,
}

impl Stored for Notified {
    const SCHEMA: Schema<Self> = Schema { prefix: "notified", encrypted: None, restore: RestoreRule::Disposable };
}

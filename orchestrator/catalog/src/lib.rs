//! Catalogs in Rancher's layout, and Rancher's metadata API, which many of their entries read.
//!
//! - [`source`] validates where a catalog comes from, and `git` fetches it.
//! - [`snapshot`] indexes the files of one commit, and [`library`] keeps this server's copies current.
//! - [`install`] turns a version and answers into a stack spec, and [`origin`] records where a stack came from.
//! - [`metadata`] answers the requests that agents relay from containers.

mod built_in;
mod git;
pub mod install;
pub mod library;
pub mod metadata;
pub mod origin;
mod passwords;
pub mod snapshot;
pub mod source;
mod versions;

use remuda_api::resource::FieldError;

/// Why a request cannot be served.
#[derive(Debug)]
pub enum Error {
    NotFound(String),
    Conflict(String),
    /// A repository cannot be read.
    Unavailable(String),
    Invalid(Vec<FieldError>),
}

impl Error {
    fn field(field: &str, message: impl Into<String>) -> Error {
        Error::Invalid(vec![FieldError { field: field.to_owned(), message: message.into() }])
    }
}

/// Whether the name of a variable or label suggests that its value is a credential.
fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ["pass", "pwd", "secret", "token", "key", "auth", "credential"].iter().any(|word| name.contains(word))
}

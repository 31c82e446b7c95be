//! The backup archive format, shared by the server and the CLI.
//!
//! An archive is a tar file followed by one line with the SHA-256 of all bytes before it. Its first file is the
//! [`Manifest`], and every other file is an [`Entry`]. [`encrypt`] wraps a whole archive.

mod encryption;
mod entry;
mod error;
mod manifest;
mod read;
mod write;

pub use encryption::{encrypt, is_encrypted};
pub use entry::Entry;
pub use error::Error;
pub use manifest::{Environment, FORMAT, Manifest};
pub use read::{Contents, extract, verify};
pub use write::Writer;

#[cfg(test)]
mod tests;

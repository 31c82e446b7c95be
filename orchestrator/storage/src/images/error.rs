//! The error type of the image store.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The request is wrong, and a retry cannot succeed.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}: remove images with `remuda image rm`, or free space on the server")]
    Full(String),
    #[error("too many uploads are in progress: try again")]
    Busy,
    #[error("cannot access the server's image store: {0}")]
    Io(io::Error),
}

impl From<io::Error> for ImageError {
    fn from(error: io::Error) -> ImageError {
        match error.kind() {
            io::ErrorKind::StorageFull => ImageError::Full("the server's disk is full".into()),
            _ => ImageError::Io(error),
        }
    }
}

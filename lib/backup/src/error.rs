//! The reasons for which an archive cannot be read.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the file is not a Remuda backup, or its beginning is damaged")]
    NotABackup,
    #[error("the backup is truncated or was altered ({0})")]
    Damaged(String),
    #[error("the backup has a newer format than this version of Remuda can read: upgrade Remuda first")]
    Newer,
    #[error("the backup is encrypted, and no passphrase was given")]
    NeedsPassphrase,
    #[error("the passphrase is wrong, or the beginning of the backup was altered")]
    WrongPassphrase,
    #[error("the backup is encrypted with an age key or unsupported settings: decrypt it with `age -d` first")]
    UnsupportedEncryption,
    #[error("the image file sha256:{0} was already damaged on the server")]
    DamagedImage(String),
    #[error("cannot read the backup: {0}")]
    Read(io::Error),
    #[error("cannot write the files of the backup: {0}")]
    Write(io::Error),
}

impl Error {
    /// Separates failures of the device from those that the tar parser and the cipher report.
    pub(crate) fn of_input(error: io::Error) -> Error {
        if error.raw_os_error().is_some() { Error::Read(error) } else { Error::Damaged(error.to_string()) }
    }
}

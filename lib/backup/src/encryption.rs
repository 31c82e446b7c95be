//! Passphrase encryption of an archive, in the age format (<https://age-encryption.org/v1>), so `age -d` opens it too.

use std::io::{self, Read, Write};

use age::stream::StreamWriter;
use age::{DecryptError, scrypt};

use crate::error::Error;

pub(crate) const MAGIC: &[u8] = b"age-encryption.org";
/// The base-2 logarithm of scrypt's cost. It needs 256 MiB of memory, and does not depend on the machine's speed.
const WORK_FACTOR: u8 = 18;
/// Keeps a damaged header from making a reader allocate more than 1 GiB.
const WORK_FACTOR_MAX: u8 = 20;
/// A header for a passphrase has 150 bytes. The parser of `age` has no limit of its own.
const HEADER_MAX_BYTES: u64 = 4096;
const HEADER_LAST_LINE: &[u8] = b"\n--- ";

/// Whether a file that begins with the bytes of `input` needs a passphrase.
pub fn is_encrypted(input: impl Read) -> io::Result<bool> {
    let mut start = Vec::new();
    input.take(MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start == MAGIC)
}

/// Encrypts what is written to the result. The output is valid only after [`StreamWriter::finish`].
pub fn encrypt<W: Write>(output: W, passphrase: &str) -> io::Result<StreamWriter<W>> {
    encrypt_with(output, passphrase, WORK_FACTOR)
}

pub(crate) fn encrypt_with<W: Write>(output: W, passphrase: &str, work_factor: u8) -> io::Result<StreamWriter<W>> {
    let mut recipient = scrypt::Recipient::new(passphrase.to_owned().into());
    recipient.set_work_factor(work_factor);
    let recipients = std::iter::once(&recipient as &dyn age::Recipient);
    age::Encryptor::with_recipients(recipients).map_err(io::Error::other)?.wrap_output(output)
}

/// The result returns only authenticated bytes, and fails if the input is truncated.
pub(crate) fn decrypt(mut input: impl Read, passphrase: &str) -> Result<impl Read, Error> {
    let mut start = Vec::new();
    input.by_ref().take(HEADER_MAX_BYTES).read_to_end(&mut start).map_err(Error::of_input)?;
    if !start.windows(HEADER_LAST_LINE.len()).any(|bytes| bytes == HEADER_LAST_LINE) {
        return Err(explain(DecryptError::InvalidHeader));
    }
    let mut identity = scrypt::Identity::new(passphrase.to_owned().into());
    identity.set_max_work_factor(WORK_FACTOR_MAX);
    let decryptor = age::Decryptor::new(io::Cursor::new(start).chain(input)).map_err(explain)?;
    decryptor.decrypt(std::iter::once(&identity as &dyn age::Identity)).map_err(explain)
}

fn explain(error: DecryptError) -> Error {
    match error {
        DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => Error::WrongPassphrase,
        DecryptError::NoMatchingKeys | DecryptError::ExcessiveWork { .. } | DecryptError::UnknownFormat => {
            Error::UnsupportedEncryption
        }
        DecryptError::Io(error) => Error::of_input(error),
        _ => Error::Damaged("its encryption header is invalid".into()),
    }
}

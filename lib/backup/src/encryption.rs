//! Passphrase encryption of a stream, with PBKDF2-HMAC-SHA256 (RFC 8018) and ChaCha20-Poly1305 (RFC 8439).
//!
//! | Bytes | Content |
//! |---|---|
//! | 16 | `remuda-encrypted` |
//! | 1 | version |
//! | 4 | PBKDF2 iterations, big-endian |
//! | 16 | random salt |
//! | 16 | tag of an empty message with the fields above as associated data; it detects a wrong passphrase |
//! | rest | chunks of 64 KiB, each followed by its tag; the last chunk is shorter and may be empty |
//!
//! A nonce holds the chunk's number and a flag for the last chunk (the STREAM construction), so chunks cannot be
//! reordered, dropped or appended. The salt gives every file its own key, so no nonce is used twice with one key.

use std::io::{self, Read, Write};
use std::num::NonZeroU32;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::Error;

pub(crate) const MAGIC: &[u8; 16] = b"remuda-encrypted";
const VERSION: u8 = 1;
/// Makes each guess of the passphrase cost a noticeable fraction of a second on one core.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(1_000_000).unwrap();
/// Keeps a damaged header from occupying a reader for minutes.
const ITERATIONS_MAX: u32 = 20_000_000;
const SALT_BYTES: usize = 16;
const TAG_BYTES: usize = 16;
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// Whether a file that begins with the bytes of `input` needs a passphrase.
pub fn is_encrypted(input: impl Read) -> io::Result<bool> {
    let mut start = Vec::new();
    input.take(MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start == MAGIC)
}

/// Encrypts what is written to it. The output is valid only after [`Encryptor::finish`].
pub struct Encryptor<W> {
    output: W,
    cipher: Cipher,
    chunk: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    pub fn new(output: W, passphrase: &str) -> io::Result<Self> {
        Self::with_iterations(output, passphrase, ITERATIONS)
    }

    pub(crate) fn with_iterations(mut output: W, passphrase: &str, iterations: NonZeroU32) -> io::Result<Self> {
        let mut salt = [0; SALT_BYTES];
        SystemRandom::new().fill(&mut salt).map_err(|_| io::Error::other("no random numbers are available"))?;
        let header = header(iterations, &salt);
        let (mut cipher, mut tag) = (Cipher::derive(passphrase, iterations, &salt), Vec::new());
        cipher.encrypt(&mut tag, &header, false)?;
        output.write_all(&[header, tag].concat())?;
        Ok(Encryptor { output, cipher, chunk: Vec::with_capacity(CHUNK_BYTES + TAG_BYTES) })
    }

    pub fn finish(mut self) -> io::Result<W> {
        self.write_chunk(true)?;
        self.output.flush()?;
        Ok(self.output)
    }

    fn write_chunk(&mut self, is_last: bool) -> io::Result<()> {
        self.cipher.encrypt(&mut self.chunk, &[], is_last)?;
        let written = self.output.write_all(&self.chunk);
        self.chunk.clear();
        written
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..len]);
        if self.chunk.len() == CHUNK_BYTES {
            self.write_chunk(false)?;
        }
        Ok(len)
    }

    /// An incomplete chunk stays in the buffer, because only the last chunk may be short.
    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Returns only bytes that are authenticated, and reports the end only after the last chunk.
pub(crate) struct Decryptor<R> {
    input: R,
    cipher: Cipher,
    chunk: io::Cursor<Vec<u8>>,
    is_last: bool,
}

impl<R: Read> Decryptor<R> {
    pub(crate) fn new(mut input: R, passphrase: &str) -> Result<Self, Error> {
        field::<16>(&mut input)?;
        match field(&mut input)? {
            [VERSION] => {}
            [0] => return Err(Error::NotABackup),
            _ => return Err(Error::Newer),
        }
        let iterations = NonZeroU32::new(u32::from_be_bytes(field(&mut input)?));
        let iterations = iterations.filter(|count| count.get() <= ITERATIONS_MAX).ok_or(Error::NotABackup)?;
        let (salt, tag) = (field::<SALT_BYTES>(&mut input)?, field::<TAG_BYTES>(&mut input)?);
        let mut cipher = Cipher::derive(passphrase, iterations, &salt);
        cipher.decrypt(&mut tag.to_vec(), &header(iterations, &salt), false).map_err(|_| Error::WrongPassphrase)?;
        Ok(Decryptor { input, cipher, chunk: io::Cursor::default(), is_last: false })
    }
}

impl<R: Read> Read for Decryptor<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_last && self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES + TAG_BYTES);
            self.input.by_ref().take((CHUNK_BYTES + TAG_BYTES) as u64).read_to_end(&mut chunk)?;
            let is_last = chunk.len() < CHUNK_BYTES + TAG_BYTES;
            self.cipher.decrypt(&mut chunk, &[], is_last)?;
            (self.chunk, self.is_last) = (io::Cursor::new(chunk), is_last);
        }
        self.chunk.read(buffer)
    }
}

fn header(iterations: NonZeroU32, salt: &[u8]) -> Vec<u8> {
    [MAGIC.as_slice(), &[VERSION], &iterations.get().to_be_bytes(), salt].concat()
}

fn field<const N: usize>(input: &mut impl Read) -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map_err(Error::of_input)?;
    Ok(bytes)
}

struct Cipher {
    key: LessSafeKey,
    /// The number of messages so far.
    count: u64,
}

impl Cipher {
    fn derive(passphrase: &str, iterations: NonZeroU32, salt: &[u8]) -> Cipher {
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, passphrase.as_bytes(), &mut key);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).expect("ChaCha20 has a key of 32 bytes");
        Cipher { key: LessSafeKey::new(key), count: 0 }
    }

    fn encrypt(&mut self, message: &mut Vec<u8>, associated: &[u8], is_last: bool) -> io::Result<()> {
        let nonce = self.next_nonce(is_last);
        let encrypted = self.key.seal_in_place_append_tag(nonce, Aad::from(associated), message);
        encrypted.map_err(|_| io::Error::other("the chunk is too long for the cipher"))
    }

    fn decrypt(&mut self, message: &mut Vec<u8>, associated: &[u8], is_last: bool) -> io::Result<()> {
        let nonce = self.next_nonce(is_last);
        let plain = self.key.open_in_place(nonce, Aad::from(associated), message);
        let len = plain.map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "a part cannot be decrypted"))?.len();
        message.truncate(len);
        Ok(())
    }

    fn next_nonce(&mut self, is_last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.count.to_be_bytes());
        nonce[NONCE_LEN - 1] = u8::from(is_last);
        self.count += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

//! Tests of the archive format and its encryption.

use std::io::{Read, Write};
use std::num::NonZeroU32;

use ring::digest::{SHA256, digest};

use crate::encryption::{CHUNK_BYTES, Decryptor};
use crate::write::Hashed;
use crate::{Encryptor, Entry, Environment, Error, FORMAT, Manifest, Writer, extract, verify};

const LAYER: &[u8] = b"a layer";
const HEADER_BYTES: usize = 53;

fn manifest() -> Manifest {
    let environments = vec![Environment { id: 1, name: "default".into(), ..Environment::default() }];
    Manifest { format: FORMAT, environments, ..Manifest::default() }
}

fn layer() -> Entry {
    Entry::ImageFile(1, hex::encode(digest(&SHA256, LAYER)))
}

fn archive_with(manifest: &Manifest, more: &[(Entry, &[u8])]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), manifest).unwrap();
    for entry in [Entry::CaCertificate, Entry::CaKey, Entry::Records(1), Entry::SecretsKey(1)] {
        writer.add(&entry, b"content").unwrap();
    }
    more.iter().for_each(|(entry, content)| writer.add(entry, content).unwrap());
    writer.finish().unwrap()
}

fn archive() -> Vec<u8> {
    archive_with(&manifest(), &[(layer(), LAYER)])
}

fn encrypt(plain: &[u8]) -> Vec<u8> {
    let mut encryptor = Encryptor::with_iterations(Vec::new(), "correct", NonZeroU32::MIN).unwrap();
    encryptor.write_all(plain).unwrap();
    encryptor.finish().unwrap()
}

fn decrypt(encrypted: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    Decryptor::new(encrypted, "correct").ok()?.read_to_end(&mut plain).ok()?;
    Some(plain)
}

#[track_caller]
fn error(bytes: &[u8], passphrase: Option<&str>) -> Error {
    verify(bytes, passphrase).err().expect("the archive is rejected")
}

#[test]
fn an_archive_returns_what_was_written() {
    for bytes in [archive(), encrypt(&archive())] {
        let mut copied = [0; LAYER.len()];
        let mut output = Some(copied.as_mut_slice());
        let contents = extract(bytes.as_slice(), Some("correct"), |_, _| Ok(output.take().unwrap())).unwrap();
        assert_eq!((contents.manifest, contents.image_files.len(), contents.files.len()), (manifest(), 1, 4));
        assert_eq!((contents.files[&Entry::CaKey].as_slice(), copied.as_slice()), (b"content".as_slice(), LAYER));
    }
}

#[test]
fn every_truncation_flipped_bit_and_appended_byte_is_detected() {
    for (bytes, step) in [(archive(), 1), (encrypt(&archive()), 11)] {
        for at in (0..bytes.len()).step_by(step) {
            assert!(verify(&bytes[..at], Some("correct")).is_err(), "truncated to {at} bytes");
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            assert!(verify(altered.as_slice(), Some("correct")).is_err(), "byte {at}");
        }
        assert!(matches!(error(&[bytes, vec![0]].concat(), Some("correct")), Error::Damaged(_)));
    }
}

#[test]
fn a_newer_format_and_another_file_are_not_reported_as_damage() {
    assert!(matches!(error(&archive_with(&Manifest { format: FORMAT + 1, ..manifest() }, &[]), None), Error::Newer));
    assert!(matches!(error(b"services: {}\n", None), Error::NotABackup));
    assert!(matches!(error(b"", None), Error::NotABackup));
}

#[test]
fn an_encrypted_archive_needs_its_passphrase() {
    let encrypted = encrypt(&archive());
    assert!(!encrypted.windows(7).any(|bytes| bytes == b"content"));
    assert_ne!(encrypted, encrypt(&archive()));
    assert!(matches!(error(&encrypted, None), Error::NeedsPassphrase));
    assert!(matches!(error(&encrypted, Some("wrong")), Error::WrongPassphrase));
}

#[test]
fn encrypted_chunks_cannot_be_dropped_or_reordered() {
    for len in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1] {
        assert!(decrypt(&encrypt(&vec![7; len])) == Some(vec![7; len]), "{len} bytes");
    }
    let encrypted = encrypt(&vec![7; 2 * CHUNK_BYTES]);
    let (header, body) = encrypted.split_at(HEADER_BYTES);
    let chunks: Vec<&[u8]> = body.chunks(CHUNK_BYTES + 16).collect();
    let is_valid = |order: &[usize]| {
        let parts: Vec<&[u8]> = [header].into_iter().chain(order.iter().map(|index| chunks[*index])).collect();
        decrypt(&parts.concat()).is_some()
    };
    assert_eq!([&[0, 1, 2][..], &[1, 0, 2], &[0, 2], &[0, 1], &[]].map(is_valid), [true, false, false, false, false]);
}

#[test]
fn unknown_paths_and_links_are_rejected_even_with_a_correct_checksum() {
    let with_file = |path: &str, kind| {
        let valid = archive();
        let mut header = tar::Header::new_ustar();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(kind);
        header.set_size(0);
        header.set_cksum();
        let mut output = Hashed::new(Vec::new());
        let files = &valid[..valid.len() / 512 * 512 - 1024];
        output.write_all(&[files, header.as_bytes().as_slice(), &[0; 1024]].concat()).unwrap();
        let (bytes, trailer) = output.finish();
        verify([bytes, trailer.into_bytes()].concat().as_slice(), None).map(drop)
    };
    assert!(with_file("admin.key", tar::EntryType::Regular).is_ok());
    assert!(matches!(with_file("admin.key", tar::EntryType::Symlink), Err(Error::Damaged(_))));
    for path in ["../admin.key", "/admin.key", "environments/1/images/..", "environments/2/records", "ca.key"] {
        assert!(matches!(with_file(path, tar::EntryType::Regular), Err(Error::Damaged(_))), "{path}");
    }
}

#[test]
fn missing_files_and_damaged_images_are_named() {
    let mut two = manifest();
    two.environments.push(Environment { id: 2, ..Environment::default() });
    assert!(error(&archive_with(&two, &[]), None).to_string().contains("environments/2/records is missing"));
    assert!(matches!(error(&archive_with(&manifest(), &[(layer(), b"other")]), None), Error::DamagedImage(_)));
}

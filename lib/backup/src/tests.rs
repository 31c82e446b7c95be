//! Tests of the archive format and its encryption.

use std::io::Write;

use ring::digest::{SHA256, digest};

use crate::encryption::encrypt_with;
use crate::write::Hashed;
use crate::{Entry, Environment, Error, FORMAT, Manifest, Writer, extract, verify};

const LAYER: &[u8] = b"a layer";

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
    let mut encryptor = encrypt_with(Vec::new(), "correct", 2).unwrap();
    encryptor.write_all(plain).unwrap();
    encryptor.finish().unwrap()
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
    for (bytes, step) in [(archive(), 1), (encrypt(&archive()), 61)] {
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
fn an_excessive_work_factor_is_rejected_before_it_is_computed() {
    let mut encrypted = encrypt(&archive());
    let at = encrypted.windows(3).position(|bytes| bytes == b" 2\n").unwrap();
    encrypted.insert(at + 1, b'4');
    assert!(matches!(error(&encrypted, Some("correct")), Error::UnsupportedEncryption));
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

//! The tables of the state. Each type of record declares its table once, with a [`Schema`].
//!
//! Persistence, backups, the check of the secrets key and the resync after a restore iterate over
//! [`State::tables`](crate::state::State::tables), so none of them can miss a table.

mod map;
mod rows;

use std::any::Any;
use std::sync::{Arc, Weak};

use remuda_api::blob::Content;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

pub use map::Map;

/// The length of the digest in a [`Summary`], which only has to detect changes.
const DIGEST_BYTES: usize = 8;

/// A type of record.
pub trait Stored: Serialize + DeserializeOwned + PartialEq + Send + Sync + 'static {
    const SCHEMA: Schema<Self>;
}

/// The declaration of a table. Its functions get the ID of a record, which is empty in a table with one record.
pub struct Schema<V> {
    /// The first part of the keys in the store. It never changes.
    pub prefix: &'static str,
    pub encrypted: Option<EncryptedFields<V>>,
    pub restore: RestoreRule<V>,
}

pub type EncryptedFields<V> = for<'a> fn(&str, &'a V) -> Vec<Encrypted<'a>>;

/// A field that is encrypted with the secrets key.
pub struct Encrypted<'a> {
    /// What the cipher text is bound to.
    pub label: String,
    pub content: &'a Content,
    /// For a message to the operator. None if the server replaces the field by itself.
    pub name: Option<String>,
}

impl<'a> Encrypted<'a> {
    /// The field of a record, unless it is missing or empty.
    pub fn field(label: String, content: Option<&'a Content>, name: Option<String>) -> Vec<Encrypted<'a>> {
        let content = content.filter(|content| !content.0.is_empty());
        Vec::from_iter(content.map(|content| Encrypted { label, content, name }))
    }
}

/// Encrypts fields for the store. The label is authenticated, so a cipher text cannot be moved to another record.
pub trait Cipher {
    fn encrypt(&self, label: &str, bytes: &[u8]) -> Content;
    fn decrypt(&self, label: &str, encrypted: &Content) -> Option<Vec<u8>>;
}

/// What a restore does about the changes that were made after the backup.
pub enum RestoreRule<V> {
    /// The resync has rules of its own for this table, because its records refer to each other.
    Merged,
    /// Hosts store encrypted copies of the records that have a summary, and the newest copy wins. What cannot be
    /// recovered is reported.
    Recovered(Summarize<V>),
    /// The backup's records stay, and the resync names each one that had changed. This is the rule for access rights,
    /// which must not depend on what a host chooses to return.
    Reported(Summarize<V>),
    /// The backup's records stay. Newer ones expire, are created again, or only describe the past.
    Disposable,
}

/// Returns one summary for each part of the record that can be lost by itself, and usually one in all.
pub type Summarize<V> = fn(&str, &V) -> Vec<Summary>;

/// A record as a resync compares and names it.
pub struct Summary {
    /// Such as `certificate web`.
    pub name: String,
    pub digest: String,
}

impl Summary {
    /// `content` is the part of the record whose change the operator must know about.
    pub fn of(name: String, content: &impl Serialize) -> Vec<Summary> {
        let digest = Sha256::digest(serde_json::to_vec(content).unwrap_or_default());
        vec![Summary { name, digest: hex::encode(&digest[..DIGEST_BYTES]) }]
    }
}

/// One record's part of a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put(String, Vec<u8>),
    Delete(String),
}

#[derive(Debug, thiserror::Error)]
#[error("cannot read record `{key}`: {why}: restore the store from a backup")]
pub struct RecordError {
    pub key: String,
    pub why: String,
}

/// A table, whatever the type of its records.
pub trait Table: Any {
    fn prefix(&self) -> &'static str;
    fn version(&self) -> Version;
    /// Adds the writes that lead from `old`, which is the same table of an earlier state, to this one.
    fn diff(&self, old: &dyn Table, writes: &mut Vec<Write>) -> Result<(), RecordError>;
    /// Adds or replaces the record with this key in the store.
    fn load(&mut self, key: &str, json: &[u8]) -> Result<(), RecordError>;
    /// None if the table has no encrypted field.
    fn encrypted(&self) -> Option<Vec<Encrypted<'_>>>;
    /// Whether the table is recovered or reported after a restore.
    fn is_summarized(&self) -> bool;
    fn summaries(&self) -> Vec<Summary>;
    /// The name, key and JSON of at most `limit` records, if the table is recovered after a restore.
    fn copies(&self, limit: usize) -> Vec<(String, String, String)>;
}

/// The identity of a shared value. It is different after each mutable access, because [`Arc::make_mut`] moves a value
/// that has a weak reference.
#[derive(Clone, Debug)]
pub struct Version(Option<Weak<dyn Any + Send + Sync>>);

impl Version {
    pub fn of<T: Any + Send + Sync>(value: &Arc<T>) -> Version {
        Version(Some(Arc::<T>::downgrade(value)))
    }
}

impl PartialEq for Version {
    fn eq(&self, other: &Version) -> bool {
        let address = |version: &Version| version.0.as_ref().map(|weak| weak.as_ptr().cast::<()>());
        address(self) == address(other)
    }
}

/// Defines a struct whose fields are tables or groups of tables, and the methods that list them.
macro_rules! tables {
    (
        $(#[$meta:meta])*
        pub struct $name:ident { $($(#[$table_meta:meta])* pub $table:ident: $table_type:ty,)* }
        $(groups { $($(#[$group_meta:meta])* pub $group:ident: $group_type:ty,)* })?
        $(unstored { $($(#[$other_meta:meta])* pub $other:ident: $other_type:ty,)* })?
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$table_meta])* pub $table: $table_type,)*
            $($($(#[$group_meta])* pub $group: $group_type,)*)?
            $($($(#[$other_meta])* pub $other: $other_type,)*)?
        }

        impl $name {
            /// Every table, always in the same order.
            pub fn tables(&self) -> Vec<&dyn $crate::table::Table> {
                let own: Vec<&dyn $crate::table::Table> = vec![$(&self.$table),*];
                own.into_iter()$($(.chain(self.$group.tables()))*)?.collect()
            }

            pub fn tables_mut(&mut self) -> Vec<&mut dyn $crate::table::Table> {
                let own: Vec<&mut dyn $crate::table::Table> = vec![$(&mut self.$table),*];
                own.into_iter()$($(.chain(std::sync::Arc::make_mut(&mut self.$group).tables_mut()))*)?.collect()
            }
        }
    };
}
pub(crate) use tables;

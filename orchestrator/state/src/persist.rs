//! The state as records of the store: what a change writes, and how a state is read back.

use crate::state::State;
pub use crate::table::{RecordError, Write};

/// All that a store holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    pub revision: u64,
    /// Sorted by key.
    pub records: Vec<(String, Vec<u8>)>,
}

/// What leads from `old` to `new`; empty when nothing stored changed.
pub fn writes(old: &State, new: &State) -> Result<Vec<Write>, RecordError> {
    let mut writes = Vec::new();
    for (old, new) in old.tables().into_iter().zip(new.tables()) {
        new.diff(old, &mut writes)?;
    }
    Ok(writes)
}

/// The state the store holds. Errors name the record that cannot be read.
pub fn read(loaded: Loaded) -> Result<State, RecordError> {
    let mut state = State { revision: loaded.revision, ..State::default() };
    load(&mut state, loaded.records.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
    Ok(state)
}

/// Adds or replaces records, by their keys in the store.
pub fn load<'a>(state: &mut State, records: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Result<(), RecordError> {
    let mut tables = state.tables_mut();
    for (key, value) in records {
        match tables.iter_mut().find(|table| table.prefix() == prefix(key)) {
            Some(table) => table.load(key, value)?,
            // A table of a newer minor version: kept in the store, of no meaning here.
            None => tracing::warn!(key, "ignoring a record of an unknown kind"),
        }
    }
    Ok(())
}

/// The part of a key that names its table.
pub fn prefix(key: &str) -> &str {
    key.split_once('/').map_or(key, |(prefix, _)| prefix)
}

//! The state of one environment in a backup: one line per record, with its key as a JSON string, a tab and its value.
//!
//! Values are compact JSON, which contains neither tabs nor line breaks. The form does not depend on the kind of store.

use anyhow::Context;
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::state::State;

/// All records of `state`.
pub(super) fn of(state: &State) -> anyhow::Result<Loaded> {
    let records = persist::writes(&State::default(), state)?.into_iter().filter_map(|write| match write {
        Write::Put(key, value) => Some((key, value)),
        Write::Delete(_) => None,
    });
    let mut records: Vec<(String, Vec<u8>)> = records.collect();
    records.sort_unstable();
    Ok(Loaded { revision: state.revision, records })
}

pub(super) fn encode(state: &State) -> anyhow::Result<Vec<u8>> {
    let mut text = Vec::new();
    for (key, value) in of(state)?.records {
        serde_json::to_writer(&mut text, &key)?;
        text.push(b'\t');
        text.extend(value);
        text.push(b'\n');
    }
    Ok(text)
}

pub(super) fn decode(text: &[u8], revision: u64) -> anyhow::Result<State> {
    let record = |line: &str| -> anyhow::Result<(String, Vec<u8>)> {
        let (key, value) = line.split_once('\t').context("a record has no value")?;
        Ok((serde_json::from_str(key).context("a record has an invalid key")?, value.into()))
    };
    let records = std::str::from_utf8(text)?.lines().map(record).collect::<anyhow::Result<_>>()?;
    persist::read(Loaded { revision, records })
        .map_err(|error| anyhow::anyhow!("cannot read record `{}`: {}", error.key, error.why))
}

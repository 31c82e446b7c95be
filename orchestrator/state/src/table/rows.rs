//! The shapes that a table can have, and their keys in the store.
//!
//! A key is `<prefix>/<id>`, or only the prefix in a table with one record. Numbers are in fixed-width hex so that they
//! sort. Values are JSON.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use remuda_api::resource::Event;

use super::{Encrypted, Map, RecordError, RestoreRule, Schema, Stored, Summary, Table, Version, Write};

/// A collection of records of one type.
pub trait Rows: Any {
    type Value: Stored;
    fn identity(&self) -> Version;
    fn rows(&self) -> impl Iterator<Item = (String, &Self::Value)>;
    /// Returns None if `id` is invalid.
    fn put(&mut self, id: &str, value: Self::Value) -> Option<()>;
    /// The records that differ from those in `old`, by ID. None stands for a deleted record.
    fn changes(&self, old: &Self) -> Vec<(String, Option<&Self::Value>)>;
}

impl<T: Rows> Table for T {
    fn prefix(&self) -> &'static str {
        T::Value::SCHEMA.prefix
    }

    fn version(&self) -> Version {
        self.identity()
    }

    fn diff(&self, old: &dyn Table, writes: &mut Vec<Write>) -> Result<(), RecordError> {
        let old: &T = (old as &dyn Any).downcast_ref().expect("all states list their tables in the same order");
        for (id, value) in self.changes(old) {
            let key = key(self.prefix(), &id);
            writes.push(match value.map(serde_json::to_vec) {
                Some(Ok(json)) => Write::Put(key, json),
                Some(Err(error)) => return Err(RecordError { key, why: error.to_string() }),
                None => Write::Delete(key),
            });
        }
        Ok(())
    }

    fn load(&mut self, key: &str, json: &[u8]) -> Result<(), RecordError> {
        let error = |why: String| RecordError { key: key.into(), why };
        let value = serde_json::from_slice(json).map_err(|why| error(why.to_string()))?;
        self.put(key.split_once('/').map_or("", |(_, id)| id), value).ok_or_else(|| error("invalid ID".into()))
    }

    fn encrypted(&self) -> Option<Vec<Encrypted<'_>>> {
        let fields = T::Value::SCHEMA.encrypted?;
        Some(self.rows().flat_map(|(id, value)| fields(&id, value)).collect())
    }

    fn is_summarized(&self) -> bool {
        matches!(T::Value::SCHEMA.restore, RestoreRule::Recovered(_) | RestoreRule::Reported(_))
    }

    fn summaries(&self) -> Vec<Summary> {
        let (RestoreRule::Recovered(summarize) | RestoreRule::Reported(summarize)) = T::Value::SCHEMA.restore else {
            return Vec::new();
        };
        self.rows().flat_map(|(id, value)| summarize(&id, value)).collect()
    }

    fn copies(&self, limit: usize) -> Vec<(String, String, String)> {
        let RestoreRule::Recovered(summarize) = T::Value::SCHEMA.restore else { return Vec::new() };
        let copies = self.rows().filter_map(|(id, value)| {
            Some((summarize(&id, value).pop()?.name, key(self.prefix(), &id), serde_json::to_string(value).ok()?))
        });
        copies.take(limit).collect()
    }
}

fn key(prefix: &str, id: &str) -> String {
    if id.is_empty() { prefix.to_owned() } else { format!("{prefix}/{id}") }
}

fn differs<V: PartialEq>(old: Option<&Arc<V>>, new: &Arc<V>) -> bool {
    old.is_none_or(|old| !Arc::ptr_eq(old, new) && old != new)
}

/// The key of a [`Map`] of records.
pub trait Id: Ord + Clone + Send + Sync + 'static {
    fn encode(&self) -> String;
    fn decode(text: &str) -> Option<Self>;
}

impl Id for String {
    fn encode(&self) -> String {
        self.clone()
    }

    fn decode(text: &str) -> Option<String> {
        Some(text.to_owned())
    }
}

impl Id for u32 {
    fn encode(&self) -> String {
        format!("{self:08x}")
    }

    fn decode(text: &str) -> Option<u32> {
        u32::from_str_radix(text, 16).ok()
    }
}

impl<K: Id, V: Stored> Rows for Map<K, Arc<V>> {
    type Value = V;

    fn identity(&self) -> Version {
        self.version()
    }

    fn rows(&self) -> impl Iterator<Item = (String, &V)> {
        self.iter().map(|(id, value)| (id.encode(), &**value))
    }

    fn put(&mut self, id: &str, value: V) -> Option<()> {
        self.insert(K::decode(id)?, Arc::new(value));
        Some(())
    }

    fn changes(&self, old: &Self) -> Vec<(String, Option<&V>)> {
        let changed = self.differences(old).into_iter().filter(|(_, before, after)| before != after);
        changed.map(|(id, ..)| (id.encode(), self.get(id).map(Arc::as_ref))).collect()
    }
}

/// One record, which is not stored while it has its default value.
impl<V: Stored> Rows for Arc<V> {
    type Value = V;

    fn identity(&self) -> Version {
        Version::of(self)
    }

    fn rows(&self) -> impl Iterator<Item = (String, &V)> {
        std::iter::once((String::new(), &**self))
    }

    fn put(&mut self, _: &str, value: V) -> Option<()> {
        *self = Arc::new(value);
        Some(())
    }

    fn changes(&self, old: &Self) -> Vec<(String, Option<&V>)> {
        Vec::from_iter(differs(Some(old), self).then_some((String::new(), Some(&**self))))
    }
}

impl<V: Stored> Rows for Option<Arc<V>> {
    type Value = V;

    fn identity(&self) -> Version {
        self.as_ref().map_or(Version(None), Version::of)
    }

    fn rows(&self) -> impl Iterator<Item = (String, &V)> {
        self.iter().flat_map(Rows::rows)
    }

    fn put(&mut self, _: &str, value: V) -> Option<()> {
        *self = Some(Arc::new(value));
        Some(())
    }

    fn changes(&self, old: &Self) -> Vec<(String, Option<&V>)> {
        let is_changed = self.as_ref().map_or(old.is_some(), |new| differs(old.as_ref(), new));
        Vec::from_iter(is_changed.then_some((String::new(), self.as_deref())))
    }
}

impl Stored for Event {
    const SCHEMA: Schema<Self> = Schema { prefix: "event", encrypted: None, restore: RestoreRule::Disposable };
}

/// A log: events are appended and the oldest are deleted, but none changes.
impl Rows for VecDeque<Arc<Event>> {
    type Value = Event;

    fn identity(&self) -> Version {
        self.back().map_or(Version(None), Version::of)
    }

    fn rows(&self) -> impl Iterator<Item = (String, &Event)> {
        self.iter().map(|event| (event_id(event), &**event))
    }

    fn put(&mut self, _: &str, event: Event) -> Option<()> {
        self.push_back(Arc::new(event));
        Some(())
    }

    fn changes(&self, old: &Self) -> Vec<(String, Option<&Event>)> {
        let last_written = old.back().map_or(0, |event| event.id);
        let first_kept = self.front().map_or(0, |event| event.id);
        let added = self.iter().rev().take_while(|event| event.id > last_written);
        let deleted = old.iter().take_while(|event| event.id < first_kept).map(|event| (event_id(event), None));
        added.map(|event| (event_id(event), Some(&**event))).chain(deleted).collect()
    }
}

fn event_id(event: &Event) -> String {
    format!("{:016x}", event.id)
}

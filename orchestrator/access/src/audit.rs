//! The audit log in memory, and the writes that keep its store up to date.
//!
//! Entries belong to three classes with separate limits, so unsuccessful requests never displace successful ones, and
//! anonymous requests never displace authenticated ones. Unsuccessful requests also have a budget of new entries per
//! minute. Repetitions, and requests beyond the budget, only increase a counter.

mod entries;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use remuda_api::access::{AuditEntry, AuditResult, AuditRetention};
use remuda_api::moment::rfc3339;
use remuda_api::resource::FieldError;

use entries::Entries;

/// The actor of a request without valid credentials.
pub const ANONYMOUS: &str = "anonymous";
/// Replaces the fields in which the requests of a summary entry differ.
pub const VARIOUS: &str = "*";
const SUMMARY: &str = "too many unsuccessful requests in one minute; these were only counted";
const NAME_MAX_BYTES: usize = 256;
const DETAIL_MAX_BYTES: usize = 512;
/// Every server holds the log in memory.
const ENTRIES_RANGE: std::ops::RangeInclusive<u32> = 10..=200_000;
/// How keys, session tokens, hook secrets and join tokens begin. Users sometimes pass one in place of a name.
const SECRET_PREFIXES: [&str; 4] = ["remuda_key_", "remuda_session_", "remuda_hook_", "remuda1."];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Successful,
    Unsuccessful,
    Anonymous,
}

impl Class {
    const ALL: [Class; 3] = [Class::Successful, Class::Unsuccessful, Class::Anonymous];

    fn of(entry: &AuditEntry) -> Class {
        match entry.result {
            _ if entry.actor == ANONYMOUS => Class::Anonymous,
            AuditResult::Ok => Class::Successful,
            _ => Class::Unsuccessful,
        }
    }

    fn capacity(self, retention: AuditRetention) -> usize {
        retention.max_entries as usize / [1, 4, 10][self as usize]
    }

    /// New entries per minute: for one client, and for all.
    fn budget(self) -> (u32, u32) {
        if self == Class::Anonymous { (20, 100) } else { (200, 1_000) }
    }
}

/// The actor, or the address of an anonymous client.
fn client(entry: &AuditEntry) -> &str {
    if entry.actor == ANONYMOUS { &entry.source } else { &entry.actor }
}

/// The unsuccessful requests of the current minute.
#[derive(Debug, Default)]
struct Window {
    minute: u64,
    /// The IDs of its entries, by [`signature`].
    open: HashMap<String, u64>,
    by_client: HashMap<String, u32>,
    by_class: [u32; 3],
}

fn signature(entry: &AuditEntry) -> String {
    let AuditEntry { actor, source, environment, action, object, result, status, .. } = entry;
    format!("{:?}", (actor, source, environment, action, object, result, status))
}

#[derive(Debug, Default)]
pub struct Log {
    classes: [Entries; 3],
    last_id: u64,
    window: Window,
    /// The entries that were added, changed or removed since [`Log::take_unsaved`].
    unsaved: BTreeSet<u64>,
}

impl Log {
    /// A log with entries that are already stored.
    pub fn of(entries: impl IntoIterator<Item = AuditEntry>) -> Log {
        let mut log = Log::default();
        for entry in entries {
            log.last_id = log.last_id.max(entry.id);
            log.classes[Class::of(&entry) as usize].insert(entry);
        }
        log
    }

    /// Oldest first.
    pub fn entries(&self) -> Vec<Arc<AuditEntry>> {
        let mut all: Vec<_> = self.classes.iter().flat_map(Entries::all).cloned().collect();
        all.sort_by_key(|entry| entry.id);
        all
    }

    /// Adds `entry` with a new ID, or adds its count to an existing entry.
    pub fn record(&mut self, entry: AuditEntry, now_ms: u64, retention: AuditRetention) {
        let mut entry = cleaned(entry);
        let class = Class::of(&entry);
        if class != Class::Successful {
            if self.window.minute != now_ms / 60_000 {
                self.window = Window { minute: now_ms / 60_000, ..Window::default() };
            }
            if self.count_again(class, &entry) {
                return;
            }
            entry = self.within_budget(class, entry);
            if self.count_again(class, &entry) {
                return;
            }
            self.window.open.insert(signature(&entry), self.last_id + 1);
        }
        self.last_id += 1;
        entry.id = self.last_id;
        self.unsaved.insert(entry.id);
        self.classes[class as usize].insert(entry);
        if self.classes[class as usize].len() > class.capacity(retention) {
            self.unsaved.extend(self.classes[class as usize].evict());
        }
    }

    fn count_again(&mut self, class: Class, entry: &AuditEntry) -> bool {
        let id = self.window.open.get(&signature(entry));
        let Some(first) = id.and_then(|id| self.classes[class as usize].get_mut(*id)) else { return false };
        Arc::make_mut(first).count = first.count.saturating_add(entry.count);
        self.unsaved.insert(first.id);
        true
    }

    /// Returns `entry`, or the summary that takes its place.
    fn within_budget(&mut self, class: Class, mut entry: AuditEntry) -> AuditEntry {
        let (per_client, per_class) = class.budget();
        let total = &mut self.window.by_class[class as usize];
        if *total >= per_class {
            (entry.source, entry.environment) = (VARIOUS.into(), String::new());
        } else {
            let own = self.window.by_client.entry(client(&entry).to_owned()).or_default();
            if *own < per_client {
                (*own, *total) = (*own + 1, *total + 1);
                return entry;
            }
        }
        if class != Class::Anonymous {
            entry.actor = if *total >= per_class { VARIOUS.into() } else { entry.actor };
            entry.source = VARIOUS.into();
        }
        AuditEntry { action: VARIOUS.into(), object: VARIOUS.into(), status: 0, detail: SUMMARY.into(), ..entry }
    }

    /// Removes the entries that `retention` does not keep. The newest one stays, so that no ID is used twice.
    pub fn expire(&mut self, now_ms: u64, retention: AuditRetention) {
        let limit = rfc3339(now_ms.saturating_sub(retention.max_age_s.saturating_mul(1000)));
        for class in Class::ALL {
            let entries = &mut self.classes[class as usize];
            while let Some(oldest) = entries.oldest()
                && oldest.id != self.last_id
                && (oldest.time < limit || entries.len() > class.capacity(retention))
            {
                let id = oldest.id;
                entries.remove(id);
                self.unsaved.insert(id);
            }
        }
    }

    /// The entries to write, and with `None` those to delete.
    pub fn take_unsaved(&mut self) -> Vec<(u64, Option<Arc<AuditEntry>>)> {
        let ids = std::mem::take(&mut self.unsaved);
        ids.into_iter().map(|id| (id, self.classes.iter().find_map(|entries| entries.get(id)).cloned())).collect()
    }

    /// For the IDs of a write that failed.
    pub fn mark_unsaved(&mut self, ids: impl IntoIterator<Item = u64>) {
        self.unsaved.extend(ids);
    }
}

fn cleaned(mut entry: AuditEntry) -> AuditEntry {
    for (text, max_bytes) in
        [(&mut entry.actor, NAME_MAX_BYTES), (&mut entry.object, NAME_MAX_BYTES), (&mut entry.detail, DETAIL_MAX_BYTES)]
    {
        if text.len() > max_bytes {
            text.truncate(text.floor_char_boundary(max_bytes));
            text.push('…');
        }
        for prefix in SECRET_PREFIXES {
            while let Some(start) = text.find(prefix) {
                let is_end = |c: char| !c.is_ascii_alphanumeric() && !"_-.".contains(c);
                let end = text[start..].find(is_end).map_or(text.len(), |length| start + length);
                text.replace_range(start..end, "[redacted]");
            }
        }
    }
    entry
}

pub fn check_retention(retention: AuditRetention) -> Vec<FieldError> {
    let error = |field: &str, message| FieldError { field: field.into(), message };
    let (min, max) = ENTRIES_RANGE.into_inner();
    let entries = (!ENTRIES_RANGE.contains(&retention.max_entries))
        .then(|| error("max_entries", format!("must be between {min} and {max}")));
    let age = (retention.max_age_s == 0).then(|| error("max_age_s", "must be at least one second".to_owned()));
    entries.into_iter().chain(age).collect()
}

/// Selects entries. All conditions that are set must hold.
#[derive(Clone, Debug, Default)]
pub struct Filter<'a> {
    /// `kind:name`, or only the name.
    pub actor: Option<&'a str>,
    /// A stack also selects its services.
    pub object: Option<&'a str>,
    /// `stack.apply`, or only `stack`.
    pub action: Option<&'a str>,
    pub results: Vec<AuditResult>,
    /// In the format of [`rfc3339`].
    pub since: Option<String>,
    pub until: Option<String>,
}

impl Filter<'_> {
    pub fn matches(&self, entry: &AuditEntry) -> bool {
        let is_within = |name: &str, wanted: &str, separator: char| {
            name.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with(separator))
        };
        let name = entry.actor.split_once(':').map_or("", |(_, name)| name);
        let has_object =
            |wanted: &str| entry.object == wanted || entry.object.split(',').any(|name| is_within(name, wanted, '/'));
        self.actor.is_none_or(|actor| entry.actor == actor || name == actor)
            && self.object.is_none_or(has_object)
            && self.action.is_none_or(|action| is_within(&entry.action, action, '.'))
            && (self.results.is_empty() || self.results.contains(&entry.result))
            && self.since.as_ref().is_none_or(|since| entry.time >= *since)
            && self.until.as_ref().is_none_or(|until| entry.time <= *until)
    }
}

//! Stores the source of a stack, compressed and encrypted, and compares its result with the running stack.
//!
//! A source can contain values that never reach the spec: overridden ones, comments, inactive services. Only a [`Reader`]
//! who wrote it or may read every secret gets it. The others get a file that is generated from the spec.

use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::source::{StackSource, StoredSource};
use remuda_api::spec::StackSpec;
use remuda_decide::state::{Stack, State};
use remuda_decide::table::Cipher;
use remuda_decide::view;
use serde::{Deserialize, Serialize};

use crate::compose;

/// The first line of a generated source. Such a file is never stored, so deploying it keeps the author's files.
const GENERATED: &str = "# Generated from the running stack. With this line, deploying it keeps the stored files.";

#[derive(PartialEq, Serialize, Deserialize)]
struct Record {
    source: StackSource,
    /// The stack just after the deployment, with only the services of the source.
    deployed: StackSpec,
    /// The [`Reader::id`] of its author. Release 0.2.0 did not store it.
    #[serde(default)]
    author: Option<String>,
}

/// A caller that may deploy the stack.
#[derive(Clone, Debug)]
pub struct Reader {
    /// No other caller has it, not even a later key of the same name.
    id: Option<String>,
    may_read_every_secret: bool,
}

impl Reader {
    const UNLIMITED: Reader = Reader { id: None, may_read_every_secret: true };

    pub fn new(id: String, may_read_every_secret: bool) -> Reader {
        Reader { id: Some(id), may_read_every_secret }
    }

    fn may_read(&self, record: &Record) -> bool {
        self.may_read_every_secret || (record.author.is_some() && record.author == self.id)
    }
}

/// Whether `source` is, or is an edit of, a file that [`show_to`] has generated.
pub fn is_generated(source: &StackSource) -> bool {
    source.text.lines().any(|line| line.trim_end() == GENERATED)
}

/// Whether the stack has a source that `reader` may not read.
pub fn is_withheld(state: &State, stack: &str, reader: &Reader, cipher: &dyn Cipher) -> bool {
    !reader.may_read_every_secret && read(state, stack, cipher).is_some_and(|record| !reader.may_read(&record))
}

/// As [`store_as`], without an author.
pub fn store(state: &mut State, spec: &StackSpec, source: StackSource, cipher: &dyn Cipher) {
    store_as(state, spec, source, &Reader::UNLIMITED, cipher);
}

/// Records that `spec`, which has just been declared in `state`, was made from `source`.
///
/// The stack's index changes only if a file or variable does, and not if the same files come from another directory.
pub fn store_as(state: &mut State, spec: &StackSpec, source: StackSource, author: &Reader, cipher: &dyn Cipher) {
    let Some(mut deployed) = view::stack_spec(state, &spec.name) else { return };
    deployed.services.retain(|name, _| spec.services.contains_key(name));
    let record = Record { source, deployed, author: author.id.clone() };
    // Otherwise the index would confirm a guess of the files.
    let previous = read(state, &spec.name, cipher).filter(|previous| author.may_read(previous));
    if previous.as_ref() == Some(&record) {
        return;
    }
    let json = serde_json::to_vec(&record).expect("a source and a spec can be written as JSON");
    let Some(stack) = state.stacks.get_mut(&spec.name).map(Arc::make_mut) else { return };
    let compressed = lz4_flex::block::compress_prepend_size(&json);
    stack.encrypted_source = Some(cipher.encrypt(&Stack::source_label(&spec.name), &compressed));
    if previous.is_none_or(|previous| !texts(&previous.source).eq(texts(&record.source))) {
        stack.generation = state.revision;
    }
}

fn texts(source: &StackSource) -> impl Iterator<Item = &String> {
    let files = source.project.files.iter().map(|file| &file.text);
    std::iter::once(&source.text).chain(files).chain(source.variables.values())
}

/// Deletes the source of a stack. Returns false if it has none.
pub fn delete(state: &mut State, stack: &str) -> bool {
    let stored = state.stacks.get(stack).and_then(|stack| stack.encrypted_source.as_ref());
    if stored.is_none_or(|content| content.0.is_empty()) {
        return false;
    }
    let Some(stack) = state.stacks.get_mut(stack).map(Arc::make_mut) else { return false };
    (stack.encrypted_source, stack.generation) = (Some(Content::default()), state.revision);
    true
}

/// As [`show_to`], for a caller that may read every secret.
pub fn show(state: &State, stack: &str, cipher: &dyn Cipher) -> Option<StoredSource> {
    show_to(state, stack, &Reader::UNLIMITED, cipher)
}

/// None if the stack does not exist.
pub fn show_to(state: &State, stack: &str, reader: &Reader, cipher: &dyn Cipher) -> Option<StoredSource> {
    let (running, index) = (compose::of_stack(state, stack)?, view::stack_index(state, stack));
    let mut shown = StoredSource { source: None, is_withheld: false, running, deployed: None, index };
    match read(state, stack, cipher) {
        Some(record) if reader.may_read(&record) => {
            let deployed = compose::print(record.deployed, remuda_compose::print_brief);
            shown.deployed = Some(deployed).filter(|text| *text != shown.running);
            shown.source = Some(record.source);
        }
        Some(_) => {
            let text = format!("{GENERATED}\n{}", shown.running);
            (shown.source, shown.is_withheld) = (Some(StackSource { text, ..StackSource::default() }), true);
        }
        None => {}
    }
    Some(shown)
}

fn read(state: &State, stack: &str, cipher: &dyn Cipher) -> Option<Record> {
    let compressed =
        cipher.decrypt(&Stack::source_label(stack), state.stacks.get(stack)?.encrypted_source.as_ref()?)?;
    serde_json::from_slice(&lz4_flex::block::decompress_size_prepended(&compressed).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Unencrypted;

    impl Cipher for Unencrypted {
        fn encrypt(&self, _: &str, bytes: &[u8]) -> Content {
            Content(bytes.to_vec())
        }

        fn decrypt(&self, _: &str, encrypted: &Content) -> Option<Vec<u8>> {
            Some(encrypted.0.clone())
        }
    }

    #[test]
    fn a_source_of_release_0_2_0_has_no_author() {
        let json = br##"{"source": {"text": "# hunter2"}, "deployed": {"name": "shop", "services": {}}}"##;
        let encrypted_source = Some(Content(lz4_flex::block::compress_prepend_size(json)));
        let mut state = State::default();
        state
            .stacks
            .insert("shop".into(), Arc::new(Stack { name: "shop".into(), encrypted_source, ..Stack::default() }));
        for may_read_every_secret in [true, false] {
            let reader = Reader::new(String::new(), may_read_every_secret);
            let source = show_to(&state, "shop", &reader, &Unencrypted).unwrap().source.unwrap();
            assert_eq!(source.text.contains("hunter2"), may_read_every_secret);
        }
    }
}

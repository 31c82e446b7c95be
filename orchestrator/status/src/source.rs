//! Stores the source of a stack, compressed and encrypted, and compares its result with the running stack.

use std::sync::Arc;

use remuda_api::source::{StackSource, StoredSource};
use remuda_api::spec::StackSpec;
use remuda_decide::state::{Stack, State};
use remuda_decide::table::Cipher;
use remuda_decide::view;
use serde::{Deserialize, Serialize};

use crate::compose;

#[derive(PartialEq, Serialize, Deserialize)]
struct Record {
    source: StackSource,
    /// The stack just after the deployment, with only the services of the source.
    deployed: StackSpec,
}

/// Records that `spec`, which has just been declared in `state`, was made from `source`.
///
/// The stack's index changes only if a file or variable does, and not if the same files come from another directory.
pub fn store(state: &mut State, spec: &StackSpec, source: StackSource, cipher: &dyn Cipher) {
    let Some(mut deployed) = view::stack_spec(state, &spec.name) else { return };
    deployed.services.retain(|name, _| spec.services.contains_key(name));
    let (record, previous) = (Record { source, deployed }, read(state, &spec.name, cipher));
    if previous.as_ref() == Some(&record) {
        return;
    }
    let json = serde_json::to_vec(&record).expect("a source and a spec can be written as JSON");
    let Some(stack) = state.stacks.get_mut(&spec.name).map(Arc::make_mut) else { return };
    let compressed = lz4_flex::compress_prepend_size(&json);
    stack.encrypted_source = Some(cipher.encrypt(&Stack::source_label(&spec.name), &compressed));
    if previous.is_none_or(|previous| !texts(&previous.source).eq(texts(&record.source))) {
        stack.generation = state.revision;
    }
}

fn texts(source: &StackSource) -> impl Iterator<Item = &String> {
    let files = source.project.files.iter().map(|file| &file.text);
    std::iter::once(&source.text).chain(files).chain(source.variables.values())
}

/// None if the stack does not exist.
pub fn show(state: &State, stack: &str, cipher: &dyn Cipher) -> Option<StoredSource> {
    let running = compose::of_stack(state, stack)?;
    let (source, deployed) = read(state, stack, cipher).map(|record| (record.source, record.deployed)).unzip();
    let deployed =
        deployed.map(|spec| compose::print(spec, remuda_compose::print_brief)).filter(|text| *text != running);
    Some(StoredSource { source, running, deployed, index: view::stack_index(state, stack) })
}

fn read(state: &State, stack: &str, cipher: &dyn Cipher) -> Option<Record> {
    let compressed =
        cipher.decrypt(&Stack::source_label(stack), state.stacks.get(stack)?.encrypted_source.as_ref()?)?;
    serde_json::from_slice(&lz4_flex::decompress_size_prepended(&compressed).ok()?).ok()
}

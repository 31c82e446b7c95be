//! Compose files to [`StackSpec`](remuda_api::spec::StackSpec), with the place of everything that is wrong.
//!
//! Start at [`load`]. Each folder imports only from those listed before it:
//!
//! 1. `document`: inputs, the YAML tree with positions, limits and diagnostics.
//! 2. `keys`: every Compose and Rancher key, and whether it is supported.
//! 3. `variables`, `yaml`, `project`: from the text of several files to one tree.
//! 4. `storage`, `container`, `health`, `scheduling`, `network`: readers for groups of keys. `plain`: the keys that set one
//!    field each. `rancher`: Rancher's keys.
//! 5. `catalog`: Go templates, and Rancher's rules for catalog entries. `stack`: whole services, and the checks between them.
//! 6. `print`: from a stack back to a Compose file. `locate`: from a key path to a file and line.
//! 7. [`source`]: a stack's inputs in the form that the server stores.
//! 8. [`disk`]: finds the files of a stack on this machine, and loads them.
//!
//! Only `disk` opens files and reads the process environment; the rest is pure (see [`Sources::read`]). The crate opens no socket and
//! reads no clock. It bounds time and memory for any input (see `limits`) and reports every problem at once.

pub mod catalog;
mod container;
pub mod disk;
mod document;
mod health;
mod keys;
mod locate;
mod network;
mod plain;
mod print;
mod project;
mod rancher;
mod scheduling;
pub mod source;
mod stack;
mod storage;
mod variables;
mod yaml;

pub use container::build::Build;
pub use document::inputs::Inputs;
pub use document::limits::{FILE_MAX_BYTES, FILES_MAX_BYTES, SHIPPED_FILES_MAX, SHIPPED_MOUNT_MAX_BYTES};
pub use document::problem::{Notice, Position, Problem};
pub use document::quantity;
pub use document::sources::{Dialect, SourceFile, Sources};
pub use locate::{Located, fields, locate, rejection};
pub use print::{print, print_brief, print_two, to_yaml};
pub use project::project_name::name_in;
pub use stack::contents::{Loaded, Missing, ReadBytes};
pub use storage::shipping::{LocalFile, ReadTree, Shippable};
pub use variables::dotenv;

/// Reads the files of a stack.
///
/// Errors with every problem of the files, sorted by position (the first [`document::limits::PROBLEMS_MAX`] when there are more).
/// Of several files each lies over those before it, by Compose's rules.
pub fn load(sources: &Sources) -> Result<Loaded, Vec<Problem>> {
    load_as(sources, Dialect::Compose)
}

/// Like [`load`], with the rules of `dialect` where `docker compose` and `docker stack` differ.
pub fn load_as(sources: &Sources, dialect: Dialect) -> Result<Loaded, Vec<Problem>> {
    read(sources, dialect, false)
}

/// Like [`load_as`], for a stack that is only displayed. As in `docker compose config`, errors that Docker detects only
/// when it deploys, such as a port that is published twice, are warnings.
pub fn load_for_display(sources: &Sources, dialect: Dialect) -> Result<Loaded, Vec<Problem>> {
    read(sources, dialect, true)
}

fn read(sources: &Sources, dialect: Dialect, is_for_display: bool) -> Result<Loaded, Vec<Problem>> {
    let mut context = document::context::Context::new(sources);
    context.dialect = dialect;
    context.report.is_for_display = is_for_display;
    let (spec, builds) = stack::read(&mut context);
    let shippable = storage::shipping::select(&spec, &mut context);
    let missing = stack::contents::missing(&context);
    let inputs = Inputs { is_entry: context.is_entry, ..context.inputs.take() };
    let notices = context.report.finish(&context.files)?;
    Ok(Loaded { spec, notices, missing, builds, shippable, inputs })
}

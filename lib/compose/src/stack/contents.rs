//! What secrets and configs hold, fetched when a stack is declared: [`Loaded::fill`].

use remuda_api::blob::{BlobKind, Content};
use remuda_api::spec::StackSpec;

use crate::container::build::Build;
use crate::document::context::{Source, Wanted};
use crate::document::inputs::Inputs;
use crate::document::problem::{Notice, Position, Problem, escaped, shown};
use crate::storage::blobs::size_fault;
use crate::storage::shipping::{self, ReadTree, Shippable};

use crate::document::{context, report};

/// Asked for a file by its absolute path: its bytes, or why they cannot be read; None when there is none.
pub type ReadBytes<'a> = dyn Fn(&str) -> Option<Result<Vec<u8>, String>> + 'a;

/// A stack ready for `PUT /v1/stacks/{name}`, and what its author should know.
#[derive(Clone, Debug, PartialEq)]
pub struct Loaded {
    pub spec: StackSpec,
    /// Sorted by position: keys that are ignored (once per key), variables that are not set.
    pub notices: Vec<Notice>,
    /// What secrets and configs hold comes from elsewhere: [`Loaded::fill`] fetches it.
    pub missing: Vec<Missing>,
    /// Build instructions of the services that have `build`, in the order of the file.
    pub builds: Vec<Build>,
    /// Bind mounts that [`Loaded::ship`] copies from the project.
    pub shippable: Vec<Shippable>,
    pub inputs: Inputs,
}

/// A secret or config that services use and whose content is still to be fetched.
#[derive(Clone, Debug, PartialEq)]
pub struct Missing {
    pub(crate) at: Position,
    pub(crate) wanted: Wanted,
}

/// All of them, with their places.
pub(crate) fn missing(context: &context::Context) -> Vec<Missing> {
    let at = |wanted: &Wanted| report::position(&context.files, wanted.place.span);
    context.contents.iter().map(|wanted| Missing { at: at(wanted), wanted: wanted.clone() }).collect()
}

impl Loaded {
    /// Replaces bind mounts of small project files with configs that hold those files. Call it before [`Loaded::fill`].
    ///
    /// Returns a warning for each mount that stays a bind mount. If the file asked for the copy, that is an error.
    pub fn ship(&mut self, read: &ReadTree) -> Result<Vec<Notice>, Vec<Problem>> {
        shipping::ship(&mut self.spec, std::mem::take(&mut self.shippable), read)
    }

    /// The stack with all that its secrets and configs hold.
    ///
    /// Errors with everything that cannot be had.
    pub fn fill(mut self, read: &ReadBytes) -> Result<StackSpec, Vec<Problem>> {
        let mut problems = Vec::new();
        for Missing { at, wanted } in std::mem::take(&mut self.missing) {
            let blobs = match wanted.kind {
                BlobKind::Secret => &mut self.spec.secrets,
                BlobKind::Config => &mut self.spec.configs,
            };
            match content(wanted.source, read) {
                Ok(content) => drop(blobs.get_mut(&wanted.key).map(|blob| blob.content = Some(content))),
                Err(message) => problems.push(Problem { at, field: wanted.place.field, message }),
            }
        }
        if problems.is_empty() { Ok(self.spec) } else { Err(problems) }
    }
}

fn content(source: Source, read: &ReadBytes) -> Result<Content, String> {
    let content = match source {
        Source::Variable { value: Some(value), .. } => value,
        Source::Variable { name, value: None } => {
            return Err(format!("variable {} is not set: set it, or use `file:`", shown(&name)));
        }
        Source::File(path) => match read(&path) {
            None => return Err(format!("file {} does not exist: create it, or correct the path", shown(&path))),
            Some(Err(why)) => {
                let why: String = why.chars().flat_map(escaped).collect();
                return Err(format!("cannot read {}: {why}", shown(&path)));
            }
            Some(Ok(bytes)) => Content(bytes),
        },
    };
    size_fault(content.0.len()).map_or(Ok(content), Err)
}

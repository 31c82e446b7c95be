//! The Compose project of the current directory, which gives a stack to commands that do not name one.

use crate::client::name;
use crate::common::failure::Failure;
use crate::compose_file::{self, FileArgs, stack_name};

#[derive(clap::Args)]
pub struct ProjectArgs {
    /// Stack to which a bare service name refers [default: the one that `remuda up` deploys from this directory]
    #[arg(long, value_name = "STACK", value_parser = stack_name)]
    pub project_name: Option<String>,
}

impl ProjectArgs {
    /// Resolves `typed` with `find`, which gets a stack, `STACK/SERVICE` or any other name. Without `typed`, it gets the
    /// project's stack.
    ///
    /// The directory is only consulted if `typed` means nothing by itself, so it never changes what a name selects. The
    /// project's name must be one of `stacks` in full: the directory `shop` is not the stack `shop-staging`.
    pub fn resolve<T>(
        &self,
        typed: Option<&str>,
        stacks: &[String],
        find: impl Fn(&str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let within = |stack: &str| match stacks.iter().find(|known| known.eq_ignore_ascii_case(stack)) {
            Some(stack) => find(&typed.map_or_else(|| stack.clone(), |service| format!("{stack}/{service}"))),
            None => Err(name::unknown("stack", stack, stacks.to_vec(), "remuda stacks")),
        };
        match (&self.project_name, typed) {
            (Some(stack), _) => within(stack),
            (None, None) => within(&stack(&FileArgs::default())?),
            (None, Some(typed)) => find(typed)
                .or_else(|failure| compose_file::default_name().and_then(|stack| within(&stack).ok()).ok_or(failure)),
        }
    }
}

/// The stack that `remuda up` would deploy from these files.
pub fn stack(files: &FileArgs) -> Result<String, Failure> {
    compose_file::name(files).map_err(|failure| match failure.is_usage() {
        true => failure.advice("name the stack, or run the command in the directory of its Compose file"),
        false => failure,
    })
}

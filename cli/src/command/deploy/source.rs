//! `remuda stack source`: shows and deletes the Compose files that the server stores with a stack.

use std::process::ExitCode;

use remuda_api::source::StoredSource;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::{json, out};

pub const EXAMPLES: &str = "Examples:
  remuda stack source show shop > compose.yaml
  remuda stack source rm shop";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Print the first Compose file, or with `-o json` all files and variables
    #[command(after_help = "Examples:
  remuda stack source show shop > compose.yaml
  remuda stack source show shop -o json | jq .source.variables

A key that is limited to stacks gets only the files that it deployed itself. Otherwise it gets a file that is generated
from the running stack. Deploying that file keeps the stored ones.")]
    Show {
        /// Stack name
        stack: String,
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: Format,
    },
    /// Delete the stored files; the running stack does not change
    #[command(after_help = "Examples:
  remuda stack source rm shop

The next deployment stores its files again, unless you pass --no-source to `remuda up`.")]
    Rm {
        /// Stack name
        stack: String,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(Clone, Copy, Default, clap::ValueEnum)]
pub enum Format {
    #[default]
    Yaml,
    Json,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Show { stack, output } => show(&stack, output, client).await?,
        Command::Rm { stack, confirm } => {
            let lines = vec!["Comments, variables and edits that exist only on the server are lost.".to_owned()];
            let question = format!("Delete the stored files of stack {stack}?");
            confirm.check(Ok(Impact { lines, is_destructive: true }), &question)?;
            client.delete(&["stacks", &stack, "source"]).await.map_err(Refusal::into_failure)?;
            errln!("stack {stack} has no stored files now");
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn show(stack: &str, format: Format, client: &Client) -> Result<(), Failure> {
    let stored: StoredSource = client.get(&["stacks", stack, "source"]).await?;
    if matches!(format, Format::Json) {
        return out(&json(&stored)?);
    }
    let Some(source) = stored.source else {
        let advice = format!("`remuda export {stack}` prints the running stack");
        return Err(Failure::new(format!("no files are stored with stack {stack}")).advice(advice));
    };
    if stored.is_withheld {
        errln!("note: another author stored the files, so this one is generated from the running stack");
    } else if !source.project.files.is_empty() || !source.variables.is_empty() {
        errln!("note: this file needs other files or variables, which `-o json` prints");
    }
    out(&source.text)
}

//! `-o text|json`, for the commands whose result is not a table.

use std::fmt::Display;

use serde::Serialize;

use crate::common::failure::Failure;
use crate::output::listing::{json, out, outln};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ResultFormat {
    #[default]
    Text,
    Json,
}

#[derive(Clone, Copy, Default, clap::Args)]
pub struct ResultArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: ResultFormat,
}

impl ResultArgs {
    pub fn is_json(self) -> bool {
        self.output == ResultFormat::Json
    }

    /// Prints `value` as JSON, or else `line`.
    pub fn print(self, value: &impl Serialize, line: impl Display) -> Result<(), Failure> {
        self.json(value)?;
        self.line(line)
    }

    /// Prints one line of the text format, and nothing with `-o json`.
    pub fn line(self, line: impl Display) -> Result<(), Failure> {
        if self.is_json() { Ok(()) } else { outln!("{line}") }
    }

    /// Prints `value` with `-o json`, and nothing otherwise.
    pub fn json(self, value: &impl Serialize) -> Result<(), Failure> {
        if self.is_json() { out(&json(value)?) } else { Ok(()) }
    }
}

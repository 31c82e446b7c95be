//! The table rows of `remuda block ls` and `remuda top --clients`.

use remuda_api::block::{Block, BlockList, Client};
use remuda_api::units::counted;
use serde::Serialize;

use crate::output::listing::{Row, or_dash};

/// A row of `remuda block ls`. In JSON, a block has a `network` and a list has a `name`.
#[derive(Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Entry {
    Block(Block),
    List(BlockList),
}

impl Row for Entry {
    const COLUMNS: &'static [&'static str] = &["NETWORK", "LIST", "HITS", "EXPIRES", "REASON"];
    const WIDE: &'static [&'static str] = &["BY", "ADDED"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        match self {
            Self::Block(block) => vec![
                block.network.clone(),
                "-".into(),
                or_dash(&block.hits),
                block.expires.clone().unwrap_or_else(|| "never".into()),
                text_or_dash(&block.reason),
                block.by.clone(),
                block.created.clone(),
            ],
            Self::List(list) => vec![
                counted(list.networks, "network"),
                list.name.clone(),
                or_dash(&list.hits),
                "never".into(),
                "-".into(),
                list.by.clone(),
                list.updated.clone(),
            ],
        }
    }
}

impl Row for Client {
    const COLUMNS: &'static [&'static str] =
        &["CLIENT", "SERVICE", "PORT", "CONNECTIONS", "NEW/S", "REJECTED", "BLOCKED"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.address.clone(),
            text_or_dash(&self.service),
            text_or_dash(&self.port),
            self.connections.to_string(),
            self.new_per_s.to_string(),
            self.rejected.to_string(),
            if self.is_blocked { "yes" } else { "no" }.into(),
        ]
    }
}

fn text_or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.into()
}

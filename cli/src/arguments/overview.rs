//! The commands that look at the fleet as a whole.

use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::command::observe::{status, support_bundle, ui};
use crate::common::failure::Outcome;

#[derive(clap::Subcommand)]
pub enum Command {
    Status(status::Args),
    Ui(ui::Args),
    SupportBundle(support_bundle::Args),
}

impl Command {
    pub async fn run(self, connection: &ConnectionArgs) -> Outcome {
        let client = || Client::new(connection.connection()?);
        match self {
            Command::Status(args) => status::run(args, connection).await,
            Command::Ui(args) => ui::run(args, &client()?).await,
            Command::SupportBundle(args) => support_bundle::run(args, client()).await,
        }
    }
}

//! Who is asked about packets and flows: the server, which asks its hosts, or with `--local` this host's agent alone, for
//! when the server is away.

use std::path::PathBuf;

use crate::client::admin;
use remuda_api::see::{Answers, Question};
use serde::de::DeserializeOwned;

use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure};

/// Exists in the data directory of an agent on a Kubernetes node, which has no server.
const KUBERNETES_MARKER: &str = "kubernetes";

#[derive(Clone, Debug, clap::Args)]
pub struct LocalArgs {
    /// Query only this host, through the agent's admin socket; works without the server
    #[arg(long)]
    pub local: bool,
    /// The agent's data directory
    #[arg(long, value_name = "DIR", default_value = "/var/lib/remuda/agent", requires = "local")]
    data_dir: PathBuf,
}

/// Who answers.
pub enum Source {
    Server(Box<Client>),
    Agent(PathBuf),
}

impl Source {
    pub fn of(local: &LocalArgs, connection: &ConnectionArgs) -> Result<Source, Failure> {
        let agent = Source::Agent(local.data_dir.join(admin::SOCKET));
        if local.local {
            return Ok(agent);
        }
        match connection.connection() {
            Ok(connection) => Ok(Source::Server(Box::new(Client::new(connection)?))),
            Err(_) if connection.api.is_none() && local.data_dir.join(KUBERNETES_MARKER).exists() => Ok(agent),
            Err(failure) => Err(failure),
        }
    }

    /// Every row; hosts that said nothing are named on standard error.
    pub async fn rows<T: DeserializeOwned>(
        &self,
        question: &Question,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Vec<T>, Failure> {
        match self {
            Source::Server(client) => {
                let answers: Answers<T> = client.look_up_query(&[path], query).await.map_err(Refusal::into_failure)?;
                answers.unanswered.iter().for_each(|why| errln!("warning: no response from {why}"));
                match (answers.rows.is_empty(), answers.unanswered.is_empty()) {
                    (true, false) => Err(Failure::new("no host responded")
                        .advice("check the hosts with `remuda hosts`, or run this command with --local on a host")),
                    _ => Ok(answers.rows),
                }
            }
            Source::Agent(_) => {
                let mut rows = Vec::new();
                let mut fault = None;
                self.each(question, path, query, |line| {
                    match serde_json::from_slice(line.as_bytes()) {
                        Ok(row) => rows.push(row),
                        Err(error) => fault = Some(error),
                    }
                    fault.is_none()
                })
                .await?;
                fault.map_or(Ok(rows), Err).cannot("parse the agent's response")
            }
        }
    }

    /// Each object as it comes, as JSON, until `each` returns false or there are no more.
    pub async fn each(
        &self,
        question: &Question,
        path: &str,
        query: &[(&str, &str)],
        mut each: impl FnMut(&str) -> bool,
    ) -> Result<(), Failure> {
        match self {
            Source::Server(client) => {
                let mut events = client.events(&[path], query).await.map_err(Refusal::into_failure)?;
                while let Some(event) = events.next().await {
                    let event = event?;
                    match event.kind.as_str() {
                        "unanswered" => errln!("warning: no response from {}", event.data),
                        _ if !each(&event.data) => return Ok(()),
                        _ => {}
                    }
                }
                Err(Failure::new("the server closed the stream").advice("run the command again"))
            }
            Source::Agent(socket) => admin::ask_about(socket, question, each).await.map_err(|error| {
                // The agent was reached, and this is its own message.
                if error.kind() == std::io::ErrorKind::Other {
                    return Failure::new(error.to_string());
                }
                Failure::new(format!("cannot query the agent at {}: {error}", socket.display()))
                    .advice("run this command as root, and check that the agent is running and that --data-dir is its data directory")
            }),
        }
    }
}

//! Joining a host with the command that a server prints.

use super::spawn;
use crate::state::Host;
use anyhow::Result;
use std::io::Write;
use std::process::Stdio;

/// The token and the server's address of `echo TOKEN | remuda agent --server ADDR:8443 --token-file -`.
pub(crate) struct Join {
    pub(super) token: String,
    pub(super) server: String,
}

pub(crate) fn join_line(log: &str) -> Option<Join> {
    let line =
        log.lines().rev().find(|line| line.trim_start().starts_with("echo ") && line.contains("--token-file -"))?;
    let words: Vec<&str> = line.split_whitespace().collect();
    let server = words.iter().skip_while(|word| **word != "--server").nth(1)?;
    Some(Join { token: words.get(1)?.to_string(), server: server.trim_matches('\'').to_owned() })
}

pub(crate) fn join_host(host: &mut Host, join: &Join) -> Result<()> {
    host.argv.extend(["--server".into(), join.server.clone()]);
    let mut argv = host.argv.clone();
    argv.extend(["--token-file".into(), "-".into()]);
    // A pipe holds the token until the agent reads it; nobody waits here.
    let (reader, mut writer) = std::io::pipe()?;
    writeln!(writer, "{}", join.token)?;
    drop(writer);
    host.agent_pid = spawn(host, &host.data_dir, &argv, Stdio::from(reader), &[])?;
    Ok(())
}

//! One invocation of the plugin: the six verbs.

use std::io::{self, Read, Write};
use std::path::Path;
use std::process::ExitCode;

use serde_json::{Value, json};

use crate::config::{self, Config, VERSIONS, Variables};
use crate::error::{Code, Error};
use crate::message::{self, Connection, MESSAGE_MAX_BYTES, Request, Response};
use crate::result;

/// The `type` under which the plugin only raises the loopback interface. containerd 1.x runs that for every pod.
pub const LOOPBACK: &str = "loopback";

/// The plugin's effects.
pub struct Host<'a> {
    /// Sends a request to the agent that has this data directory.
    pub agent: &'a dyn Fn(&Path, &Request) -> Response,
    /// Raises `lo` in a network namespace.
    pub raise_loopback: &'a dyn Fn(&Path) -> io::Result<()>,
}

/// Whether a container runtime has started this process as a plugin.
pub fn is_invoked() -> bool {
    std::env::var_os("CNI_COMMAND").is_some() && std::env::args_os().len() <= 1
}

/// Runs the plugin with the process's environment, standard input and standard output.
pub fn main(raise_loopback: &dyn Fn(&Path) -> io::Result<()>) -> ExitCode {
    let mut input = Vec::new();
    // Input that is cut short is reported as invalid JSON.
    let _ = io::stdin().take(MESSAGE_MAX_BYTES).read_to_end(&mut input);
    let variables = |name: &str| std::env::var(name).unwrap_or_default();
    let outcome = run(&variables, &input, &Host { agent: &message::send, raise_loopback });
    let (output, code) = match outcome {
        Ok(output) => (output, ExitCode::SUCCESS),
        Err(error) => (Some(error), ExitCode::FAILURE),
    };
    match output.map_or(Ok(()), |output| writeln!(io::stdout(), "{output}")) {
        Ok(()) => code,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Returns what to print on success, or the error object.
pub fn run(variables: Variables, input: &[u8], host: &Host) -> Result<Option<Value>, Value> {
    let (verb, config) = (variables("CNI_COMMAND"), Config::parse(input));
    let version = config.as_ref().map_or("", |config| config.cni_version.as_str());
    let version = if version.is_empty() { VERSIONS[VERSIONS.len() - 1] } else { version }.to_owned();
    if verb == "VERSION" {
        return Ok(Some(json!({ "cniVersion": version, "supportedVersions": VERSIONS })));
    }
    let outcome = config.and_then(|config| {
        let oldest = match verb.as_str() {
            "ADD" | "DEL" => VERSIONS[0],
            "CHECK" => "0.4.0",
            "GC" | "STATUS" => "1.1.0",
            _ => {
                let message = format!("CNI_COMMAND is {verb:?}: expected ADD, DEL, CHECK, GC, STATUS or VERSION");
                return Err(Code::InvalidVariable.error(message));
            }
        };
        config.require_version(&verb, oldest)?;
        if config.kind == LOOPBACK {
            loopback(&verb, &config, variables, host)
        } else {
            overlay(&verb, &config, variables, host)
        }
    });
    outcome.map_err(|Error { code, msg }| json!({ "cniVersion": version, "code": code, "msg": msg }))
}

fn overlay(verb: &str, config: &Config, variables: Variables, host: &Host) -> Result<Option<Value>, Error> {
    let send = |request: Request| (host.agent)(&config.data_dir(), &request);
    let connection = |request: Request| -> Result<Connection, Error> {
        send(request)?.ok_or_else(|| Code::Undecodable.error("the agent's response has no address"))
    };
    match verb {
        "ADD" => {
            let container = config.container(variables)?;
            let connection = connection(Request::Add(container.clone()))?;
            return Ok(Some(result::of_connection(config, &container, &connection)));
        }
        "CHECK" => {
            let connection = connection(Request::Check(config.container(variables)?))?;
            let missing = result::missing_address(&config.prev_result, &connection);
            if let Some(address) = missing.filter(|_| !config.prev_result.is_null()) {
                return Err(Code::Dataplane.error(format!("the container has {address}, but prevResult does not")));
            }
        }
        // DEL reads nothing that ADD may have rejected, because a runtime sends it after a failed ADD.
        "DEL" => drop(send(Request::Del { network: config.network()?, key: config::key(variables)? })?),
        "GC" => drop(send(Request::Gc { network: config.network()?, valid: config.valid_attachments() })?),
        _ => drop(send(Request::Status)?),
    }
    Ok(None)
}

fn loopback(verb: &str, config: &Config, variables: Variables, host: &Host) -> Result<Option<Value>, Error> {
    if verb != "ADD" {
        // The interface belongs to its namespace, so there is nothing to release.
        return Ok(None);
    }
    let netns = config::netns(variables)?;
    (host.raise_loopback)(&netns)
        .map_err(|error| Code::Dataplane.error(format!("cannot raise lo in {}: {error}", netns.display())))?;
    Ok(Some(result::of_loopback(config, &netns)))
}

//! The support bundle: API responses and daemon logs without secrets, in a compressed tar archive.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use remuda_api::moment::rfc3339_seconds;
use remuda_api::resource::Stack;
use serde_json::{Value, json};

use super::journal;
use super::redact::Redactor;
use crate::client::Client;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};

const DIRECTORY: &str = "remuda-support";
/// The routes below `/v1` that are collected. `ingress` is first, because the messages of the others can quote its settings.
const ROUTES: &str = "ingress version status servers environment hosts stacks services containers events volumes networks \
    addresses policy quotas encryption certificates ca resync drops doctor";
const README: &str =
    "Each JSON file is the response of the API route with its name. specs/ has the specs of the stacks.
bundle.json lists what could not be collected. logs/, if present, has the newest log messages of the server and the
agent on the machine that made the bundle. They can be about any environment.

The bundle has no secrets, configs, keys, tokens, registry logins or container logs. Environment variables, commands,
labels of services, driver options and the output of containers are replaced with [redacted].

If bundle.json says that messages are reduced, the specs could not be read. Messages then keep only common words, small
numbers and IP addresses.

It does contain the names of hosts, stacks, images, variables, keys and users, and IP addresses.
";

pub struct Bundle {
    /// By path, without `.json`.
    files: Vec<(String, Value)>,
    /// By systemd unit.
    logs: Vec<(&'static str, String)>,
    /// The number of parts that could not be collected.
    missing: usize,
    /// Why nothing could be read from the API.
    failure: Option<Failure>,
}

/// Reads everything that the caller may see, and this machine's journal. Without a client, it reads only the journal.
pub async fn collect(client: Result<Client, Failure>) -> Bundle {
    let (mut redactor, mut errors) = (Redactor::default(), Vec::new());
    let responses = match client {
        Ok(client) => responses(&client, &mut redactor, &mut errors).await,
        Err(failure) => Err(failure),
    };
    let (mut files, failure) = match responses {
        Ok(files) => (files, None),
        Err(failure) => {
            redactor.lacks_specs = true;
            errors.push(json!({"file": "all API responses and specs", "error": failure.to_string()}));
            (Vec::new(), Some(failure))
        }
    };
    let mut logs = Vec::new();
    for unit in journal::UNITS {
        logs.extend(journal::read(unit, &redactor).await.map(|text| (unit, text)));
    }
    if logs.is_empty() {
        errln!("found no server or agent logs in this machine's journal; to include them, run this as root on a host");
    } else if redactor.lacks_specs {
        errln!("warning: without all specs, secrets cannot be recognised; log messages keep only common words");
    }
    let missing = errors.len();
    let mut about = json!({
        "created": rfc3339_seconds(now_s() * 1000),
        "client_version": env!("CARGO_PKG_VERSION"),
        "client_kernel": std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim(),
        "messages_reduced": redactor.lacks_specs,
        "missing": errors,
    });
    // The errors of these requests quote no spec, and must stay readable.
    redactor.lacks_specs = false;
    redactor.response("", &mut about);
    files.push(("bundle".to_owned(), about));
    Bundle { files, logs, missing, failure }
}

/// The redacted responses by file name. It fails only if the stacks cannot be listed.
async fn responses(
    client: &Client,
    redactor: &mut Redactor,
    errors: &mut Vec<Value>,
) -> Result<Vec<(String, Value)>, Failure> {
    let stacks: Vec<Stack> = client.get(&["stacks"]).await?;
    let specs = stacks.iter().map(|stack| (format!("specs/{}", stack.name), vec!["stacks", &stack.name, "spec"]));
    let others = ROUTES.split_whitespace().map(|route| (route.to_owned(), vec![route]));
    let mut files = Vec::new();
    errln!("collecting the state of the fleet");
    for (name, path) in specs.chain(others) {
        if name == "doctor" {
            errln!("running the checks of `remuda doctor --fleet`");
        }
        match client.get::<Value>(&path).await {
            Ok(mut response) => {
                if name == "ingress" {
                    redactor.ingress(&mut response);
                }
                match name.starts_with("specs/") {
                    true => redactor.stack_spec(&mut response),
                    false => redactor.response("", &mut response),
                }
                files.push((name, response));
            }
            Err(failure) => {
                errln!("warning: cannot collect {name}: {failure}");
                redactor.lacks_specs |= name.starts_with("specs/");
                errors.push(json!({"file": name, "error": failure.to_string()}));
            }
        }
    }
    Ok(files)
}

/// Such as `remuda-support-20260131T120000Z.tar.gz`.
pub fn default_name() -> String {
    format!("{DIRECTORY}-{}.tar.gz", rfc3339_seconds(now_s() * 1000).replace(['-', ':'], ""))
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

impl Bundle {
    /// Reports what is missing from the written bundle. It is a failure only if the API gave nothing.
    pub fn outcome(self) -> Outcome {
        if let Some(failure) = self.failure {
            errln!("the bundle was written without the state of the fleet, the specs and the host checks");
            errln!("to check this host without a server, run `sudo remuda doctor`");
            return Err(failure);
        }
        if self.missing > 0 {
            errln!("the bundle is incomplete; its bundle.json lists what is missing");
        }
        Ok(ExitCode::SUCCESS)
    }

    pub fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(output, Compression::default()));
        let files = self.files.iter().map(|(name, value)| (format!("{name}.json"), format!("{value:#}\n")));
        let logs = self.logs.iter().map(|(unit, text)| (format!("logs/{unit}.log"), text.clone()));
        for (name, text) in [("README.txt".to_owned(), README.to_owned())].into_iter().chain(files).chain(logs) {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now_s());
            archive.append_data(&mut header, format!("{DIRECTORY}/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()?.flush()
    }
}

//! What `remuda secret …` and `remuda config …` do: the same, but that a config may be read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_api::apply::StackApplied;
use remuda_api::blob::{Blob, BlobCreate, BlobKind, CONTENT_MAX_BYTES, Content, check_name};
use reqwest::Method;

use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity::memory_words;
use crate::output::docker::ListOptions;
use crate::output::listing::{json, out, outln, print};

#[derive(clap::Args)]
pub struct CreateArgs {
    /// Name to use in Compose files: letters, digits, `.`, `_` and `-`
    #[arg(value_parser = blob_name)]
    name: String,
    /// File to read the content from, or `-` for standard input [default: -]
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
    /// Set a label; can be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct UpdateArgs {
    /// Full name
    #[arg(value_parser = blob_name)]
    name: String,
    /// File to read the content from, or `-` for standard input
    file: PathBuf,
    /// Fail unless this is still the newest version, as shown by `inspect`
    #[arg(long, value_name = "VERSION")]
    if_version: Option<String>,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct NameArgs {
    /// Full name, or NAME@VERSION to select an older version
    name: String,
}

#[derive(clap::Args)]
pub struct RmArgs {
    /// Full names, or NAME@VERSION to remove a single version
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

pub async fn create(kind: BlobKind, args: CreateArgs, client: &Client) -> Outcome {
    let content = Content(read(&args.file)?);
    let body = BlobCreate { name: args.name, content, labels: args.labels.into_iter().collect::<BTreeMap<_, _>>() };
    let made: Blob = client.send(Method::POST, &[kind.plural()], &body).await.map_err(Refusal::into_failure)?;
    args.result.print(&made, format!("{}: created", made.name))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn update(kind: BlobKind, args: UpdateArgs, client: &Client) -> Outcome {
    let content = Content(read(&args.file)?);
    // A command that fails in a pipe writes nothing, and that must not reach running services.
    if content.0.is_empty() && args.file.as_os_str() == "-" {
        return Err(Failure::new("standard input is empty").advice("to store empty content, specify an empty file"));
    }
    let body = serde_json::json!({ "content": content });
    let tag = match &args.if_version {
        Some(version) => tag_of_version(kind, &args.name, version, client).await?,
        None => None,
    };
    let applied: StackApplied = match client.put_if(&[kind.plural(), &args.name], tag.as_deref(), &body).await {
        Ok(applied) => applied,
        Err(error) => return Err(explained(kind, &args.name, error, client).await),
    };
    applied.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
    args.result.print(&applied, format!("{}: updated", args.name))?;
    for change in &applied.services {
        args.result.line(format!("{}: updating", change.service))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The ETag of the newest version, which must be `version`.
async fn tag_of_version(kind: BlobKind, name: &str, version: &str, client: &Client) -> Result<Option<String>, Failure> {
    let (newest, tag) = match client.get_tagged::<Blob>(&[kind.plural(), name]).await {
        Ok(found) => found,
        Err(error) => return Err(explained(kind, name, error, client).await),
    };
    if newest.version != version {
        let message = format!("{} `{name}` has changed: its version is {}, not {version}", kind.name(), newest.version);
        return Err(Failure::new(message).advice("no changes were applied: read it again and retry"));
    }
    Ok(tag)
}

pub async fn list(kind: BlobKind, options: &ListOptions, client: &Client) -> Outcome {
    let mut blobs: Vec<Blob> = client.get(&[kind.plural()]).await?;
    options.retain(&mut blobs)?;
    if !options.print_custom(&blobs)? {
        print(&blobs, options.output.output)?;
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn inspect(kind: BlobKind, args: &NameArgs, client: &Client) -> Outcome {
    let found: Result<Blob, Refusal> = client.look_up(&[kind.plural(), &args.name]).await;
    let blob = match found {
        Ok(blob) => blob,
        Err(refusal) => return Err(explained(kind, &args.name, refusal, client).await),
    };
    out(&json(&blob)?)?;
    Ok(ExitCode::SUCCESS)
}

/// The first one that is refused ends it.
pub async fn remove(kind: BlobKind, args: &RmArgs, client: &Client) -> Outcome {
    for name in &args.names {
        if let Err(refusal) = client.delete(&[kind.plural(), name]).await {
            return Err(explained(kind, name, refusal, client).await);
        }
        outln!("{name}: removed")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A name that is not known is answered with what is like it.
async fn explained(kind: BlobKind, name: &str, refusal: Refusal, client: &Client) -> Failure {
    let is_unknown = matches!(refusal, Refusal::NotFound(_));
    let failure = refusal.into_failure();
    let known: Result<Vec<Blob>, Failure> =
        if is_unknown { client.get(&[kind.plural()]).await } else { return failure };
    let Ok(known) = known else { return failure };
    let names: Vec<String> = known.into_iter().map(|blob| blob.name).collect();
    failure.advice(name::instead(name, &names, &format!("remuda {} ls", kind.name())))
}

/// One byte more than is allowed is enough to know that it is too much.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let is_stdin = path.as_os_str() == "-";
    if is_stdin && io::stdin().is_terminal() {
        return Err(Failure::usage("cannot read the content from a terminal, because it would be visible").advice(
            "specify a file, or pipe the content from another command: pass show db | remuda secret create db -",
        ));
    }
    let (mut bytes, limit) = (Vec::new(), CONTENT_MAX_BYTES as u64 + 1);
    let read = match is_stdin {
        true => io::stdin().lock().take(limit).read_to_end(&mut bytes),
        false => File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
    };
    let source = if is_stdin { "standard input".into() } else { path.display().to_string() };
    read.cannot(format!("read {source}"))?;
    if bytes.len() > CONTENT_MAX_BYTES {
        return Err(Failure::new(format!(
            "{source} is larger than the limit of {}",
            memory_words(CONTENT_MAX_BYTES as u64)
        ))
        .advice("use a volume for large files: secrets and configs are kept in memory"));
    }
    Ok(bytes)
}

fn blob_name(text: &str) -> Result<String, String> {
    check_name(text).map_err(|why| format!("the name {why}"))?;
    Ok(text.to_owned())
}

fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

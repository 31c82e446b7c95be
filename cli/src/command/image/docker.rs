//! Runs the local `docker` command, which knows the user's context, builder and credentials.

use std::fs::File;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::common::failure::{Context, Failure};

/// Runs `docker build`. Its output goes to standard error, so that standard output stays parseable.
pub(super) async fn build(image: &str, arguments: &[String], dockerfile: Option<&str>) -> Result<(), Failure> {
    let stdin = if dockerfile.is_some() { Stdio::piped() } else { Stdio::null() };
    let mut child = spawn(Command::new("docker").args(arguments).stdin(stdin).stdout(std::io::stderr()))?;
    if let Some((mut stdin, dockerfile)) = child.stdin.take().zip(dockerfile) {
        // If Docker exits without reading, its status has the reason.
        let _ = stdin.write_all(dockerfile.as_bytes()).await;
    }
    match child.wait().await.cannot("wait for `docker build`")? {
        status if status.success() => Ok(()),
        status => Err(Failure::new(format!("cannot build {image}: `docker build` failed ({status})"))
            .advice("nothing was deployed; see Docker's output above")),
    }
}

/// Runs `docker save` into a temporary file that has no name, so nothing is left behind.
pub(super) async fn save(image: &str) -> Result<File, Failure> {
    let file = tempfile::tempfile().cannot("create a temporary file")?;
    let stdout = file.try_clone().cannot("create a temporary file")?;
    let mut command = Command::new("docker");
    let child = spawn(command.args(["save", image]).stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()))?;
    let output = child.wait_with_output().await.cannot("wait for `docker save`")?;
    match output.status.success() {
        true => Ok(file),
        false => Err(Failure::new(format!("cannot read image {image} from the local Docker"))
            .details([String::from_utf8_lossy(&output.stderr).into_owned()])
            .advice("check that `docker images` lists it, and that TMPDIR has room for a copy")),
    }
}

fn spawn(command: &mut Command) -> Result<Child, Failure> {
    let child = command.kill_on_drop(true).spawn().cannot("run `docker`");
    child.map_err(|failure| failure.advice("building and pushing images needs the Docker CLI on this machine"))
}

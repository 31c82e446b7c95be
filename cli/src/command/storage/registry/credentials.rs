//! Reads the credentials that `docker login` stored on this machine, in its configuration file or a credential helper.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use remuda_api::image::credentials::{DockerConfig, Helper};
use remuda_api::resource::RegistryLogin;

use crate::common::failure::{Context, Failure};

/// The credentials for `registry`, if there are any.
pub fn find(registry: &str) -> Result<Option<RegistryLogin>, Failure> {
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker"));
    let Some(dir) = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(home) else { return Ok(None) };
    let path = dir.join("config.json");
    let json = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        read => read.cannot(format!("read {}", path.display()))?,
    };
    // The parser's message could quote a password.
    let invalid =
        |error: serde_json::Error| Failure::new(format!("{} is invalid in line {}", path.display(), error.line()));
    let config: DockerConfig = serde_json::from_slice(&json).map_err(invalid)?;
    let Some(helper) = config.helper(registry) else { return Ok(config.login(registry)) };
    let output = run(&helper).cannot(format!("run {}", helper.program))?;
    let login = helper.parse(output.status.success(), &output.stdout, &output.stderr);
    Ok(login.cannot(format!("get the credentials for {registry}"))?.or_else(|| config.login(registry)))
}

fn run(helper: &Helper) -> std::io::Result<Output> {
    let mut child = Command::new(&helper.program).arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A helper that exits without reading reports the reason in its output.
        let _ = stdin.write_all(helper.address.as_bytes());
    }
    child.wait_with_output()
}

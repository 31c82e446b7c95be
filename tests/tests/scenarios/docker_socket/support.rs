//! Images, deployment and requests that the tests of the read-only Docker socket share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{image, wait_for};
use remuda_tests::stack::Fleet;
use serde_json::{Value, json};

/// Several polls of Traefik on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(90);
/// Traefik's flags that keep it from contacting its makers.
pub const TRAEFIK_OFFLINE: [&str; 2] = ["--global.checknewversion=false", "--global.sendanonymoususage=false"];

/// Finds a program on `PATH`, or reports the test as skipped.
pub fn installed(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    if found.is_none() {
        remuda_lab::skip(&format!("{name} is not installed"));
    }
    found
}

/// An image of one program, as `/program`, with its shared libraries and the only CA that it trusts.
pub fn program_image(names: &[&str], program: &Path, flags: &[&str], trusted_ca: Option<&str>) -> Result<Vec<u8>> {
    let mut layer = tar::Builder::new(Vec::new());
    layer.append_path_with_name(program, "program")?;
    // The shell contributes the dynamic loader, which `ldd` omits for a program that needs no library.
    let listed = String::from_utf8(Command::new("ldd").arg(program).arg("/bin/sh").output()?.stdout)?;
    let is_library = |word: &&str| word.starts_with('/') && !word.ends_with(':');
    for library in listed.split_whitespace().filter(is_library).collect::<BTreeSet<_>>() {
        layer.append_path_with_name(library, &library[1..])?;
    }
    if let Some(file) = trusted_ca {
        layer.append_path_with_name(file, "etc/ssl/certs/ca-certificates.crt")?;
    }
    let config = json!({"Entrypoint": ([&["/program"][..], flags].concat())});
    image::single_layer(names, image::ARCHITECTURE, &config, &layer.into_inner()?)
}

/// Deploys without asking a registry. Returns the warnings and the progress.
pub fn deploy(fleet: &Fleet, stack: &str, text: &str) -> String {
    let file = fleet.file(&format!("{stack}.yml"), text).unwrap().display().to_string();
    let args = ["up", "--resolve-image", "never", "--timeout", "2m", "-f", &file, "-s", stack];
    fleet.remuda_in(&fleet.lab.dir(), &args).unwrap()
}

/// The running containers of a service.
pub fn running(fleet: &Fleet, service: &str) -> Vec<Value> {
    fleet.containers().unwrap().into_iter().filter(|c| c["service"] == service && c["state"] == "running").collect()
}

/// Sends a request to the socket that process `pid` sees at `path`. Returns the status and the body.
pub fn request(pid: &Value, path: &str, method: &str, target: &str) -> Result<(u16, String)> {
    let (socket, url) = (format!("/proc/{pid}/root{path}"), format!("http://localhost{target}"));
    let flags =
        ["-sSg", "-m", "40", "--noproxy", "*", "-w", "\n%{http_code}", "-X", method, "--unix-socket", &socket, &url];
    let output = Command::new("curl").args(flags).output()?;
    ensure!(output.status.success(), "{url}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    let (body, status) = text.rsplit_once('\n').unwrap_or_default();
    Ok((status.parse()?, body.to_owned()))
}

/// Waits until `url`, requested from outside at the address of `host`, returns a response that contains `part`.
pub fn expect(fleet: &Fleet, host: &str, url: &str, flags: &[&str], part: &str) -> String {
    let to = format!("::{}:", fleet.lab.host(host).unwrap().underlay_ip);
    let argv = [&["curl", "-sSig", "-m", "10", "--noproxy", "*", "--connect-to", &to, url][..], flags].concat();
    let found = wait_for(&format!("{url} at {host} returns {part:?}"), LIMIT, || {
        let response = fleet.lab.output("client", &argv)?;
        ensure!(response.contains(part), "{response}");
        Ok(Some(response))
    });
    found.unwrap()
}

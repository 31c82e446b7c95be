//! A lab with a server, and `remuda` as its user types it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use remuda_lab::{Lab, Options, Xdp, wait_for};
use serde_json::Value;

/// Generous: scenario figures are measured by `cargo xtask demo`, tests only ask whether it happens.
const CONVERGE_LIMIT: Duration = Duration::from_secs(45);

/// The fleet of a test, with a server unless its options exclude one; ends when dropped.
pub struct Fleet {
    pub lab: Lab,
}

impl Fleet {
    /// Starts a lab. The process id is appended to its name.
    pub fn start(options: Options) -> Result<Fleet> {
        let name = format!("{}-{}", options.name, std::process::id());
        Ok(Fleet { lab: Lab::up(&Options { name, ..options })? })
    }

    /// The same with Docker on every host. `None`, and the test counts as skipped, if no engine can run.
    pub fn start_with_docker(options: Options) -> Result<Option<Fleet>> {
        // The check starts a dockerd of its own, so it runs only after a failure.
        Fleet::start(options.with_docker()).map(Some).or_else(|error| {
            remuda_lab::skip(&remuda_lab::engine::check().err().ok_or(error)?);
            Ok(None)
        })
    }

    pub fn up(name: &str, hosts: usize) -> Result<Fleet> {
        Fleet::with_args(name, hosts, &[])
    }

    /// `extra`: added to every agent's command line.
    pub fn with_args(name: &str, hosts: usize, extra: &[&str]) -> Result<Fleet> {
        let extra_args = extra.iter().map(ToString::to_string).collect();
        Fleet::start(Options { extra_args, ..Options::new(name, hosts) })
    }

    /// Hosts start the file at `program`, whatever it is by then.
    pub fn with_program(name: &str, hosts: usize, program: &Path) -> Result<Fleet> {
        Fleet::start(Options { remuda: program.to_path_buf(), ..Options::new(name, hosts) })
    }

    /// With XDP in this mode on every uplink.
    pub fn with_xdp(name: &str, hosts: usize, xdp: Xdp) -> Result<Fleet> {
        Fleet::start(Options::new(name, hosts).with_xdp(xdp))
    }

    /// With IPv6: `prefix` as the server's option takes it.
    pub fn with_ipv6(name: &str, hosts: usize, prefix: &str) -> Result<Fleet> {
        Fleet::start(Options { server_args: vec!["--ipv6-prefix".into(), prefix.into()], ..Options::new(name, hosts) })
    }

    /// The same with a container engine on every host; `None`, and the test counts as skipped, where none can run.
    pub fn with_docker(name: &str, hosts: usize) -> Result<Option<Fleet>> {
        Fleet::start_with_docker(Options::new(name, hosts))
    }

    /// A compose file of this test in the lab's directory.
    pub fn file(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.lab.dir().join(name);
        std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        Ok(path)
    }

    /// `remuda ARGS`, which must succeed; standard output.
    pub fn remuda(&self, args: &[&str]) -> Result<String> {
        let out = self.lab.remuda(args)?;
        if !out.status.success() {
            bail!("remuda {}: {}\n{}", args.join(" "), out.status, String::from_utf8_lossy(&out.stderr));
        }
        Ok(String::from_utf8_lossy(&out.stdout).into_owned())
    }

    /// `remuda up` of this text as stack `stack`, until it has converged.
    pub fn deploy(&self, stack: &str, text: &str) -> Result<Duration> {
        let path = self.file(&format!("{stack}.yml"), text)?;
        let begin = Instant::now();
        self.remuda(&["up", "-f", &path.display().to_string(), "-s", stack])?;
        Ok(begin.elapsed())
    }

    /// The same as typed in `folder`; what it said on standard error.
    pub fn remuda_in(&self, folder: &Path, args: &[&str]) -> Result<String> {
        let out = self.lab.command(args)?.current_dir(folder).output()?;
        let said = String::from_utf8_lossy(&out.stderr).into_owned();
        if out.status.success() { Ok(said) } else { bail!("remuda {}: {}\n{said}", args.join(" "), out.status) }
    }

    /// A listing as JSON.
    pub fn list(&self, args: &[&str]) -> Result<Vec<Value>> {
        let text = self.remuda(&[args, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).with_context(|| format!("remuda {} -o json printed: {text}", args.join(" ")))
    }

    pub fn containers(&self) -> Result<Vec<Value>> {
        self.list(&["ps"])
    }

    /// The field `change` of every service, which their listing omits.
    pub fn changes(&self) -> Result<Vec<Value>> {
        let inspect = |service: &Value| {
            let path = format!("{}/{}", text(service, "stack"), text(service, "name"));
            Ok(serde_json::from_str::<Value>(&self.remuda(&["inspect", &path])?)?["change"].take())
        };
        self.list(&["services"])?.iter().map(inspect).collect()
    }

    /// Waits until `look` at all containers finds something.
    pub fn wait<T>(&self, what: &str, mut look: impl FnMut(&[Value]) -> Option<T>) -> Result<T> {
        wait_for(what, CONVERGE_LIMIT, || Ok(look(&self.containers()?)))
    }

    /// Path of the network namespace of a running container.
    pub fn netns(&self, container: &str) -> Result<String> {
        let pid = self.wait(&format!("{container} runs"), |all| {
            all.iter().find(|c| c["name"] == container && c["state"] == "running")?["pid"].as_u64()
        })?;
        Ok(format!("/proc/{pid}/ns/net"))
    }
}

/// Field `name` as text; empty when it is null or absent.
pub fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_default()
}

/// How many containers in state `running` each host has.
pub fn running_by_host(containers: &[Value]) -> std::collections::BTreeMap<String, usize> {
    let mut counts = std::collections::BTreeMap::new();
    for container in containers.iter().filter(|c| c["state"] == "running") {
        *counts.entry(text(container, "host").to_owned()).or_default() += 1;
    }
    counts
}

//! Decides whether `init` or `join` may run on a host. Pure.

use std::path::{Path, PathBuf};

use remuda_agent::doctor::{Finding, Verdict};

use super::record::Record;
use super::systemd::UnitState;
use crate::command::local::agent;
use crate::common::failure::Failure;

/// The parts of Remuda that exist on a host.
#[derive(Clone, Debug, Default)]
pub struct Installation {
    pub init: Option<Record>,
    pub join: Option<Record>,
    /// A data directory that holds a server's state.
    pub server_dir: Option<PathBuf>,
    /// A data directory that holds an agent's identity.
    pub member_dir: Option<PathBuf>,
    pub server_unit: UnitState,
    /// The server unit is configured with `--no-agent`.
    pub is_server_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Fresh,
    /// An interrupted run has already created the fleet or the host's identity.
    Resume,
}

/// `role` is the command that runs the same service in the foreground.
pub fn platform(command: &str, role: &str, is_root: bool, has_systemd: bool) -> Result<(), Failure> {
    if !is_root {
        return Err(Failure::new(format!("`remuda {command}` must run as root")).advice("run it again with sudo"));
    }
    if !has_systemd {
        return Err(Failure::new(format!("`remuda {command}` needs systemd, which is not running on this host"))
            .advice(format!("run `remuda {role}` in the foreground or under another service manager")));
    }
    Ok(())
}

pub fn init(host: &Installation, wanted: &Record) -> Result<Start, Failure> {
    let unit = host.server_unit;
    let interrupted = host.init.as_ref().filter(|record| !record.is_complete);
    match (&host.server_dir, interrupted) {
        (Some(_), Some(record)) => return resume("init", record, wanted, "repeat it with the same settings"),
        (Some(_), None) if unit.is_active => return Err(server_exists()),
        (Some(directory), None) => {
            let directory = directory.display();
            return Err(Failure::new(format!("this host is already initialised: {directory} holds a server's data"))
                .advice(format!(
                    "start that server with `systemctl enable --now remuda-server` or `remuda server`; to create a \
                     new fleet, move {directory} away first"
                )));
        }
        (None, None) if unit.is_active || (unit.is_enabled && host.init.is_none()) => return Err(server_exists()),
        (None, _) => {}
    }
    host.member_dir.as_deref().map_or(Ok(Start::Fresh), |directory| Err(is_member(directory)))
}

pub fn join(host: &Installation, wanted: &Record) -> Result<Start, Failure> {
    if (host.server_unit.is_active || host.server_unit.is_enabled) && !host.is_server_only {
        return Err(Failure::new("this host is already a member of a fleet: it runs the server").advice(
            "run `remuda join` on the host that you want to add; to move this host to another fleet, run `remuda \
             leave` and `systemctl disable --now remuda-server` first",
        ));
    }
    match (&host.member_dir, &host.join) {
        (None, _) => Ok(Start::Fresh),
        (Some(directory), Some(record)) if !record.is_complete && *directory == record.data_dir => {
            let advice = format!("repeat it with the same settings, or run `{} --force` first", leave(directory));
            resume("join", record, wanted, &advice)
        }
        (Some(directory), _) => Err(is_member(directory)),
    }
}

fn resume(command: &str, interrupted: &Record, wanted: &Record, advice: &str) -> Result<Start, Failure> {
    if (&interrupted.data_dir, &interrupted.fixed) == (&wanted.data_dir, &wanted.fixed) {
        return Ok(Start::Resume);
    }
    let settings = |record: &Record| format!("{}, data directory {}", record.fixed, record.data_dir.display());
    Err(Failure::new(format!("an earlier `remuda {command}` with different settings did not finish"))
        .details([format!("earlier: {}", settings(interrupted)), format!("now:     {}", settings(wanted))])
        .advice(advice))
}

fn server_exists() -> Failure {
    Failure::new("this host is already initialised: it runs remuda-server.service")
        .advice("`remuda token create` prints the line that adds a host; the options are in /etc/remuda/server.env")
}

fn is_member(directory: &Path) -> Failure {
    Failure::new("this host is already a member of a fleet").advice(format!(
        "to remove it from that fleet and delete its containers, abandoning their anonymous volumes, run `{}` first",
        leave(directory)
    ))
}

fn leave(data_dir: &Path) -> String {
    if data_dir == Path::new(agent::DEFAULT_DATA_DIR) {
        return "remuda leave".to_owned();
    }
    format!("remuda leave --data-dir {}", data_dir.display())
}

/// Turns the failed host checks into one error. Without failures, it returns the warnings.
pub fn host_checks(findings: &[Finding]) -> Result<Vec<String>, Failure> {
    let lines = |verdict| {
        // The section `fleet` describes a running agent, not the host.
        let found = findings.iter().filter(|found| found.verdict == verdict && found.section != "fleet");
        let line = |found: &Finding| {
            let fix = found.cure.as_ref().map(|fix| format!("\n  fix: {fix}")).unwrap_or_default();
            format!("{} {}: {}{fix}", found.section, found.check, found.message)
        };
        found.map(line).collect::<Vec<_>>()
    };
    let failures = lines(Verdict::Fail);
    if failures.is_empty() {
        return Ok(lines(Verdict::Warn));
    }
    Err(Failure::new("this host cannot run Remuda; nothing was changed")
        .details(failures)
        .advice("apply the fixes and try again; `remuda doctor --verbose` shows all checks"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING: UnitState = UnitState { is_installed: true, is_masked: false, is_enabled: true, is_active: true };

    fn record(fixed: &str, is_complete: bool) -> Record {
        Record { api: "https://127.0.0.1:8443".into(), data_dir: "/data".into(), fixed: fixed.into(), is_complete }
    }

    fn server(is_complete: bool) -> Installation {
        Installation {
            init: Some(record("a", is_complete)),
            server_dir: Some("/data".into()),
            member_dir: Some("/data/agent".into()),
            server_unit: RUNNING,
            ..Installation::default()
        }
    }

    fn member(is_complete: bool) -> Installation {
        let (join, member_dir) = (Some(record("a", is_complete)), Some("/data".into()));
        Installation { join, member_dir, ..Installation::default() }
    }

    #[track_caller]
    fn assert_rejected<T: std::fmt::Debug>(result: Result<T, Failure>, fragment: &str) {
        let message = result.unwrap_err().to_string();
        assert!(message.contains(fragment), "{message}");
    }

    #[test]
    fn setup_needs_root_and_systemd() {
        assert_rejected(platform("init", "server", false, false), "must run as root");
        assert_rejected(platform("join", "agent", true, false), "`remuda agent` in the foreground");
        assert!(platform("init", "server", true, true).is_ok());
    }

    #[test]
    fn a_new_host_and_a_host_that_left_can_do_both() {
        for host in [Installation::default(), Installation { member_dir: None, ..member(true) }] {
            assert_eq!(init(&host, &record("b", false)).unwrap(), Start::Fresh);
            assert_eq!(join(&host, &record("b", false)).unwrap(), Start::Fresh);
        }
    }

    #[test]
    fn a_finished_setup_rejects_both() {
        let wanted = record("a", false);
        assert_rejected(init(&server(true), &wanted), "already initialised");
        assert_rejected(join(&server(true), &wanted), "it runs the server");
        assert_rejected(init(&member(true), &wanted), "already a member");
        assert_rejected(join(&member(true), &wanted), "remuda leave --data-dir /data");
    }

    #[test]
    fn a_manual_setup_is_not_overwritten() {
        let wanted = record("a", false);
        let stopped = Installation { server_dir: Some("/data".into()), ..Installation::default() };
        assert_rejected(init(&stopped, &wanted), "/data holds a server's data");
        let enabled =
            Installation { server_unit: UnitState { is_active: false, ..RUNNING }, ..Installation::default() };
        assert_rejected(init(&enabled, &wanted), "already initialised");
        assert_rejected(join(&Installation { join: None, ..member(true) }, &wanted), "already a member");
    }

    #[test]
    fn an_interrupted_run_resumes_only_with_the_same_fixed_settings() {
        assert_eq!(init(&server(false), &record("a", false)).unwrap(), Start::Resume);
        assert_eq!(join(&member(false), &record("a", false)).unwrap(), Start::Resume);
        assert_rejected(init(&server(false), &record("b", false)), "different settings");
        assert_rejected(join(&member(false), &record("b", false)), "different settings");
        assert_rejected(init(&member(false), &record("a", false)), "already a member");
    }

    #[test]
    fn a_run_that_was_interrupted_before_it_wrote_data_starts_again() {
        let host = Installation { server_dir: None, member_dir: None, ..server(false) };
        assert_eq!(init(&host, &record("b", false)).unwrap(), Start::Fresh);
    }

    #[test]
    fn a_server_without_an_agent_can_join() {
        let host = Installation { member_dir: None, is_server_only: true, ..server(true) };
        assert_eq!(join(&host, &record("b", false)).unwrap(), Start::Fresh);
    }

    #[test]
    fn only_failed_host_checks_stop_the_setup() {
        let finding =
            |section, verdict| Finding { section, check: "c", verdict, message: "m".into(), cure: Some("f".into()) };
        let harmless = [finding("time", Verdict::Warn), finding("fleet", Verdict::Fail)];
        assert_eq!(host_checks(&harmless).unwrap(), ["time c: m\n  fix: f"]);
        assert_rejected(host_checks(&[finding("kernel", Verdict::Fail)]), "kernel c: m\n  fix: f");
    }
}

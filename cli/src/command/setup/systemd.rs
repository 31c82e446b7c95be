//! The two systemd units and the `systemctl` calls that manage them.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use super::changes::Changes;
use super::env_file;
use crate::common::failure::{Context, Failure};

pub const SERVER: Unit = Unit {
    name: "remuda-server.service",
    env_file: "/etc/remuda/server.env",
    template: include_str!("../../../../deploy/systemd/remuda-server.service"),
};
pub const AGENT: Unit = Unit {
    name: "remuda-agent.service",
    env_file: "/etc/remuda/agent.env",
    template: include_str!("../../../../deploy/systemd/remuda-agent.service"),
};

const UNIT_DIR: &str = "/etc/systemd/system";
/// The executable that the templates name.
const TEMPLATE_PROGRAM: &str = "/usr/local/bin/remuda";
/// Marks a unit file that may be rewritten, for example after the executable has moved.
const HEADER: &str = "# Written by `remuda init` or `remuda join`. Use `systemctl edit` to change it.\n";
/// Enough journal lines to show the error of a failed start.
const JOURNAL_LINES: &str = "--lines=10";

pub struct Unit {
    pub name: &'static str,
    pub env_file: &'static str,
    template: &'static str,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnitState {
    pub is_installed: bool,
    pub is_masked: bool,
    pub is_enabled: bool,
    /// Running, starting or waiting for an automatic restart.
    pub is_active: bool,
}

impl UnitState {
    fn parse(properties: &str) -> Self {
        let has = |property: &str| properties.lines().any(|line| line == property);
        Self {
            is_installed: !has("LoadState=not-found"),
            is_masked: has("LoadState=masked"),
            is_enabled: has("UnitFileState=enabled"),
            is_active: !has("ActiveState=inactive") && !has("ActiveState=failed"),
        }
    }
}

impl Unit {
    pub fn state(&self) -> Result<UnitState, Failure> {
        systemctl(&["show", "--property=LoadState,ActiveState,UnitFileState", self.name])
            .map(|properties| UnitState::parse(&properties))
    }

    /// Writes the environment file, and the unit file unless a package or the operator provides it.
    pub fn configure(&self, env: &str, changes: &mut Changes) -> Result<(), Failure> {
        let state = self.state()?;
        if state.is_masked {
            return Err(Failure::new(format!("{} is masked", self.name))
                .advice(format!("run `systemctl unmask {}` and try again", self.name)));
        }
        let path = Path::new(UNIT_DIR).join(self.name);
        let is_missing = !state.is_installed && !path.exists();
        if is_missing || std::fs::read_to_string(&path).is_ok_and(|text| text.starts_with(HEADER)) {
            let program = std::env::current_exe().cannot("find the path of this executable")?;
            changes.write(&path, self.render(&program)?.as_bytes(), 0o644)?;
        }
        env_file::write(Path::new(self.env_file), env, changes)
    }

    fn render(&self, program: &Path) -> Result<String, Failure> {
        // systemd accepts none of these characters in the path of an executable, even if they are escaped.
        let is_forbidden = |c: char| c.is_control() || "\"'\\$".contains(c);
        let program = program.to_str().filter(|path| !path.contains(is_forbidden)).ok_or_else(|| {
            Failure::new(format!("systemd cannot run an executable at {program:?}"))
                .advice(format!("copy it to {TEMPLATE_PROGRAM} and run it from there"))
        })?;
        let program = program.replace('%', "%%");
        let program = if program.contains(' ') { format!("\"{program}\"") } else { program };
        Ok(format!("{HEADER}{}", self.template.replace(TEMPLATE_PROGRAM, &program)))
    }

    /// Enables and starts the unit, or restarts it. Returns when the service has reported that it is up.
    pub fn start(&self) -> Result<(), Failure> {
        eprintln!("Starting {}", self.name);
        reload()?;
        systemctl(&["enable", self.name])?;
        // This clears the start rate limit. It fails if the unit has never run.
        let _ = systemctl(&["reset-failed", self.name]);
        let since = SystemTime::now();
        if systemctl(&["restart", self.name]).is_ok() && self.state()?.is_active {
            return Ok(());
        }
        Err(Failure::new(format!("{} did not start", self.name)).details(self.log(since)))
    }

    /// Enables the unit without starting it.
    pub fn enable(&self) -> Result<(), Failure> {
        reload()?;
        systemctl(&["enable", self.name]).map(drop)
    }

    /// Stops and disables the unit.
    pub fn disable(&self) -> Result<(), Failure> {
        systemctl(&["disable", "--now", self.name])?;
        let _ = systemctl(&["reset-failed", self.name]);
        Ok(())
    }

    /// The last lines that the service logged since `since`. Empty if there is no journal.
    pub fn log(&self, since: SystemTime) -> Vec<String> {
        let since_s = since.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let _ = Command::new("journalctl").arg("--sync").output();
        let output = Command::new("journalctl")
            .args(["--quiet", "--no-pager", "--output=cat", JOURNAL_LINES, "--unit", self.name])
            .arg(format!("--since=@{since_s}"))
            .output();
        let text = output.map(|output| output.stdout).unwrap_or_default();
        String::from_utf8_lossy(&text).lines().map(str::to_owned).collect()
    }
}

/// Whether systemd is this host's init system, by the test of sd_booted(3).
pub fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

pub fn reload() -> Result<(), Failure> {
    systemctl(&["daemon-reload"]).map(drop)
}

fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new("systemctl").args(arguments).stdin(Stdio::null()).output().cannot("run systemctl")?;
    if !output.status.success() {
        let cause = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(Failure::new(format!("`systemctl {}` failed", arguments.join(" "))).details([cause]));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_unit_runs_the_current_executable_and_reads_its_environment_file() {
        for (unit, role) in [(SERVER, "server"), (AGENT, "agent")] {
            let text = unit.render(Path::new("/root/.cargo/bin/remuda")).unwrap();
            assert!(text.contains(&format!("\nExecStart=/root/.cargo/bin/remuda {role} ")), "{text}");
            assert!(text.contains(&format!(" $REMUDA_{}_OPTIONS\n", role.to_uppercase())), "{text}");
            assert!(text.lines().any(|line| line.starts_with("EnvironmentFile=") && line.ends_with(unit.env_file)));
        }
    }

    #[test]
    fn an_unusual_executable_path_is_quoted_or_rejected() {
        let text = SERVER.render(Path::new("/opt/my 100%/remuda")).unwrap();
        assert!(text.contains("\nExecStart=\"/opt/my 100%%/remuda\" server "), "{text}");
        assert!(SERVER.render(Path::new("/opt/it's/remuda")).is_err());
    }

    #[test]
    fn unit_properties_are_parsed() {
        let missing = UnitState::parse("LoadState=not-found\nActiveState=inactive\nUnitFileState=\n");
        assert_eq!(missing, UnitState::default());
        let restarting = UnitState::parse("LoadState=loaded\nActiveState=activating\nUnitFileState=enabled\n");
        assert_eq!(restarting, UnitState { is_installed: true, is_masked: false, is_enabled: true, is_active: true });
        assert!(UnitState::parse("LoadState=masked\nActiveState=inactive\nUnitFileState=masked\n").is_masked);
    }
}

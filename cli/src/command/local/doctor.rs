//! `remuda doctor`: what would stop or slow us on this host, each with its cure.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use remuda_agent::AssignmentSource;
use remuda_agent::doctor::{Finding, Verdict, judge, look};
use remuda_api::see::Question;
use remuda_api::see::doctor::{CheckVerdict, Checkup, CheckupOptions, Link};
use remuda_api::tunnel::Cause;

use super::agent::HostArgs;
use crate::client::admin;
use crate::client::connection::ConnectionArgs;
use crate::command::network::doctor::{self as fleet, Format};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{json, out, plain};

pub const EXAMPLES: &str = "Examples:
  sudo remuda doctor                     show warnings and failures, each with a fix
  sudo remuda doctor --verbose           also show the checks that passed
  remuda doctor -o json | jq -r '.[] | select(.verdict == \"fail\") | .cure'
  sudo remuda doctor && remuda agent --server 192.0.2.1:8443 --token-file token
  remuda doctor --fleet                  check every host, and the tunnel between them
  remuda doctor --host h2 --egress 192.0.2.7:5432 --resolve db.example.com

The command changes nothing. Without --fleet or --host, it checks this host and needs no server. With them, it runs
from any machine, and also tests DNS and egress from a container on each host. It exits with 1 if a check fails or a
host does not respond, and with 0 if there are only warnings.";

/// A measurement takes at most six seconds.
const LINKS_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[command(mut_group("remote", |remote| remote.conflicts_with_all(["HostArgs", "data_dir", "pools"])))]
pub struct Args {
    #[command(flatten)]
    host: HostArgs,
    /// The agent's data directory
    #[arg(long, value_name = "DIR", default_value = "/var/lib/remuda/agent")]
    data_dir: PathBuf,
    /// The fleet's overlay and VIP pools, to check against this host's routes; repeatable
    #[arg(long = "pool", value_name = "CIDR", default_values = ["10.42.0.0/16", "10.43.0.0/16"])]
    pools: Vec<Ipv4Network>,
    #[command(flatten)]
    common: fleet::Args,
}

/// Checks this host, or the hosts that the flags select.
pub fn dispatch(args: Args, connection: &ConnectionArgs) -> Outcome {
    if args.common.is_remote() { fleet::run(&args.common, connection) } else { run(args) }
}

fn run(args: Args) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().cannot("start")?;
    // The name says nothing about the host's health, and one that no fleet takes is said when joining.
    let host = HostArgs { name: args.host.name.clone().or_else(|| Some("this-host".into())), ..args.host.clone() };
    let mut options = host.options(args.data_dir.clone(), AssignmentSource::File(PathBuf::new()))?;
    // A Kubernetes node uses neither Docker nor a fleet's default pools.
    let is_node = args.data_dir.join(remuda_agent::kubernetes::MARKER_FILE).exists();
    options.docker.take_if(|_| is_node);
    let facts = runtime.block_on(look::look(&options, if is_node { &[] } else { &args.pools }));
    let mut findings = judge(&facts);
    if is_node && facts.fleet.agent.is_some() {
        findings = node_findings(findings, runtime.block_on(checkup(&args.data_dir)));
    } else if facts.fleet.agent.is_some() {
        findings.extend(tunnel_findings(runtime.block_on(links(&args.data_dir))));
    }
    runtime.shutdown_background();
    show(&findings, &args)
}

/// Has the agent run its checks with real packets.
async fn checkup(data_dir: &Path) -> Result<Checkup, String> {
    let (mut checkup, question) = (None, Question::Checkup(CheckupOptions::default()));
    let socket = data_dir.join(admin::SOCKET);
    let asked = admin::ask_about(&socket, &question, |line| {
        checkup = serde_json::from_str::<Checkup>(line).ok();
        true
    });
    let answer = tokio::time::timeout(2 * LINKS_TIMEOUT, asked).await;
    answer.map_err(|_| "the agent did not respond".to_owned())?.map_err(|error| error.to_string())?;
    checkup.ok_or_else(|| "the agent sent no result".to_owned())
}

/// The findings of a Kubernetes node. No server can run the checks from a pod there, so they are included.
fn node_findings(mut findings: Vec<Finding>, checkup: Result<Checkup, String>) -> Vec<Finding> {
    findings.retain(|found| found.section != "engine");
    for found in findings.iter_mut().filter(|found| found.check == "trust" && found.cure.is_some()) {
        found.cure = Some("let only the nodes reach that port, or set the chart value encryption=wireguard".into());
    }
    for check in checkup.iter().flat_map(|checkup| &checkup.checks).filter(|check| check.section == "containers") {
        let name = ["dns", "resolvers", "egress"].into_iter().find(|name| *name == check.check);
        let verdict = match check.verdict {
            CheckVerdict::Ok => Verdict::Ok,
            CheckVerdict::Warn => Verdict::Warn,
            CheckVerdict::Fail => Verdict::Fail,
        };
        // The other fixes name flags that only work with a server.
        let cure = check.cure.clone().filter(|cure| !cure.contains(" --"));
        let message = check.message.clone();
        findings.push(Finding { section: "pods", check: name.unwrap_or("other"), verdict, message, cure });
    }
    findings.extend(tunnel_findings(checkup.map(|checkup| checkup.links)));
    findings
}

/// Has the agent measure the tunnel to the peers that it probes.
async fn links(data_dir: &Path) -> Result<Vec<Link>, String> {
    let (mut links, question) = (Vec::new(), Question::Links { peer_ip: None });
    let socket = data_dir.join(admin::SOCKET);
    let asked = admin::ask_about(&socket, &question, |line| {
        links.extend(serde_json::from_str::<Link>(line));
        true
    });
    let answer = tokio::time::timeout(LINKS_TIMEOUT, asked).await;
    answer.map_err(|_| "the agent did not respond".to_owned())?.map_err(|error| error.to_string())?;
    Ok(links)
}

/// A peer that does not answer at all may just be down. That is a failure of this host only if no peer answers.
fn tunnel_findings(links: Result<Vec<Link>, String>) -> Vec<Finding> {
    let finding = |verdict, message, cure| Finding { section: "fleet", check: "tunnel", verdict, message, cure };
    let links = match links {
        Ok(links) => links,
        Err(why) => {
            let cure = "see the other findings, or run `remuda doctor --fleet`".to_owned();
            return vec![finding(Verdict::Warn, format!("not verified: {why}"), Some(cure))];
        }
    };
    let has_working_peer = links.iter().any(|link| link.verdict == CheckVerdict::Ok);
    let verdict = |link: &Link| match link.verdict {
        CheckVerdict::Ok => Verdict::Ok,
        CheckVerdict::Warn => Verdict::Warn,
        CheckVerdict::Fail if has_working_peer && link.cause == Some(Cause::Unreachable) => Verdict::Warn,
        CheckVerdict::Fail => Verdict::Fail,
    };
    links.into_iter().map(|link| finding(verdict(&link), link.message, link.cure)).collect()
}

fn show(findings: &[Finding], args: &Args) -> Outcome {
    match args.common.output {
        Format::Json => out(&json(&findings)?)?,
        Format::Text => out(&text(findings, args.common.verbose))?,
    }
    match findings.iter().any(|found| found.verdict == Verdict::Fail) {
        true if args.common.output == Format::Json => Ok(ExitCode::FAILURE),
        true => Err(Failure::shown()),
        false => Ok(ExitCode::SUCCESS),
    }
}

/// Warnings and failures in the order of the checks, and a line that counts.
fn text(findings: &[Finding], is_verbose: bool) -> String {
    let shown = findings.iter().filter(|found| is_verbose || found.verdict != Verdict::Ok);
    let mut text: String = shown.map(line).collect();
    let count = |verdict| findings.iter().filter(|found| found.verdict == verdict).count();
    let (ok, warn, fail) = (count(Verdict::Ok), count(Verdict::Warn), count(Verdict::Fail));
    let more = if is_verbose || ok == 0 { "" } else { " (--verbose shows them)" };
    text.push_str(&format!("{fail} failed, {warn} warnings, {ok} ok{more}\n"));
    text
}

fn line(found: &Finding) -> String {
    let word = match found.verdict {
        Verdict::Ok => "ok",
        Verdict::Warn => "warn",
        Verdict::Fail => "fail",
    };
    let name = format!("{} {}", found.section, found.check);
    let cure = found.cure.iter().map(|cure| format!("      fix: {}\n", plain(cure))).collect::<String>();
    format!("{word:4}  {name}: {}\n{cure}", plain(&found.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_well_shows_only_when_asked_for_and_is_counted() {
        let found = |check, verdict, cure: Option<&str>| Finding {
            section: "kernel",
            check,
            verdict,
            message: "so".into(),
            cure: cure.map(Into::into),
        };
        let findings = [
            found("root", Verdict::Ok, None),
            found("btf", Verdict::Fail, Some("boot another")),
            found("jit", Verdict::Warn, Some("turn it on")),
        ];
        let bad = "fail  kernel btf: so\n      fix: boot another\nwarn  kernel jit: so\n      fix: turn it on\n";
        assert_eq!(text(&findings, false), format!("{bad}1 failed, 1 warnings, 1 ok (--verbose shows them)\n"));
        assert_eq!(text(&findings, true), format!("ok    kernel root: so\n{bad}1 failed, 1 warnings, 1 ok\n"));
    }
}

//! What would stop or slow the agent on this host, each with its cure: `remuda doctor`.
//!
//! [`look`] gathers facts and changes nothing; [`judge`] and everything below it is pure. One file per section, in the
//! order they are printed: [`kernel`], [`limits`], [`network`] with [`firewall`] and [`ports`], [`time`], [`engine`],
//! [`fleet`]. [`preflight`] holds the checks that the agent runs before it starts.

pub mod admin;
pub mod engine;
pub mod facts;
mod finding;
pub mod firewall;
pub mod fleet;
pub mod kernel;
pub mod limits;
pub mod look;
pub mod network;
pub mod ports;
pub mod preflight;
pub mod time;
mod volume_tools;

use finding::Section;
pub use finding::{Finding, Verdict};

/// Everything that was seen of this host.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub kernel: kernel::Facts,
    pub limits: limits::Facts,
    pub network: network::Facts,
    pub firewall: firewall::Facts,
    pub ports: ports::Facts,
    pub time: time::Facts,
    pub engine: engine::Facts,
    pub fleet: fleet::Facts,
    /// The programs for volume operations that are not installed.
    pub missing_volume_tools: Vec<&'static str>,
}

/// What each fact means, in the order people read it.
pub fn judge(facts: &Facts) -> Vec<Finding> {
    let is_agent_here = facts.fleet.agent.is_some();
    let mut findings = kernel::judge(&facts.kernel);
    findings.extend(limits::judge(&facts.limits));
    findings.extend(network::judge(&facts.network, is_agent_here));
    findings.extend(firewall::judge(&facts.firewall, &facts.network.uplink_names(), is_agent_here));
    findings.extend(ports::judge(&facts.ports));
    findings.extend(time::judge(&facts.time));
    findings.extend(engine::judge(&facts.engine));
    if facts.engine.socket.is_some() {
        findings.extend(volume_tools::judge(&facts.missing_volume_tools));
    }
    findings.extend(fleet::judge(&facts.fleet, facts.time.now_s));
    findings
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// `warn network/uplink, …` of each finding that is not ok.
    pub(crate) fn troubles(findings: &[Finding]) -> Vec<(Verdict, &str)> {
        assert!(findings.iter().all(|found| (found.verdict == Verdict::Ok) == found.cure.is_none()), "{findings:#?}");
        findings.iter().filter(|found| found.verdict != Verdict::Ok).map(|f| (f.verdict, f.check)).collect()
    }

    #[test]
    fn a_host_of_which_nothing_could_be_seen_is_judged_without_a_word_too_few() {
        let findings = judge(&Facts::default());
        let sections: std::collections::BTreeSet<_> = findings.iter().map(|found| found.section).collect();
        assert_eq!(
            sections.into_iter().collect::<Vec<_>>(),
            ["engine", "fleet", "kernel", "limits", "network", "time"]
        );
        assert!(findings.iter().all(|found| !found.message.is_empty()));
        troubles(&findings);
    }
}

//! NetworkPolicy, with the cases of `fixtures/policies.yaml`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::Cluster;

use crate::site::{ask, deploy, eventually, fixture, on_remuda, outcome, pod_ips, with_ips};

/// Checks the lines `# allow PLACE TARGET...` and `# deny PLACE TARGET...` of a case. Without its policies, all is allowed.
fn compare(cluster: &Cluster, case: &str, is_applied: bool) -> Result<()> {
    let mut expected = Vec::new();
    for line in case.lines() {
        if let ["#", verdict @ ("allow" | "deny"), place, targets @ ..] = &line.split(' ').collect::<Vec<_>>()[..] {
            expected.extend(targets.iter().map(|target| (*place, *target, *verdict == "allow" || !is_applied)));
        }
    }
    ensure!(!expected.is_empty(), "the case expects nothing");
    let mut wrong = Vec::new();
    for place in expected.iter().map(|(place, ..)| *place).collect::<BTreeSet<_>>() {
        let here: Vec<_> = expected.iter().filter(|(other, ..)| *other == place).collect();
        let targets: Vec<&str> = here.iter().map(|(_, target, _)| *target).collect();
        for ((_, target, is_allowed), answers) in here.into_iter().zip(ask(cluster, place, 1, &targets)?) {
            if matches!(outcome(&answers).as_str(), "timeout" | "refused") == *is_allowed {
                wrong.push(format!("{place} -> {target}: {answers:?}"));
            }
        }
    }
    ensure!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    Ok(())
}

/// Runs the first `count` cases.
pub fn cases(cluster: &Cluster, count: usize) -> Result<()> {
    let text = with_ips(&fixture("policies.yaml")?, &pod_ips(cluster)?);
    let mut failures = Vec::new();
    for case in text.split("\n## ").skip(1).take(count) {
        let (title, manifest) = case.split_once('\n').context("an empty case")?;
        eventually(&format!("before `{title}`"), &|| compare(cluster, manifest, false))?;
        cluster.submit("apply", manifest)?;
        failures
            .extend(eventually(title, &|| compare(cluster, manifest, true)).err().map(|error| format!("{error:#}")));
        cluster.submit("delete", manifest)?;
        eventually(&format!("after `{title}`"), &|| compare(cluster, manifest, false))?;
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn policies_have_the_effects_that_kubernetes_documents() {
    on_remuda(&[], &[&|cluster| deploy(cluster, &fixture("policy-pods.yaml")?), &|cluster| cases(cluster, usize::MAX)]);
}

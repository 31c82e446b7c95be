//! The cluster domain, as pods see it.

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::Cluster;

use crate::site::{AGENT_PID, deploy, eventually, fixture, pod_ips, rows, with_ips};

/// The response code, followed by the last field of each answer, sorted. An SRV record also has its port.
pub fn dig(cluster: &Cluster, place: &str, options: &str, queries: &[String]) -> Result<Vec<String>> {
    let script = format!("dig @10.96.0.10 +nocookie +tries=1 +time=2 +noall +comments +answer {options}");
    let text = cluster.shell(place, &format!("{script} {}", queries.join(" ")))?;
    let summary = |response: &str| {
        let records = response.lines().skip(1).filter(|line| !line.is_empty() && !line.starts_with(';'));
        let data = |record: &str| match record.split_whitespace().collect::<Vec<_>>()[..] {
            [.., "SRV", _, _, port, target] => format!("{target}:{port}"),
            [.., last] => last.to_owned(),
            [] => String::new(),
        };
        let mut words: Vec<String> = records.map(data).collect();
        words.sort();
        words.insert(0, response.split(',').next().unwrap_or_default().to_owned());
        words.join(" ")
    };
    Ok(text.split("status: ").skip(1).map(summary).collect())
}

/// Compares every line of `fixtures/names.txt`, over UDP and TCP, and from a node.
pub fn records(cluster: &Cluster) -> Result<()> {
    compare_table(cluster, &with_ips(&fixture("names.txt")?, &pod_ips(cluster)?))
}

/// Compares every line of a table in the format of `fixtures/names.txt`.
pub fn compare_table(cluster: &Cluster, table: &str) -> Result<()> {
    let rows = rows(table);
    let queries: Vec<String> = rows.iter().map(|row| row[..2].join(" ")).collect();
    eventually("the DNS records", &|| {
        let mut wrong = Vec::new();
        for (place, options) in [("n1/client", ""), ("n2/b", "+tcp"), ("n2", "")] {
            let answers = dig(cluster, place, options, &queries)?;
            ensure!(answers.len() == rows.len(), "{place} {options}: {answers:?}");
            for (row, found) in rows.iter().zip(answers).filter(|(row, found)| row[2..].join(" ") != *found) {
                wrong.push(format!("{place} {options}: got {found} for {}", row.join(" ")));
            }
        }
        ensure!(wrong.is_empty(), "\n{}", wrong.join("\n"));
        Ok(())
    })
}

/// The C library's resolver, with the `resolv.conf` that the kubelet wrote.
pub fn search_list(cluster: &Cluster) -> Result<()> {
    let script = "for name in local local.shop local.shop.svc alias; do echo | nc -w 2 $name 80; done";
    let answers = cluster.run("kubectl", &["-n", "shop", "exec", "client", "--", "sh", "-c", script])?;
    ensure!(answers.lines().count() == 4, "not every name led to a backend: {answers}");
    Ok(())
}

/// Positive and negative answers need no agent.
pub fn answered_in_the_kernel(cluster: &Cluster) -> Result<()> {
    let queries =
        ["web.shop.shop.svc.cluster.local A", "web.shop.svc.cluster.local A", "example.org.cluster.local AAAA"];
    cluster.shell("n1", &format!("kill -STOP {AGENT_PID}"))?;
    let answers = dig(cluster, "n1/client", "", &queries.map(str::to_owned));
    cluster.shell("n1", &format!("kill -CONT {AGENT_PID}"))?;
    let answers = answers?;
    ensure!(answers == ["NXDOMAIN", "NOERROR 10.96.1.1", "NXDOMAIN"], "with the agent stopped: {answers:?}");
    Ok(())
}

/// With `dns.egress=enforce`, a pod that starts under a policy gets answers only as far as the policy allows.
pub fn egress_policy(cluster: &Cluster) -> Result<()> {
    let manifest = fixture("isolated.yaml")?;
    let is_answered = |place: &str| {
        let query = ["web.shop.svc.cluster.local A".to_owned()];
        ["", "+tcp"].map(|how| dig(cluster, place, how, &query).is_ok_and(|all| all == ["NOERROR 10.96.1.1"]))
    };
    let (policy, pod) = manifest.split_once("---\n").unwrap_or_default();
    cluster.submit("apply", policy)?;
    deploy(cluster, pod)?;
    let found = [is_answered("n1/isolated"), is_answered("n1/client")];
    ensure!(found == [[false, false], [true, true]], "the isolated pod and another, over UDP and TCP: {found:?}");
    let peer = "{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}";
    cluster
        .submit("apply", &policy.replace("[]", &format!("[{{to: [{peer}], ports: [{{port: 53, protocol: UDP}}]}}]")))?;
    eventually("DNS over UDP only", &|| {
        let found = is_answered("n1/isolated");
        ensure!(found == [true, false], "{found:?}");
        Ok(())
    })?;
    cluster.submit("delete", &manifest)
}

//! `bench kubernetes`: Remuda against kube-proxy and CoreDNS, each in a cluster of two nodes with 5,000 services.

use anyhow::{Result, bail};
use remuda_lab::kubernetes::programs;

use super::figure::collect;
use super::report::Report;
use crate::cargo;
use crate::dist::Arch;

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    crate::lab::kubernetes::install_programs()?;
    if let Some(reason) = programs::missing() {
        bail!("{reason}");
    }
    let mut report = Report::new("kubernetes");
    let mut tests = cargo::release_tests("kubernetes");
    tests.env("CNI_PLUGIN", Arch::NATIVE.release_cni_plugin()?);
    collect(&mut report, tests, "scale::")?;
    // All figures are durations, so each ratio is the factor by which Remuda is faster.
    for name in ["connection, 1 service", "connection, 5000 services", "EndpointSlice change"] {
        let (peer, ours) = (format!("{name}, kube-proxy"), format!("{name}, Remuda"));
        report.ratio(&format!("{name}: kube-proxy / Remuda"), &peer, &ours);
    }
    for name in ["look-up", "look-up with search list"] {
        report.ratio(&format!("{name}: CoreDNS / Remuda"), &format!("{name}, CoreDNS"), &format!("{name}, Remuda"));
    }
    let (many, one) = ("connection, 5000 services, Remuda", "connection, 1 service, Remuda");
    report.ratio("connection, Remuda: 5000 services / 1 service", many, one);
    report.print();
    report.save()
}

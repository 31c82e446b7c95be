//! The groups of tests that can be named on the command line.

use clap::ValueEnum;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Group {
    /// Pure code, formatting, lint and tidy; no root
    Unit,
    /// Loaded kernel programs by BPF_PROG_TEST_RUN
    Packets,
    /// Real traffic between namespaces
    Net,
    /// Real containers of a dockerd of the tests' own
    Engine,
    /// Links, processes and disks that break
    Faults,
    /// The whole fleet, from the outside
    Scenarios,
    /// The .deb and the manual, on hosts that boot systemd
    Package,
    /// The Helm chart, on a cluster with real kubelets
    Kubernetes,
    /// Other kernels
    Vm,
}

impl Group {
    /// The groups whose test programs in `tests/tests` this group runs.
    pub fn suites(self) -> Vec<Group> {
        match self {
            Group::Unit => Vec::new(),
            Group::Vm => vec![Group::Packets, Group::Net],
            suite => vec![suite],
        }
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

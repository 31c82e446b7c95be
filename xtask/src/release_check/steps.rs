//! The steps of the release check.

use crate::test::{Group, VERIFIER_TESTS};
use clap::ValueEnum;
use std::fmt;

/// In the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// Licences, duplicate versions and sources of the dependencies (deny.toml)
    Dependencies,
    /// Security advisories for the dependencies; needs a network or --advisory-db
    Advisories,
    /// Compare the public Rust API with the last release
    Api,
    /// Open the data that earlier releases stored (tests/compat)
    Compat,
    /// Load the eBPF programs on every kernel, and check what they cost its verifier
    Verifier,
    /// Build the packages
    Dist,
    /// The README, the tutorial and all other package tests, from those packages
    Package,
    /// The package on a Debian 13 guest, through a reboot, a power cut, exhausted memory and a purge
    Guest,
    /// cargo install --git from this repository, with the dev profile
    Install,
    /// Build the client without the server and the agent
    Client,
    /// Live upgrade from release b91906c to the packaged binary, in both orders
    UpgradeB91906c,
    /// Live upgrade from release e108c77f to the packaged binary, in both orders
    UpgradeE108c77f,
    /// Live upgrade from release ab5e4d23 to the packaged binary, in both orders
    UpgradeAb5e4d23,
    /// 15 minutes of cargo xtask chaos with the packaged binary
    Chaos,
    /// Build the arm64 packages
    DistArm64,
    /// Run a fleet in an arm64 guest
    Arm64,
    /// The packet tests and some network tests in a guest with Linux 6.1
    #[value(name = "kernel-6.1")]
    Kernel6_1,
    /// The same with Linux 6.12
    #[value(name = "kernel-6.12")]
    Kernel6_12,
    /// The same with Linux 6.18
    #[value(name = "kernel-6.18")]
    Kernel6_18,
    /// rustfmt, clippy, tidy and the short unit tests
    Lint,
    /// The group unit of cargo xtask test --full, with the long simulations
    Unit,
    /// The groups packets, net and engine of cargo xtask test --full
    Network,
    /// The group faults of cargo xtask test --full, without the upgrades from the releases
    Faults,
    /// The group scenarios of cargo xtask test --full
    Scenarios,
    /// The import of a port of Swarm's routing mesh, in a guest that has IPVS
    RoutingMesh,
    /// The group kubernetes of cargo xtask test --full
    Kubernetes,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Step {
    /// The steps of `--quick`.
    pub const QUICK: [Step; 9] = [
        Step::Api,
        Step::Compat,
        Step::Verifier,
        Step::Dist,
        Step::Package,
        Step::UpgradeB91906c,
        Step::UpgradeE108c77f,
        Step::UpgradeAb5e4d23,
        Step::Chaos,
    ];

    pub fn description(self) -> String {
        self.to_possible_value().and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }

    /// The step whose files this one uses.
    pub fn needs(self) -> Option<Step> {
        match self {
            Step::Package | Step::UpgradeB91906c | Step::UpgradeE108c77f | Step::UpgradeAb5e4d23 | Step::Chaos => {
                Some(Step::Dist)
            }
            Step::Guest => Some(Step::Dist),
            Step::Arm64 => Some(Step::DistArm64),
            _ => None,
        }
    }

    /// The fixed arguments of cargo, or of cargo-deny for the first two steps, separated by spaces.
    pub fn arguments(self) -> String {
        let name = self.to_string();
        let version = name.rsplit('-').next().unwrap_or_default();
        match self {
            Step::Dependencies => "check licenses bans sources".into(),
            Step::Advisories => "check --disable-fetch advisories".into(),
            Step::Api => "xtask api-check".into(),
            Step::Compat => "xtask test unit -- compat::".into(),
            Step::Verifier => format!("xtask test vm -- {}", VERIFIER_TESTS.join(" ")),
            Step::Dist => "xtask dist".into(),
            Step::Package => "xtask test --full --skip guest:: package".into(),
            Step::Guest => "xtask test --full package -- guest::".into(),
            // The step `dist` proves the release profile, so this one does not optimise the same code again.
            Step::Install => "install remuda-cli --locked --force --debug".into(),
            Step::Client => "build --locked --package remuda-cli --no-default-features".into(),
            Step::UpgradeB91906c | Step::UpgradeE108c77f | Step::UpgradeAb5e4d23 => {
                format!("xtask test --full faults kubernetes -- released::{version}::")
            }
            Step::Chaos => "xtask chaos --minutes 15".into(),
            Step::DistArm64 => "xtask dist --arch arm64".into(),
            Step::Arm64 => "xtask vm --arm64".into(),
            Step::Kernel6_1 | Step::Kernel6_12 | Step::Kernel6_18 => format!("xtask test vm --kernel {version}"),
            Step::Lint => "xtask test unit".into(),
            Step::RoutingMesh => format!("xtask test --full scenarios vm --kernel {}", crate::vm::KERNELS[0]),
            Step::Unit | Step::Network | Step::Faults | Step::Scenarios | Step::Kubernetes => {
                let groups = Group::value_variants().iter().filter(|group| full_step(**group) == Some(self));
                groups.fold("xtask test --full --skip released::".into(), |line, group| format!("{line} {group}"))
            }
        }
    }
}

/// The step that runs a group with `--full`. The groups without one have steps that need other arguments.
fn full_step(group: Group) -> Option<Step> {
    match group {
        Group::Unit => Some(Step::Unit),
        Group::Packets | Group::Net | Group::Engine => Some(Step::Network),
        Group::Faults => Some(Step::Faults),
        Group::Scenarios => Some(Step::Scenarios),
        Group::Kubernetes => Some(Step::Kubernetes),
        Group::Package | Group::Vm => None,
    }
}

#[test]
fn every_kernel_has_a_step() {
    for kernel in crate::vm::KERNELS {
        Step::from_str(&format!("kernel-{kernel}"), false).unwrap();
    }
}

//! What people do and what goes wrong, drawn from the seed.

use remuda_api::resource::Availability;

use super::focus::Focus;
use super::host::Trouble;
use super::operator::Up;
use super::release::Release;
use super::wish::one_in;
use crate::random::Random;

/// Services, hosts and containers are named by their place among those there are.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// `remuda up` of the file after an edit.
    Up(Up),
    Release(Release),
    Restart {
        service: usize,
    },
    RunJob,
    /// Each service gets this many connections in ten seconds from now on.
    Clients {
        rate: u64,
    },
    SwitchEncryption,
    RotateKeys,
    RotateGossipKey,
    AddHooks,
    AddFloatingAddress,
    BlockClient,
    UploadCertificate,
    ConfigureIngress,
    Backup,
    Restore {
        down_ms: u64,
    },
    /// Another server continues from the store at once, with its own clock.
    LeaderChanges {
        ahead_ms: u64,
    },
    Scale {
        service: usize,
        to: u32,
    },
    Stop {
        service: usize,
    },
    Start {
        service: usize,
    },
    RemoveService {
        service: usize,
    },
    RemoveStack,
    Confirm {
        service: usize,
    },
    Undo {
        service: usize,
    },
    Pause {
        service: usize,
    },
    Resume {
        service: usize,
    },
    Availability {
        host: usize,
        to: Availability,
    },
    Label {
        host: usize,
        zone: Option<&'static str>,
    },
    Rebalance,
    HostJoins,
    HostLeaves {
        host: usize,
    },
    Host {
        host: usize,
        trouble: Trouble,
        for_ms: u64,
    },
    /// The stream alone: it is there again soon.
    StreamDrops {
        host: usize,
    },
    Slow {
        host: usize,
        delay_ms: u64,
    },
    ClockOfHost {
        host: usize,
        ahead_ms: u64,
    },
    /// Of the server's machine: it goes by it after its next start.
    ClockOfServer {
        ahead_ms: u64,
    },
    ServerRestarts {
        for_ms: u64,
    },
    ContainerEnds {
        container: usize,
    },
    ContainerSickens {
        container: usize,
    },
    ContainerDeleted {
        container: usize,
    },
}

/// Clocks are up to two days apart.
pub const CLOCK_MAX_MS: u64 = 2 * 24 * 60 * 60 * 1_000;

pub fn rate(random: &mut Random) -> u64 {
    random.pick(&[0, 3, 5, 10, 60])
}

/// Each feature in focus takes a share of the steps.
pub fn draw(focus: Focus, random: &mut Random) -> Step {
    let (service, clients) = (random.range(0, 99) as usize, Step::Clients { rate: rate(random) });
    let (release, undo) = (Step::Release, Step::Undo { service });
    let restore = Step::Restore { down_ms: random.pick(&[500, 20_000]) };
    let features: [(bool, &[Step]); 9] = [
        (focus.has_ingress, &[Step::ConfigureIngress]),
        (focus.has_volumes, &[release(Release::Rename), release(Release::Rename), Step::Restart { service }]),
        (focus.has_sidekicks, &[release(Release::Group), release(Release::Group), release(Release::Sidekick), undo]),
        (focus.has_traffic, &[release(Release::Unreachable), release(Release::Unreachable), clients]),
        (focus.has_jobs, &[release(Release::Job), Step::RunJob]),
        (focus.has_scaling, &[clients, clients, Step::Clients { rate: 0 }]),
        (focus.has_options, &[release(Release::Secrets), Step::AddHooks, Step::Restart { service }]),
        (
            focus.has_network,
            &[
                Step::SwitchEncryption,
                Step::RotateKeys,
                Step::RotateGossipKey,
                Step::AddFloatingAddress,
                Step::BlockClient,
            ],
        ),
        (focus.has_restores, &[Step::UploadCertificate, Step::ConfigureIngress, Step::Backup, restore, restore]),
    ];
    let steps: Vec<Step> = features.iter().filter(|(has, _)| *has).flat_map(|(_, steps)| *steps).copied().collect();
    if one_in(random, 30) {
        return Step::LeaderChanges { ahead_ms: CLOCK_MAX_MS - random.range(0, 3_000) };
    }
    steps.get(random.range(0, steps.len() as u64 + 10) as usize).copied().unwrap_or_else(|| general(random))
}

/// How likely each kind is, together with what it is.
fn general(random: &mut Random) -> Step {
    let any = |random: &mut Random| random.range(0, 99) as usize;
    let (service, host, container) = (any(random), any(random), any(random));
    match random.range(0, 99) {
        0..=24 => {
            Step::Up(Up { is_upgrade: one_in(random, 5), is_pruned: one_in(random, 4), is_forced: one_in(random, 12) })
        }
        25..=31 => Step::Scale { service, to: random.range(0, 6) as u32 },
        32 => Step::Stop { service },
        33..=34 => Step::Start { service },
        35 => Step::RemoveService { service },
        36 if one_in(random, 2) => Step::RemoveStack,
        36..=40 => Step::Confirm { service },
        41..=44 => Step::Undo { service },
        45..=46 => Step::Pause { service },
        47..=50 => Step::Resume { service },
        51..=58 => {
            let to = [Availability::Active, Availability::Active, Availability::Drain, Availability::Pause];
            Step::Availability { host, to: to[random.range(0, 3) as usize] }
        }
        59..=61 => Step::Label { host, zone: [None, Some("a"), Some("b")][random.range(0, 2) as usize] },
        62..=64 => Step::Rebalance,
        65 => Step::HostJoins,
        66 => Step::HostLeaves { host },
        67..=73 => {
            let trouble = [Trouble::Off, Trouble::CutOff { is_heard: true }, Trouble::CutOff { is_heard: false }];
            let for_ms = [random.range(200, 4_000), random.range(4_000, 60_000)][random.range(0, 1) as usize];
            Step::Host { host, trouble: trouble[random.range(0, 2) as usize], for_ms }
        }
        74..=76 => Step::StreamDrops { host },
        77..=79 => Step::Slow { host, delay_ms: [5, 50, 500, 5_000][random.range(0, 3) as usize] },
        80 => Step::ClockOfHost { host, ahead_ms: random.range(0, CLOCK_MAX_MS) },
        81 => Step::ClockOfServer { ahead_ms: random.range(0, CLOCK_MAX_MS) },
        82..=85 => Step::ServerRestarts { for_ms: [random.range(100, 3_000), 30_000][random.range(0, 1) as usize] },
        86..=91 => Step::ContainerEnds { container },
        92..=95 => Step::ContainerSickens { container },
        _ => Step::ContainerDeleted { container },
    }
}

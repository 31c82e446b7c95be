//! The operations and faults of a run, which depend only on its seed.

use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

pub const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// What an operator does on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    UpdateWeb,
    UpdateApi,
    BadRelease,
    ScaleApi,
    RestartIngress,
    RotateKeys,
    Drain,
    RestartAgent,
    RestartServer,
    Surge,
    Restore,
    MoveVolume,
    BackUpVolume,
    FailOver,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    KillAgent,
    KillServer,
    KillEtcd,
    KillDocker,
    KillContainers,
    KillHost,
    PauseAgent,
    PauseServer,
    PauseDocker,
    RefuseConnections,
    CutHost,
    PartitionPair,
    DropInbound,
    BlockWireguard,
    FullDisk,
    BusyCpus,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(untagged, expecting = "not the name of an operation or a fault")]
pub enum Kind {
    Operation(Operation),
    Fault(Fault),
}

/// Operations that are a single request, and can therefore be tried during a fault.
const REQUESTS: [Operation; 8] = {
    use Operation::*;
    [UpdateWeb, UpdateApi, BadRelease, ScaleApi, RestartIngress, RotateKeys, MoveVolume, BackUpVolume]
};
const PROCEDURES: [Operation; 6] = {
    use Operation::*;
    [Drain, RestartAgent, RestartServer, Surge, Restore, FailOver]
};
/// One of these takes away the database's host before a failover.
const HOST_LOSSES: [Fault; 2] = [Fault::CutHost, Fault::KillHost];
const FAULTS: [Fault; 16] = {
    use Fault::*;
    [
        KillAgent,
        KillServer,
        KillEtcd,
        KillDocker,
        KillContainers,
        KillHost,
        PauseAgent,
        PauseServer,
        PauseDocker,
        RefuseConnections,
        CutHost,
        PartitionPair,
        DropInbound,
        BlockWireguard,
        FullDisk,
        BusyCpus,
    ]
};

pub fn all_kinds() -> Vec<Kind> {
    REQUESTS.into_iter().chain(PROCEDURES).map(Kind::Operation).chain(FAULTS.map(Kind::Fault)).collect()
}

/// One step of a run. The fleet has to converge after each. An episode without faults is a planned operation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Episode {
    /// Each with its host. For a failover, the run replaces it with the host of the database.
    pub faults: Vec<(Fault, &'static str)>,
    pub fault_duration: Duration,
    pub operation: Option<(Operation, &'static str)>,
}

/// Endless rounds that have each of `kinds` once. A fault may be joined by another one, and by a request, of `kinds`.
pub fn episodes(seed: u64, kinds: Vec<Kind>) -> impl Iterator<Item = Episode> {
    let (mut random, mut round) = (StdRng::seed_from_u64(seed), Vec::new());
    let faults: Vec<Fault> = FAULTS.into_iter().filter(|fault| kinds.contains(&Kind::Fault(*fault))).collect();
    let requests: Vec<Operation> = REQUESTS.into_iter().filter(|one| kinds.contains(&Kind::Operation(*one))).collect();
    std::iter::from_fn(move || {
        if round.is_empty() {
            round = kinds.clone();
            round.shuffle(&mut random);
        }
        let [host, other_host] = [(); 2].map(|()| HOSTS[random.random_range(0..HOSTS.len())]);
        Some(match round.pop()? {
            Kind::Operation(Operation::FailOver) => Episode {
                faults: vec![(*HOST_LOSSES.choose(&mut random)?, host)],
                operation: Some((Operation::FailOver, host)),
                ..Episode::default()
            },
            Kind::Operation(operation) => Episode { operation: Some((operation, host)), ..Episode::default() },
            Kind::Fault(fault) => {
                let other = faults.choose(&mut random).filter(|other| **other != fault && random.random_bool(0.3));
                let request = requests.choose(&mut random).filter(|_| random.random_bool(0.4));
                Episode {
                    faults: [(fault, host)].into_iter().chain(other.map(|other| (*other, other_host))).collect(),
                    fault_duration: Duration::from_secs(random.random_range(5..=40)),
                    operation: request.map(|request| (*request, host)),
                }
            }
        })
    })
}

fn name(kind: impl Serialize) -> String {
    serde_json::json!(kind).as_str().unwrap_or_default().to_owned()
}

impl fmt::Display for Episode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.fault_duration.as_secs();
        let length = if seconds == 0 { String::new() } else { format!(" for {seconds} s") };
        let faults = self.faults.iter().map(|(fault, host)| format!("{} {host}{length}", name(fault)));
        let operation = self.operation.map(|(operation, host)| match operation {
            Operation::Drain | Operation::RestartAgent | Operation::RestartServer => {
                format!("{} {host}", name(operation))
            }
            _ => name(operation),
        });
        f.write_str(&faults.chain(operation).collect::<Vec<_>>().join(", "))
    }
}

#[test]
fn a_seed_repeats_its_schedule_and_a_round_has_every_kind() {
    let round = |seed| episodes(seed, all_kinds()).take(all_kinds().len()).collect::<Vec<_>>();
    assert_eq!(round(7), round(7));
    assert_ne!(round(7), round(8));
    let first = |episode: &Episode| match episode.faults.first() {
        Some((fault, _)) if !episode.fault_duration.is_zero() => Kind::Fault(*fault),
        _ => Kind::Operation(episode.operation.unwrap().0),
    };
    let kinds: Vec<Kind> = round(7).iter().map(first).collect();
    assert!(all_kinds().iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
}

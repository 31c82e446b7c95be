//! What the dataplane stands on changes under 200 long connections, datagrams and new connections: the build of every
//! agent, and what is pinned.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::disruption::Traffic;
use super::{BACKEND, LIMIT};
use remuda_lab::{netns, wait_for};
use remuda_tests::build::Program;
use remuda_tests::crowd::Crowd;
use remuda_tests::lookup::look_up_within;
use remuda_tests::size::short_or_full;
use remuda_tests::stack::Fleet;
use remuda_tests::{figure, pins};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// Moments of an agent's start: programs are verified, maps copied, links renewed, pins renamed.
const MOMENTS_MS: [u64; 10] = [40, 100, 180, 260, 350, 450, 560, 700, 900, 1200];

/// Every agent in turn is killed, or told to stop, and started from what is installed now; the last host's dies again and
/// again while it takes over.
fn replace_agents(crowd: &mut Crowd) {
    for host in HOSTS {
        if host == "h2" { crowd.fleet.lab.stop(host) } else { crowd.fleet.lab.kill(host) }.unwrap();
        for moment in MOMENTS_MS.into_iter().step_by(short_or_full(4, 1)).filter(|_| host == "h3") {
            crowd.fleet.lab.spawn(host).unwrap();
            super::pass(Duration::from_millis(moment));
            crowd.fleet.lab.kill(host).unwrap();
        }
        crowd.fleet.lab.start(host).unwrap();
        wait_for("the host is ready again", LIMIT, || Ok((crowd.host_states()?[host] == "ready").then_some(())))
            .unwrap();
    }
}

/// Longer than an agent is away: who waits so long in vain was not heard.
const PATIENCE: Duration = Duration::from_secs(20);

/// Asks one question after the other in a container of this host, each once, and waits for its answer; what was lost.
fn ask_patiently(crowd: &Crowd, host: &str, name: &'static str, is_over: &Arc<AtomicBool>) -> JoinHandle<Vec<String>> {
    let (client, is_over, members) = (crowd.client(host).unwrap(), is_over.clone(), crowd.members().unwrap().len());
    let ask = move || {
        let mut lost = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            match look_up_within(name, PATIENCE) {
                Ok(reply) if reply.addresses.len() == members => super::pass(Duration::from_millis(2)),
                other => lost.push(format!("{name}: {other:?}")),
            }
        }
        lost
    };
    std::thread::spawn(move || netns::inside(&client, ask).unwrap())
}

#[test]
fn agents_replaced_by_another_build_and_back_break_nothing() {
    let program = Program::installed("upgrade").unwrap();
    let fleet = Fleet::with_program("f-upgrade", 3, program.path()).unwrap();
    let mut crowd = Crowd::on(fleet, 6, BACKEND, "").unwrap();
    let maps = |crowd: &Crowd| HOSTS.map(|host| pins::layouts(&crowd.fleet.lab, host).unwrap());
    let fresh = maps(&crowd);
    let traffic = Traffic::start(&crowd);
    let is_over = Arc::new(AtomicBool::new(false));
    // The kernel answers the first one, the name server the second.
    let asking = ["h1", "h2"].map(|host| ["web", "tasks.web"].map(|name| ask_patiently(&crowd, host, name, &is_over)));

    let programs = |crowd: &Crowd| pins::program_ids(&crowd.fleet.lab.host("h3").unwrap().bpf_dir).unwrap();
    let old_programs = programs(&crowd);
    program.upgrade().unwrap();
    replace_agents(&mut crowd);
    for (name, id) in programs(&crowd) {
        assert_ne!(old_programs.get(&name), Some(&id), "{name} of the other build was reused");
    }
    for (before, now) in fresh.iter().zip(maps(&crowd)) {
        let changed = now.iter().filter(|(name, layout)| before.get(*name) != Some(layout)).count();
        assert!(changed > 10, "only {changed} maps are of the other build: nothing was proved");
        assert!(now.keys().eq(before.keys()), "{:?}", now.keys());
    }
    program.go_back().unwrap();
    replace_agents(&mut crowd);
    is_over.store(true, Ordering::Relaxed);
    for [of_kernel, of_server] in asking.map(|names| names.map(|asking| asking.join().unwrap())) {
        assert_eq!(of_kernel, Vec::<String>::new());
        assert!(of_server.len() <= 2, "more than was under way when each agent ended: {of_server:?}");
    }
    traffic.judge("agent upgrade and back");
    assert_eq!(maps(&crowd), fresh, "maps are not those of a fresh install");
    super::end(crowd);
}

/// Everything that is pinned below this directory.
fn pinned(dir: &PathBuf) -> BTreeSet<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return BTreeSet::new() };
    let below = |entry: fs::DirEntry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => pinned(&entry.path()),
        _ => BTreeSet::from([entry.path()]),
    };
    entries.flatten().flat_map(below).collect()
}

#[test]
fn what_somebody_unpins_is_pinned_again_and_no_packet_notices() {
    let crowd = super::crowd("f-unpin", 3, 6);
    let root = crowd.fleet.lab.host("h2").unwrap().bpf_dir.clone();
    let whole = pinned(&root);
    let one_of = |dir: &str| whole.iter().find(|pin| pin.starts_with(root.join(dir))).unwrap().clone();
    let traffic = Traffic::start(&crowd);
    let mut longest = Duration::ZERO;
    for victim in [one_of("maps"), one_of("progs"), one_of("links"), root.join("links"), root.clone()] {
        let begin = Instant::now();
        if victim.is_dir() {
            // An agent that pins again before the last file is gone makes this fail: fine.
            let _ = fs::remove_dir_all(&victim);
        } else {
            fs::remove_file(&victim).unwrap();
        }
        wait_for(&format!("{} is back", victim.display()), LIMIT, || Ok((pinned(&root) == whole).then_some(())))
            .unwrap();
        longest = longest.max(begin.elapsed());
    }
    figure::seconds("pins removed by hand: time until they are restored", longest);
    assert!(crowd.fleet.lab.log("h2", 200).contains("unpinned by another process"), "the agent said nothing");

    // What the next agent finds is enough.
    let mut crowd = crowd;
    crowd.fleet.lab.kill("h2").unwrap();
    crowd.fleet.lab.start("h2").unwrap();
    traffic.judge("pins removed by hand");
    super::end(crowd);
}

//! Upgrades a running fleet from each earlier release to this build, under traffic.

mod ab5e4d23;
mod b91906c;
mod e108c77f;
mod protected;

use std::collections::BTreeMap;

use remuda_lab::{process, wait_until};
use remuda_tests::build::Program;
use remuda_tests::crowd::Crowd;

use super::LIMIT;

/// A program file that is the release which `variable` names.
fn installed_release(name: &str, variable: &str) -> Program {
    let released = std::env::var_os(variable).expect("`cargo xtask test --full` builds the release");
    let program = Program::with_other(name, Some(released.into())).unwrap();
    program.upgrade().unwrap();
    program
}

/// Kills a server or an agent of the release, and starts this build in its place.
fn replace(crowd: &mut Crowd, program: &Program, who: &str) {
    let binary = |crowd: &Crowd| std::fs::read_link(format!("/proc/{}/exe", crowd.fleet.lab.pid(who).unwrap()));
    assert_ne!(binary(crowd).unwrap(), program.path(), "{who} already runs this build");
    crowd.fleet.lab.kill(who).unwrap();
    crowd.fleet.lab.start(who).unwrap();
    assert_eq!(binary(crowd).unwrap(), program.path(), "{who} still runs the release");
    let are_ready = || crowd.host_states().is_ok_and(|states| states.values().all(|state| state == "ready"));
    wait_until("all hosts are ready", LIMIT, are_ready).unwrap();
}

fn assert_not_restarted(before: &BTreeMap<String, u32>, now: &BTreeMap<String, u32>) {
    for (container, pid) in before {
        assert!(process::is_alive(*pid) && now[container] == *pid, "{container} was restarted");
    }
}

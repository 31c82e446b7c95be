//! Turns the selected groups into jobs, and prepares what those need.

use super::artifacts::{self, Artifacts, TestProgram};
use super::group::Group;
use super::job::{Job, Lane, TIME_LIMIT, execute_within};
use super::sandbox::Sandbox;
use super::{checks, released};
use crate::{cargo, dist, vm};
use anyhow::{Context, Result, ensure};
use remuda_lab::conda;
use remuda_lab::engine::release::{ENGINE_26, ENGINE_28};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Tests run their long variants if this variable is set.
pub const FULL_ENV: &str = "REMUDA_TEST_FULL";
/// Sizes of the soak tests without `--full`. Each test has its full size as its own default.
const SHORT_FORMS: [(&str, &str); 4] = [
    ("REMUDA_PACKETS", "10000"),
    ("REMUDA_FAULTS_KILLS", "2"),
    ("REMUDA_FAULTS_TURNOVERS", "1"),
    ("REMUDA_CHECKER_CHANGES", "500"),
];
/// The package that the group `package` installs. If it is not set, one is made from the test build.
pub const DEB_ENV: &str = "REMUDA_TEST_DEB";
/// The RPM that goes with it.
pub const RPM_ENV: &str = "REMUDA_TEST_RPM";
/// The image archive that goes with it, for `--full`.
pub const IMAGE_ENV: &str = "REMUDA_TEST_IMAGE";
/// Names the binary that the upgrade tests upgrade to, and that the chaos test and [`LARGE_FLEET_TEST`] run.
pub const BINARY_ENV: &str = "REMUDA_TEST_BINARY";
/// The web UI test with 1,000 hosts. It runs the release build by default, because the test build overloads two cores.
const LARGE_FLEET_TEST: &str = "web_ui::pages_stay_small_in_a_large_fleet";
/// The package test that boots Debian 13 in QEMU.
const GUEST_TEST: &str = "guest::debian_13_";
/// The packet test that loads every eBPF program as usual. Guests run only this one by default, because emulation is slow.
const LOAD_TEST: &str = "load::no_program_costs_the_verifier";
/// That test, and those that load the programs for a kernel without BTF and with the log on.
pub const VERIFIER_TESTS: [&str; 3] =
    [LOAD_TEST, "load::every_program_loads", "log::with_the_log_on_every_program_loads"];
/// The scenarios that need IPVS.
const IPVS_TESTS: &str = "docker::swarm_import::mesh::";
/// The engine tests that run restic.
const RESTIC_TESTS: [&str; 3] = ["copies::backups::", "copies::disks::", "copies::rest::"];
/// Tests that allow no lost packet or missed heartbeat, which a process that waits for the CPU would cause.
const QUIET: [(Group, &str); 12] = [
    (Group::Faults, "agent::e12_"),
    (Group::Faults, "chaos::a_fleet_"),
    (Group::Faults, "disruption::"),
    (Group::Faults, "high_availability::"),
    (Group::Faults, "loss::"),
    (Group::Faults, "released::"),
    (Group::Faults, "server::e10_"),
    (Group::Faults, "updates::"),
    (Group::Faults, "upgrade::"),
    (Group::Package, GUEST_TEST),
    (Group::Scenarios, "scale::"),
    (Group::Scenarios, LARGE_FLEET_TEST),
];
/// Long unit test programs that only compute. They may run beside the quiet tests.
const COMPUTING: [&str; 4] = ["remuda_decide", "compose", "chance", "kubernetes_source"];
/// With `--full`, these jobs take up to an hour of CPU time, and share the cores with other jobs.
const VERY_LONG: [&str; 3] = [GUEST_TEST, " simulation", "::every_backup_of_postgresql_"];
const VERY_LONG_LIMIT: Duration = Duration::from_hours(2);
/// The tests below a module of this name run in one process, where they use the same fleet.
const SHARED_FLEET: &str = "shared_fleet::";

/// What the command line asked for.
#[derive(Clone)]
pub struct Selection {
    pub groups: Vec<Group>,
    pub filter: Vec<String>,
    pub skip: Vec<String>,
    pub is_full: bool,
    /// The guests of the group `vm`. Without any, it only loads the programs on [`vm::VERIFIER_KERNELS`].
    pub kernels: Vec<&'static str>,
}

type Env = Vec<(&'static str, PathBuf)>;

/// The jobs of the selected groups. Those with long tests come first, for the jobs without a recorded duration.
pub fn jobs(selection: &Selection, programs: &[TestProgram]) -> Result<Vec<Job>> {
    use Group::*;
    let mut jobs = Vec::new();
    for group in [Kubernetes, Faults, Engine, Scenarios, Net, Packets, Vm] {
        match group {
            _ if !selection.groups.contains(&group) => {}
            Vm => jobs.extend(guests(selection, programs)?),
            _ => jobs.extend(root_tests(selection, group, suite(programs, group)?)?),
        }
    }
    if selection.is_full {
        jobs.extend(on_newer_engines(selection, programs)?);
        jobs.extend(with_newest_restic(selection, programs)?);
        jobs.extend(with_ipvs(selection, programs)?);
    }
    if selection.groups.contains(&Unit) && selection.filter.is_empty() {
        jobs.extend(checks::of_sources());
    }
    jobs.retain(|job| !selection.skips(&job.name));
    if selection.groups.contains(&Package) {
        let (selection, program) = (selection.clone(), suite(programs, Package)?.clone());
        jobs.push(Job::planning(Package, Lane::Compute, "build", move || root_tests(&selection, Package, &program)));
    }
    jobs.extend(selection.groups.contains(&Unit).then(|| unit_build(selection.clone())));
    Ok(jobs)
}

fn root_tests(selection: &Selection, group: Group, program: &TestProgram) -> Result<Vec<Job>> {
    let env = environment(selection, group)?;
    let job = |(name, tests): (String, Vec<String>)| {
        let build = if selection.is_full { extra_binary(&name)? } else { None };
        Ok(sandboxed(selection, group, &name, program, tests, env.iter().cloned().chain(build).collect()))
    };
    by_process(group, list(program, selection)?).into_iter().map(job).collect()
}

/// Groups the tests that run in one process, by the name of their job.
fn by_process(group: Group, tests: Vec<String>) -> BTreeMap<String, Vec<String>> {
    let mut jobs = BTreeMap::<String, Vec<String>>::new();
    for test in tests {
        let job = match (group, test.split_once(SHARED_FLEET)) {
            // The tests of these two share loaded programs or a Docker engine.
            (Group::Packets | Group::Engine, _) => "all".to_owned(),
            (_, Some((parent, _))) => format!("{parent}{SHARED_FLEET}*"),
            (_, None) => test.clone(),
        };
        jobs.entry(job).or_default().push(test);
    }
    jobs
}

/// Builds the binary or tree that a test of `--full` needs besides the test build, and returns the variable that names it.
fn extra_binary(test: &str) -> Result<Option<(&'static str, PathBuf)>> {
    if test == LARGE_FLEET_TEST && std::env::var_os(BINARY_ENV).is_none() {
        return Ok(Some((BINARY_ENV, dist::Arch::NATIVE.release_binary()?)));
    }
    if test.starts_with(GUEST_TEST) {
        return Ok(Some(("REMUDA_TEST_GUEST", crate::setup::debian_guest()?)));
    }
    released::for_test(test)
}

/// The selected Docker tests once more, with newer engines in place of the installed one.
fn on_newer_engines(selection: &Selection, programs: &[TestProgram]) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    let runs = [(&ENGINE_26, Group::Engine), (&ENGINE_26, Group::Scenarios), (&ENGINE_28, Group::Engine)];
    for (release, group) in runs.into_iter().filter(|(_, group)| selection.groups.contains(group)) {
        let env = [environment(selection, group)?, vec![("PATH", release.path()?.into())]].concat();
        let program = suite(programs, group)?;
        let mut names = list(program, selection)?;
        names.retain(|name| group == Group::Engine || name.starts_with("docker::"));
        for (name, tests) in by_process(group, names) {
            jobs.push(sandboxed(selection, group, &format!("{} {name}", release.name()), program, tests, env.clone()));
        }
    }
    Ok(jobs)
}

/// The selected backup tests once more, with the newest restic of conda-forge in place of the installed one.
fn with_newest_restic(selection: &Selection, programs: &[TestProgram]) -> Result<Option<Job>> {
    if !selection.groups.contains(&Group::Engine) {
        return Ok(None);
    }
    let program = suite(programs, Group::Engine)?;
    let mut names = list(program, selection)?;
    names.retain(|name| RESTIC_TESTS.iter().any(|module| name.starts_with(module)));
    if names.is_empty() {
        return Ok(None);
    }
    let Some(path) = conda::NEWEST_RESTIC.overriding_path()? else {
        println!("not testing the newest restic: micromamba is not installed");
        return Ok(None);
    };
    let env = [environment(selection, Group::Engine)?, vec![("PATH", path.into())]].concat();
    Ok(Some(sandboxed(selection, Group::Engine, "newest restic", program, names, env)))
}

/// The selected tests of Swarm's routing mesh once more, in a guest, because this kernel may lack IPVS.
fn with_ipvs(selection: &Selection, programs: &[TestProgram]) -> Result<Option<Job>> {
    if !(selection.groups.contains(&Group::Scenarios) && selection.groups.contains(&Group::Vm)) {
        return Ok(None);
    }
    let (scenarios, programs) = (suite(programs, Group::Scenarios)?, guest_programs(programs)?);
    let (mut names, path) = (list(scenarios, selection)?, scenarios.path.clone());
    names.retain(|name| name.starts_with(IPVS_TESTS));
    Ok((!names.is_empty()).then(|| {
        Job::new(Group::Vm, Lane::Quiet, "routing mesh", move |mut log| {
            let tests = vm::Tests::Scenarios(&path, &names);
            vm::test(&vm::unpacked(vm::KERNELS[0])?, &programs, tests, |line| drop(writeln!(log, "{line}"))).map(drop)
        })
    }))
}

fn guest_programs(programs: &[TestProgram]) -> Result<vm::Programs> {
    let path = |group| suite(programs, group).map(|program| program.path.clone());
    Ok(vm::Programs { packets: path(Group::Packets)?, net: path(Group::Net)? })
}

impl Selection {
    fn skips(&self, job: &str) -> bool {
        self.skip.iter().any(|text| job.contains(text))
    }

    fn time_limit(&self, job: &str) -> Duration {
        if self.is_full && VERY_LONG.iter().any(|text| job.contains(text)) { VERY_LONG_LIMIT } else { TIME_LIMIT }
    }

    /// Tests that only `--full` runs are marked `#[ignore = "needs --full"]`.
    fn libtest_flags(&self) -> impl Iterator<Item = String> {
        self.is_full.then(|| "--include-ignored".to_owned()).into_iter()
    }

    fn libtest_args(&self) -> Vec<String> {
        self.libtest_flags().chain(self.filter.iter().cloned()).collect()
    }
}

fn environment(selection: &Selection, group: Group) -> Result<Env> {
    let is_missing = |name: &str| std::env::var_os(name).is_none();
    let mut env = vec![("PATH", conda::PEERS.path().into())];
    if selection.is_full {
        env.push((FULL_ENV, "1".into()));
    } else {
        env.extend(
            SHORT_FORMS.into_iter().filter(|(name, _)| is_missing(name)).map(|(name, size)| (name, size.into())),
        );
    }
    if group == Group::Package && is_missing(DEB_ENV) {
        env.push((DEB_ENV, dist::test_package()?));
        env.push((RPM_ENV, dist::test_rpm()?));
        if selection.is_full {
            env.push((IMAGE_ENV, dist::test_image()?));
        }
    }
    Ok(env)
}

pub fn suite(programs: &[TestProgram], group: Group) -> Result<&TestProgram> {
    let found = programs.iter().find(|program| program.needs_root && program.name == group.to_string());
    found.with_context(|| format!("cargo built no test program `{group}`"))
}

fn list(program: &TestProgram, selection: &Selection) -> Result<Vec<String>> {
    let text = cargo::output(Command::new(&program.path).args(["--list", "--format=terse"]).args(&selection.filter))?;
    let names: Vec<String> = text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect();
    ensure!(!names.is_empty() || !selection.filter.is_empty(), "the test program `{}` has no tests", program.name);
    // A skipped test must not cause the build of an earlier release.
    Ok(names.into_iter().filter(|name| !selection.skips(name)).collect())
}

fn sandboxed(
    selection: &Selection,
    group: Group,
    name: &str,
    program: &TestProgram,
    tests: Vec<String>,
    env: Env,
) -> Job {
    let lane = match group {
        Group::Packets | Group::Engine => Lane::Compute,
        Group::Kubernetes => Lane::Quiet,
        _ if QUIET.iter().any(|(quiet, module)| *quiet == group && name.starts_with(module)) => Lane::Quiet,
        _ => Lane::Shared,
    };
    let serial = (tests.len() > 1).then(|| "--test-threads=1".to_owned());
    let args: Vec<String> =
        selection.libtest_flags().chain(serial).chain(["--exact".to_owned()]).chain(tests).collect();
    let (program, limit) = (program.clone(), selection.time_limit(name));
    Job::new(group, lane, name, move |mut log| {
        let sandbox = Sandbox::new()?;
        let mut command = sandbox.command(&program.path)?;
        let result = execute_within(limit, command.args(args).envs(env).current_dir(&program.package_dir), log);
        writeln!(log, "CPU time: {:.1?}", sandbox.cpu_time().unwrap_or_default())?;
        result
    })
}

/// Compiles the unit tests with the CPU time that the other groups leave idle, or else without a fleet beside it.
fn unit_build(selection: Selection) -> Job {
    let mut build = artifacts::everything();
    let cgroup = (selection.groups != [Group::Unit]).then(Sandbox::new).and_then(Result::ok);
    let is_idle = cgroup.as_ref().is_some_and(|cgroup| cgroup.run_when_idle(&mut build).is_ok());
    Job::planning(Group::Unit, if is_idle { Lane::Idle } else { Lane::Quiet }, "build", move || {
        let artifacts = artifacts::build(&mut build)?;
        drop(cgroup);
        Ok(unit(&selection, &artifacts, &environment(&selection, Group::Unit)?))
    })
}

fn unit(selection: &Selection, artifacts: &Artifacts, env: &Env) -> Vec<Job> {
    let job = |program: &TestProgram| {
        let mut command = Command::new(&program.path);
        command.args(selection.libtest_args()).envs(env.clone()).current_dir(&program.package_dir);
        command.env("CARGO_MANIFEST_DIR", &program.package_dir);
        let package = program.package_dir.strip_prefix(cargo::root()).unwrap_or(&program.package_dir);
        let name = format!("{} {}", package.display(), program.name);
        let is_computing = COMPUTING.contains(&program.name.as_str());
        let lane = if is_computing { Lane::Compute } else { Lane::Shared };
        command.args(is_computing.then_some("--test-threads=1"));
        let limit = selection.time_limit(&name);
        Job::new(Group::Unit, lane, &name, move |log| execute_within(limit, &mut command, log))
    };
    let mut jobs: Vec<Job> = artifacts.programs.iter().filter(|program| !program.needs_root).map(job).collect();
    if selection.filter.is_empty() {
        jobs.extend(checks::after_build(artifacts.lint_findings.clone(), selection.is_full));
    }
    jobs.retain(|job| !selection.skips(&job.name));
    jobs
}

fn guests(selection: &Selection, programs: &[TestProgram]) -> Result<Vec<Job>> {
    let programs = guest_programs(programs)?;
    let job = |series: &'static str, filter: Vec<String>| {
        let programs = programs.clone();
        Job::new(Group::Vm, Lane::Compute, &format!("kernel {series}"), move |mut log| {
            let tests = vm::Tests::matching(&filter);
            vm::test(&vm::unpacked(series)?, &programs, tests, |line| drop(writeln!(log, "{line}"))).map(drop)
        })
    };
    let is_unfiltered = selection.filter.is_empty();
    if selection.kernels.is_empty() {
        let kernels = vm::VERIFIER_KERNELS.into_iter().filter(|_| is_unfiltered);
        return Ok(kernels.map(|series| job(series, vec![LOAD_TEST.to_owned()])).collect());
    }
    let arm64 =
        Job::new(Group::Vm, Lane::Compute, "arm64", |mut log| vm::test_arm64(|line| drop(writeln!(log, "{line}"))));
    let kernels = selection.kernels.iter().map(|series| job(series, selection.filter.clone()));
    let has_arm64 = selection.is_full && is_unfiltered && selection.kernels == vm::KERNELS;
    Ok(kernels.chain(has_arm64.then_some(arm64)).collect())
}

#[test]
fn only_the_tests_of_one_shared_fleet_run_in_one_process() {
    let tests = ["a::b", "docker::shared_fleet::c", "shared_fleet::d::e", "shared_fleet::f"].map(str::to_owned);
    let jobs = by_process(Group::Scenarios, tests.to_vec());
    let sizes: Vec<_> = jobs.iter().map(|(name, tests)| (name.as_str(), tests.len())).collect();
    assert_eq!(sizes, [("a::b", 1), ("docker::shared_fleet::*", 1), ("shared_fleet::*", 2)]);
}

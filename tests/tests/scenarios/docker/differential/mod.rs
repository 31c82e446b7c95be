//! Runs the same socket and resolver behaviours on a Docker bridge network and on a fleet, and compares the results.
//!
//! Containers only sleep, and the test opens the sockets in their network namespaces. Every difference needs an entry in
//! [`known`] and a row in `docs/reference/differences-from-docker.md`.

mod balance;
mod cases;
mod datagrams;
mod dns;
mod fleet;
mod image;
mod known;
mod names;
mod paths;
mod reference;
mod route;
mod streams;
mod system;
mod upstream;

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};
use remuda_lab::Families;
use remuda_tests::figure;

use self::cases::Case;
use self::fleet::{Policy, Transport};
use self::system::{Family, System};

type Mode = (Transport, Policy);

#[test]
fn programs_see_only_the_documented_differences_from_docker() -> Result<()> {
    compare("diff", Families::Dual, &[(Transport::Tunnel, Policy::Off), (Transport::Tunnel, Policy::On)]).map(drop)
}

#[test]
#[ignore = "needs --full"]
fn every_transport_has_exactly_the_documented_differences() -> Result<()> {
    let Some(seen) = compare("diff-all", Families::Dual, &ALL_MODES)? else { return Ok(()) };
    let stale: Vec<&str> = known::tested_rows().into_iter().filter(|row| !seen.contains(row)).collect();
    ensure!(stale.is_empty(), "these rows of {} no longer differ; remove them: {stale:?}", known::PAGE);
    Ok(())
}

/// Such a fleet loads other programs, and answers names differently.
#[test]
#[ignore = "needs --full"]
fn a_fleet_without_ipv6_has_no_further_differences() -> Result<()> {
    compare("diff-ipv4", Families::Ipv4, &ALL_MODES).map(drop)
}

/// Each mode differs from the previous one in one setting.
const ALL_MODES: [Mode; 6] = [
    (Transport::Tunnel, Policy::Off),
    (Transport::Tunnel, Policy::On),
    (Transport::Native, Policy::On),
    (Transport::Native, Policy::Off),
    (Transport::WireGuard, Policy::Off),
    (Transport::WireGuard, Policy::On),
];

/// Fails on a difference that is not documented. Returns the rows that were seen, or `None` if Docker cannot run.
fn compare(name: &str, families: Families, modes: &[Mode]) -> Result<Option<BTreeSet<&'static str>>> {
    let began = Instant::now();
    known::check_page()?;
    upstream::replace_resolv_conf()?;
    let Some(mut site) = fleet::Site::start(name, families)? else { return Ok(None) };
    let upstreams = upstream::Upstreams::start(&site.fleet.lab)?;
    let image = image::archive()?;
    let (docker, remuda) = std::thread::scope(|scope| {
        let docker = scope.spawn(|| reference::start(&site.fleet.lab, families, &image));
        let remuda = site.deploy(&image);
        (docker.join().expect("no panic"), remuda)
    });
    let (docker, remuda) = (docker?, remuda?);
    let families = if families == Families::Dual { &[Family::V4, Family::V6][..] } else { &[Family::V4] };
    [&docker, &remuda].into_iter().try_for_each(|system| paths::wait_until_open(system, families))?;
    figure::seconds("differential: start", began.elapsed());

    let cases = cases::all(families);
    let observe =
        |case: &Case| case.observe(&docker, known::find(case).any(|known| known.docker.contains(&route::SILENCE)));
    let expected: Vec<String> = cases.iter().map(observe).collect();
    let external = cases.iter().zip(&expected).find(|(case, _)| case.behaviour == "external name").map(|found| found.1);
    ensure!(external.is_some_and(|found| found.contains("198.51.100.53")), "the upstream does not work: {external:?}");
    figure::seconds("differential: start and Docker", began.elapsed());
    names::check_large_burst(&remuda)?;
    let mut findings = Findings::default();
    for &mode in modes {
        let began = Instant::now();
        site.switch_to(mode, &remuda)?;
        for (case, expected) in cases.iter().zip(&expected) {
            findings.check(mode, case, expected, &remuda);
        }
        names::check_policy_of_own_upstream(&remuda, &upstreams, mode.1)?;
        figure::seconds(&format!("differential: {} cases in {mode:?}", cases.len()), began.elapsed());
    }
    ensure!(findings.errors.is_empty(), "not listed in {}:\n{}", known::PAGE, findings.errors.join("\n"));
    if families.contains(&Family::V6) {
        balance::check(&remuda)?;
    }
    Ok(Some(findings.rows))
}

#[derive(Default)]
struct Findings {
    rows: BTreeSet<&'static str>,
    errors: Vec<String>,
}

impl Findings {
    fn check(&mut self, mode: Mode, case: &Case, docker: &str, system: &System) {
        let remuda = case.observe(system, known::find(case).any(|known| known.remuda.contains(&route::SILENCE)));
        let line = format!("{mode:?} {case}: Docker: {docker}; Remuda: {remuda}");
        println!("{line}");
        if let Some(known) = known::find(case).find(|known| known.explains(docker, &remuda)) {
            self.rows.insert(known.row);
        } else if docker != remuda
            || [route::SILENCE, cases::ERROR, "corrupt"].iter().any(|bad| docker.starts_with(bad))
        {
            // A case that fails on both systems proves nothing.
            self.errors.push(line);
        }
    }
}

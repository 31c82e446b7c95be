//! A fleet with every feature on, under a random [`schedule`] of [`operations`] and [`faults`]. Its [`clients`] record a
//! [`history`], which the [`checker`] verifies. `cargo xtask chaos` runs this test with its own settings.

mod checker;
mod clients;
mod faults;
mod history;
mod operations;
mod resources;
mod schedule;
mod site;
mod volumes;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::build::under_test;
use remuda_tests::capture::Capture;
use remuda_tests::stack::text;

use self::clients::{API, Clients, DATABASE, NO_SERVER, Page, Psql};
use self::history::{EpisodeRecord, Recorder};
use self::schedule::{Episode, HOSTS, Kind, Operation};
use self::site::{CLIENT_IPV6, DATABASE_HOSTS, Site, server_on};

/// After this, an operation or a recovery is stuck.
const LIMIT: Duration = Duration::from_secs(180);
const WAIT: &str = "--timeout=3m";
const INGRESS: &str = "remuda-ingress/proxy";
/// The fleet has converged when it has had no problem and no failed request for this long.
const CALM_S: f64 = 3.0;
const VIOLATIONS_SHOWN: usize = 10;
/// Without `REMUDA_CHAOS_MINUTES`, the run has one round of each of these. A fault is combined only with its own round.
const SHORT_RUN: [&str; 2] = ["update-web,kill-host", "move-volume"];

#[test]
fn a_fleet_with_every_feature_passes_all_checks() -> Result<()> {
    if let Err(reason) = remuda_lab::engine::check() {
        remuda_lab::skip(&reason);
        return Ok(());
    }
    let (seed, minutes) = (super::number("REMUDA_CHAOS_SEED").unwrap_or(1), super::number("REMUDA_CHAOS_MINUTES"));
    let parse = |name: &str| serde_json::from_value::<Kind>(name.into()).with_context(|| format!("--only {name}"));
    let parse_all = |names: &str| names.split(',').map(parse).collect::<Result<Vec<_>>>();
    let rounds = match env::var("REMUDA_CHAOS_ONLY") {
        Ok(names) => vec![parse_all(&names)?],
        Err(_) if minutes.is_some() => vec![schedule::all_kinds()],
        Err(_) => SHORT_RUN.into_iter().map(parse_all).collect::<Result<_>>()?,
    };
    let has = |operation| rounds.concat().contains(&Kind::Operation(operation));
    let count = |kinds: &[Kind]| if minutes.is_some() { usize::MAX } else { kinds.len() };
    let episodes = rounds.iter().flat_map(|kinds| schedule::episodes(seed, kinds.clone()).take(count(kinds)));

    println!("seed {seed}: starting three hosts with Docker and a server each");
    let site = Site { has_standby: has(Operation::FailOver), ..Site::up(under_test())? };
    if has(Operation::BackUpVolume) {
        volumes::add_target(&site)?;
    }
    let mut run = Run { site, recorder: Arc::new(Recorder::start()), web_version_min: 1 };
    let outcome = run.all(episodes, minutes.map_or(f64::MAX, |m| m as f64 * 60.0));
    let saved = run.save(&Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("../chaos/seed-{seed}")));
    let violations = run.report(outcome.is_ok());
    println!("the history and the logs are in {}", saved?.display());
    outcome?;
    ensure!(violations == 0, "seed {seed} has {violations} violations");
    Ok(())
}

struct Run {
    site: Site,
    recorder: Arc<Recorder>,
    /// The version of the last planned update. An update during a fault may be rejected or rolled back.
    web_version_min: u32,
}

impl Run {
    fn all(&mut self, episodes: impl Iterator<Item = Episode>, duration_s: f64) -> Result<()> {
        self.recorder.history().resources[0] = resources::count(&self.site.fleet.lab)?;

        let lab = &self.site.fleet.lab;
        let capture = Capture::start(&lab.netns("switch")?, &[lab.state.client.ip.parse()?, CLIENT_IPV6.into()])?;
        self.site.cli.run(&["ingress", "enable", "--no-acme"])?;
        self.site.deploy_guest("--detach")?;
        self.site.allow_database_on(DATABASE_HOSTS[0])?;
        self.site.deploy_shop(WAIT)?;
        self.site.allow_database_on(DATABASE_HOSTS[1])?;
        self.site.cli.run(&["wait", "guest", WAIT])?;
        let psql = Psql::new(&self.site)?;
        wait_for("PostgreSQL accepts connections", LIMIT, || psql.run("SELECT 1").map(Some))?;
        let clients = Clients::start(&self.site, &self.recorder)?;
        self.converge(false)?;

        let end_s = self.recorder.now_s() + duration_s;
        for episode in episodes {
            if self.recorder.now_s() >= end_s || !self.episode(episode)? {
                break;
            }
        }
        drop(clients);
        Page::idle(&self.site).get().context("the idle service does not wake")?;
        self.recorder.history().clear_frames = capture.marked(LIMIT)?;
        let secrets = wait_for("the secrets are read", LIMIT, || self.site.fleet.list(&["secret", "ls"]).map(Some))?;
        let secrets = secrets.iter().map(|secret| text(secret, "name").to_owned()).collect();
        let rows = wait_for("the rows are read", LIMIT, || psql.keys().map(Some))?;
        for (name, present) in [(API, secrets), (DATABASE, rows)] {
            let mut history = self.recorder.history();
            let store = history.stores.get_mut(name).with_context(|| format!("the {name} accepted no write"))?;
            store.present = Some(present);
        }
        self.probe_denied_pages_without_policy()?;
        self.remove_stacks()?;

        // Verify that the capture detects clear text.
        self.site.cli.run(&["env", "set", "encryption=off"])?;
        self.site.deploy_guest(WAIT)?;
        let (page, clear_frames) = (Page::new(&self.site, 8082), self.recorder.history().clear_frames);
        wait_for("the capture detects clear text", LIMIT, || {
            (0..10).try_for_each(|_| page.get().map(drop))?;
            Ok((capture.marked(LIMIT)? > clear_frames).then_some(()))
        })
    }

    /// Returns whether the fleet has converged afterwards.
    fn episode(&mut self, mut episode: Episode) -> Result<bool> {
        let is_failover = matches!(episode.operation, Some((Operation::FailOver, _)));
        if is_failover {
            episode.faults[0].1 = volumes::await_standby(&self.site)?;
        }
        let (name, start_s, is_planned) = (episode.to_string(), self.recorder.now_s(), episode.faults.is_empty());
        println!("{start_s:5.0} s  {name}");
        let mut causes: Vec<_> = episode.faults.iter().flat_map(|(fault, host)| faults::causes(*fault, host)).collect();
        if episode.operation.is_some_and(|(operation, _)| operation == Operation::Restore) {
            causes.extend([NO_SERVER, "resync-pending", "no-leader"].map(str::to_owned));
        }
        let begin =
            |(fault, host): &(_, &str)| faults::begin(&self.site.fleet.lab, *fault, host, episode.faults.len() == 1);
        let guards = episode.faults.iter().map(begin).collect::<Result<Vec<_>>>()?;
        let healing_s = self.recorder.now_s() + episode.fault_duration.as_secs_f64();
        let operation_error = episode.operation.and_then(|(operation, host)| {
            let done = operations::run(&mut self.site, &self.recorder, operation, host, is_planned);
            if is_planned && done.is_ok() && operation == Operation::UpdateWeb {
                self.web_version_min = self.site.web_version;
            }
            done.err().map(|error| format!("{error:#}"))
        });
        sleep(Duration::from_secs_f64((healing_s - self.recorder.now_s()).max(0.0)));
        drop(guards);
        let healed_s = self.recorder.now_s();
        let restarted = if is_planned { Ok(()) } else { faults::restart_services(&mut self.site.fleet.lab) };
        let may_pause = !is_planned && matches!(episode.operation, Some((Operation::RestartIngress, _)));
        let converged = restarted.and_then(|()| {
            // Other requests may be rejected during a fault, but a failover exists for it.
            ensure!(!is_failover || operation_error.is_none(), "the failover failed: {operation_error:?}");
            if let Some((operation, _)) = episode.operation {
                volumes::follow_up(&self.site, &self.recorder, operation, start_s)?;
            }
            self.converge(may_pause)
        });
        let convergence_error = converged.err().map(|error| format!("{error:#}"));
        let (end_s, has_converged) = (self.recorder.now_s(), convergence_error.is_none());
        self.recorder.history().episodes.push(EpisodeRecord {
            name,
            is_planned,
            causes,
            start_s,
            healed_s,
            end_s,
            operation_error,
            convergence_error,
        });
        Ok(has_converged)
    }

    /// With `may_pause`, a fault may have failed a new container of the ingress. Its update then waits for the operator,
    /// and is resumed once.
    fn converge(&self, mut may_pause: bool) -> Result<()> {
        let since_s = self.recorder.now_s();
        wait_for("the fleet converges", LIMIT, || {
            sleep(Duration::from_millis(200));
            if may_pause && self.has_problem(&format!("update-paused:{INGRESS}")) {
                self.site.cli.run(&["rollout", "resume", INGRESS])?;
                println!("{:5.0} s  resumed the paused update of {INGRESS}", self.recorder.now_s());
                may_pause = false;
            }
            self.is_calm(since_s)?;
            let page = Page::new(&self.site, 8080).get()?;
            let version: u32 = page.split_whitespace().last().unwrap_or_default().parse()?;
            ensure!(version >= self.web_version_min, "web has version {version}, not {}", self.web_version_min);
            Ok(Some(()))
        })
    }

    /// Whether the latest `status` has reported this problem.
    fn has_problem(&self, id: &str) -> bool {
        let history = self.recorder.history();
        history.statuses.last().is_some_and(|status| status.problems.iter().any(|problem| problem.id == id))
    }

    /// Whether `status` and the clients have been fine for a while, counted from `since_s` at the earliest.
    fn is_calm(&self, since_s: f64) -> Result<()> {
        let (history, calm_s) = (self.recorder.history(), self.recorder.now_s() - CALM_S);
        let first = history.statuses.iter().rposition(|status| (since_s..calm_s).contains(&status.start_s));
        let statuses = &history.statuses[first.context("status has not run yet")?..];
        let problems = statuses.iter().flat_map(|status| &status.problems);
        let problems: Vec<_> = problems.filter(|problem| !problem.is_lasting()).collect();
        ensure!(problems.is_empty(), "{:?}", statuses.last().map(|status| &status.problems));
        for (name, client) in &history.clients {
            let last = client.requests.last().with_context(|| format!("client {name} has not run yet"))?;
            ensure!(!client.has_spare_replica || last.start_s >= calm_s, "client {name} is waiting");
            // Its failure would otherwise be attributed to the next episode.
            ensure!(client.pending_s.is_none_or(|start_s| start_s >= since_s), "client {name} has an older request");
            let recent = client.requests.iter().rev().take_while(|request| request.end_s >= calm_s).chain([last]);
            let error = recent.filter_map(|request| request.error.as_ref()).next();
            ensure!(error.is_none(), "client {name}: {error:?}");
        }
        Ok(())
    }

    /// Shows that it was the policy that stopped the guest.
    fn probe_denied_pages_without_policy(&self) -> Result<()> {
        self.site.cli.run(&["env", "set", "policy_mode=audit"])?;
        for page in clients::denied_pages(&self.site)? {
            wait_for("the guest connects without a policy", LIMIT, || page.get().map(Some))?;
        }
        self.site.cli.run(&["env", "set", "policy_mode=enforce"]).map(drop)
    }

    fn remove_stacks(&self) -> Result<()> {
        self.site.cli.run(&["ingress", "disable"])?;
        self.site.cli.run(&["down", "guest", "--detach"])?;
        self.site.cli.run(&["down", "shop", WAIT])?;
        self.site.cli.run(&["volume", "rm", volumes::VOLUME])?;
        // A pair that a fault has moved to IPv6 stays there, and needs map entries for that.
        self.site.cli.run(&["host", "reset-mtu"])?;
        // The checker reports what is left after the limit.
        let _ = wait_for("nothing is left", LIMIT / 3, || {
            sleep(Duration::from_millis(500));
            let mut history = self.recorder.history();
            history.resources[1] = resources::count(&self.site.fleet.lab)?;
            Ok(checker::leaks(&history).is_empty().then_some(()))
        });
        let after = resources::count(&self.site.fleet.lab)?;
        self.recorder.history().resources[1] = after;
        Ok(())
    }

    /// Returns the directory's path.
    fn save(&self, directory: &Path) -> Result<PathBuf> {
        fs::create_dir_all(directory)?;
        let (lab, mut history) = (&self.site.fleet.lab, self.recorder.history());
        // The first server and its agent share a log.
        for who in HOSTS[1..].iter().map(|host| (*host).to_owned()).chain(HOSTS.map(server_on)) {
            let log = lab.log(&who, usize::MAX);
            ensure!(log.contains("INFO"), "{who} has no log");
            history
                .panics
                .extend(log.lines().filter(|line| line.contains("panicked")).map(|line| format!("{who}: {line}")));
            fs::write(directory.join(format!("{who}.log")), log)?;
        }
        for listing in ["events", "ps"] {
            fs::write(directory.join(format!("{listing}.txt")), self.site.cli.output(&[listing])?.stdout)?;
        }
        fs::write(directory.join("history.json"), serde_json::to_vec(&*history)?)?;
        Ok(directory.canonicalize()?)
    }

    /// Prints the result of each check, and returns the number of violations.
    fn report(&self, is_complete: bool) -> usize {
        let history = self.recorder.history();
        let requests = history.clients.values().flat_map(|client| &client.requests);
        let failed = requests.clone().filter(|request| request.error.is_some()).count();
        let writes: usize = history.stores.values().map(|store| store.acknowledged.len()).sum();
        let (episodes, requests) = (history.episodes.len(), requests.count());
        println!("{episodes} episodes, {writes} acknowledged writes, {requests} requests of which {failed} failed");
        let (mut count, passed) = (0, if is_complete { "ok" } else { "unknown" });
        for (name, check) in checker::CHECKS {
            let violations = check(&history);
            println!("{:7} {name}", if violations.is_empty() { passed } else { "FAILED" });
            violations.iter().take(VIOLATIONS_SHOWN).for_each(|violation| println!("        {violation}"));
            if violations.len() > VIOLATIONS_SHOWN {
                println!("        and {} more", violations.len() - VIOLATIONS_SHOWN);
            }
            count += violations.len();
        }
        count
    }
}

//! Does the operations of the schedule, with the commands that the manual gives for them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::{process, wait_for};

use super::clients::{API, Page};
use super::faults::processes;
use super::history::Recorder;
use super::schedule::{HOSTS, Operation};
use super::site::{Site, server_on};
use super::{INGRESS, LIMIT, WAIT, volumes};

/// How long a host stays drained, or a process stopped.
const MAINTENANCE: Duration = Duration::from_secs(5);
/// Together they exceed the 33 requests per second at which `web` grows, even if each request takes 400 ms.
const SURGE_CLIENTS: usize = 24;
const SURGE_PAUSE: Duration = Duration::from_millis(250);

/// Replacements in the shop's file that break `web`: its health check, its published port, its route and its program.
const MISTAKES: [(&str, &str); 4] = [
    ("tls: false}\n      health_check: *check", "tls: false}\n      health_check: {port: 8, interval: 500}"),
    ("\"8080:80\"", "\"8080:8\""),
    ("port: 80, tls: false", "port: 8, tls: false"),
    ("  web:\n", "  web:\n    entrypoint: [\"false\"]\n"),
];

/// With `is_planned`, it waits until the operation has finished.
pub fn run(site: &mut Site, recorder: &Recorder, operation: Operation, host: &str, is_planned: bool) -> Result<()> {
    let (cli, wait) = (site.cli.clone(), if is_planned { WAIT } else { "--detach" });
    let remuda = |args: &[&str]| cli.run(args).map(drop);
    match operation {
        Operation::UpdateWeb => {
            site.web_version += 1;
            site.deploy_shop(wait)
        }
        Operation::UpdateApi => {
            site.api_version += 1;
            site.deploy_shop(wait)
        }
        Operation::BadRelease if is_planned => MISTAKES.iter().try_for_each(|mistake| release(site, *mistake)),
        Operation::BadRelease => {
            site.bad_releases += 1;
            site.deploy_shop_with(MISTAKES[site.bad_releases % MISTAKES.len()], wait)
        }
        Operation::ScaleApi => ["shop/api=4", "shop/api=2"].iter().try_for_each(|to| remuda(&["scale", to, wait])),
        Operation::RestartIngress => remuda(&["restart", INGRESS, wait]),
        Operation::RotateKeys if is_planned => remuda(&["encryption", "rotate"]),
        Operation::RotateKeys => remuda(&["encryption", "rotate", "--detach"]),
        Operation::Drain => {
            let drained = remuda(&["host", "drain", "--yes", host, WAIT]);
            sleep(MAINTENANCE);
            remuda(&["host", "activate", host])?;
            drained.and_then(|()| remuda(&["rebalance"]))
        }
        Operation::RestartAgent => restart(site, host),
        Operation::RestartServer => restart(site, &server_on(host)),
        Operation::Surge => surge(site),
        Operation::Restore => restore(site, recorder),
        Operation::MoveVolume => volumes::start_move(site, is_planned),
        Operation::BackUpVolume => volumes::start_backup(site, is_planned),
        Operation::FailOver => volumes::fail_over(site, recorder),
    }
}

fn release(site: &Site, mistake: (&str, &str)) -> Result<()> {
    let error = site.deploy_shop_with(mistake, WAIT).err().with_context(|| format!("{mistake:?} was deployed"))?;
    ensure!(error.to_string().contains("the update of shop/web was rolled back"), "{mistake:?}: {error}");
    Ok(())
}

fn restart(site: &mut Site, who: &str) -> Result<()> {
    site.fleet.lab.stop(who)?;
    sleep(MAINTENANCE);
    site.fleet.lab.start(who)
}

/// Sends requests through the ingress until `web` has grown, and waits until it has shrunk again.
fn surge(site: &Site) -> Result<()> {
    let (page, is_over) = (Page::new(site, 80), AtomicBool::new(false));
    let replicas = || site.fleet.containers().map(|all| all.iter().filter(|one| one["service"] == "web").count());
    let client = || -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            page.get().context("a request of the surge failed")?;
            sleep(SURGE_PAUSE);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..SURGE_CLIENTS).map(|_| scope.spawn(client)).collect();
        let grown = wait_for("web grows", LIMIT, || Ok((replicas()? > 3).then_some(())));
        is_over.store(true, Ordering::Relaxed);
        clients.into_iter().try_for_each(|client| client.join().expect("a client does not panic")).and(grown)
    })?;
    wait_for("web shrinks", LIMIT, || Ok((replicas()? == 3).then_some(())))
}

/// Loses all servers some writes after a backup, restores the first, and joins the others again.
fn restore(site: &mut Site, recorder: &Recorder) -> Result<()> {
    let lab = &mut site.fleet.lab;
    let (backup, data_dir) = (lab.dir().join("fleet.backup"), lab.dir().join(HOSTS[0]));
    let (backup, data_dir) = (backup.display().to_string(), data_dir.display().to_string());
    site.cli.run(&["backup", "--force", &backup])?;
    sleep(MAINTENANCE);
    for host in HOSTS {
        let etcd = processes(lab, host, |program| program.ends_with("etcd"))?;
        process::kill_all(&[vec![lab.pid(&server_on(host))?], etcd].concat());
    }
    lab.output(HOSTS[0], &[&site.options.remuda.display().to_string(), "restore", &backup, "--data-dir", &data_dir])?;
    lab.spawn("server")?;
    let report = wait_for("the server has resumed", LIMIT, || {
        let report = site.cli.run(&["resync", "status", "-o", "json"])?;
        let state = serde_json::from_str::<serde_json::Value>(&report)?["state"].take();
        ensure!(state == "resumed", "{report}");
        Ok(Some(report))
    })?;
    let mut history = recorder.history();
    let store = history.stores.entry(API).or_default();
    store.reported_lost.extend(store.acknowledged.keys().filter(|key| report.contains(*key)).cloned());
    drop(history);
    site.cli.run(&["resync", "keep", "--all"])?;
    lab.replace_further_servers(&site.options)
}

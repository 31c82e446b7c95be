//! `bench volumes`: the downtime and the speed of `remuda volume move`, beside tar and plain rsync.

mod client;

use self::client::downtime;
use super::report::Report;
use crate::apt::{self, Package};
use crate::{cargo, setup};
use anyhow::{Context, Result, ensure};
use remuda_lab::{Lab, Options, engine, netns, process, wait_for};
use serde_json::Value;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

const LAB: &str = "bench-volumes";
const ROUNDS: usize = 3;
const VOLUME: &str = "app_data";
const STACK: &str = "services:\n  web:\n    image: localhost/web\n    ports: ['8081:80']\n    volumes: ['data:/data']\n\
                     volumes: {data: {}}\n";
/// 5 GB in all. The first ten files change.
const FILES: usize = 500;
const FILE_BYTES: usize = 10_000_000;
const CHANGING_FILES: usize = 10;
const SMALL_FILES: [(usize, &str); 2] = [(100_000, "100,000"), (1_000_000, "1,000,000")];
const LIMIT: Duration = Duration::from_secs(120);

const MOVE_DOWN: &str = "downtime: remuda volume move";
const TAR_DOWN: &str = "downtime: stop, tar and start";
const MOVE_SPEED: &str = "all live passes: remuda volume move";
const RSYNC_SPEED: &str = "first copy: plain rsync";

pub fn run() -> Result<()> {
    setup::engine()?;
    apt::install(&[
        Package::new("rsync", "rsync", "bench volumes"),
        Package::new("netcat-openbsd", "nc.openbsd", "bench volumes: the tar pipe"),
    ])?;
    engine::check().map_err(anyhow::Error::msg)?;
    cargo::build_whoami()?;
    Lab::down(LAB)?;
    let site = Site::up()?;
    let mut report = Report::new("volumes");
    let (from, to) = site.hosts()?;
    fill(&site.path(from)?)?;
    for round in 0..ROUNDS {
        println!("round {} of {ROUNDS}", round + 1);
        let speed = |took: Duration| (FILES * FILE_BYTES) as f64 / 1e6 / took.as_secs_f64();
        report.sample(RSYNC_SPEED, "MB/s", speed(site.rsync(from, to)?));
        let (down, first_copy) = site.with_client(from, || site.move_to(to))?;
        report.sample(MOVE_SPEED, "MB/s", speed(first_copy));
        report.sample(MOVE_DOWN, "s", down.as_secs_f64());
        site.remove_old_copies()?;
        report.sample(TAR_DOWN, "s", site.stop_tar_and_start(to, from)?.as_secs_f64());
    }
    report.ratio("downtime: remuda / stop, tar and start", MOVE_DOWN, TAR_DOWN);
    report.ratio("speed: all live passes of remuda / first copy of plain rsync", MOVE_SPEED, RSYNC_SPEED);
    (0..FILES)
        .try_for_each(|number| fs::remove_file(site.path(from)?.join(number.to_string())).context("removing a file"))?;
    small_files(&site, &mut report)?;
    report.print();
    report.save()
}

fn fill(dir: &Path) -> Result<()> {
    let mut content = vec![0; FILE_BYTES];
    fs::File::open("/dev/urandom")?.read_exact(&mut content)?;
    (0..FILES).try_for_each(|number| fs::write(dir.join(number.to_string()), &content))?;
    shell("sync")
}

fn small_files(site: &Site, report: &mut Report) -> Result<()> {
    let mut written = 0;
    for (count, name) in SMALL_FILES {
        if written > 0 {
            site.remove_old_copies()?;
        }
        let (from, to) = site.hosts()?;
        let volume = site.path(from)?;
        for number in written..count {
            let dir = volume.join(format!("d{}", number / 1_000));
            if number % 1_000 == 0 {
                fs::create_dir(&dir)?;
            }
            fs::write(dir.join(number.to_string()), [b'x'; 1_000])?;
        }
        written = count;
        shell("sync")?;
        for host in [from, to] {
            // This resets the peak resident size; see proc(5).
            fs::write(format!("/proc/{}/clear_refs", site.lab.pid(host)?), "5")?;
        }
        let begin = Instant::now();
        let (down, _) = downtime(&site.lab, &[], || site.move_to(to))?;
        report.sample(&format!("{name} files: time of a move"), "s", begin.elapsed().as_secs_f64());
        report.sample(&format!("{name} files: downtime"), "s", down.as_secs_f64());
        let peaks = [from, to].map(|host| site.lab.pid(host).map_or(0, process::peak_rss_bytes));
        report.sample(&format!("{name} files: peak memory of an agent"), "MB", peaks[0].max(peaks[1]) as f64 / 1e6);
    }
    let [few, many] = SMALL_FILES.map(|(_, name)| name);
    for what in ["time of a move", "peak memory of an agent"] {
        let series = |name: &str| format!("{name} files: {what}");
        report.ratio(&format!("{what}: {many} / {few} files"), &series(many), &series(few));
    }
    Ok(())
}

fn shell(script: &str) -> Result<()> {
    cargo::run(Command::new("sh").args(["-c", script]), script)
}

/// Three hosts. The volume is on h2 or h3, because the agent of h1 shares its process with the server.
struct Site {
    lab: Lab,
}

impl Site {
    fn up() -> Result<Site> {
        let site = Site { lab: Lab::up(&Options::new(LAB, 3).with_docker())? };
        site.lab.load_image("localhost/web", 80)?;
        let file = site.lab.dir().join("app.yml");
        fs::write(&file, STACK)?;
        site.remuda(&["host", "drain", "--yes", "h1"])?;
        site.remuda(&["up", "--resolve-image", "never", "-f", &file.display().to_string(), "-s", "app"])?;
        Ok(site)
    }

    fn remuda(&self, args: &[&str]) -> Result<String> {
        cargo::output(&mut self.lab.command(args)?)
    }

    fn volume(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.remuda(&["volume", "inspect", VOLUME])?)?)
    }

    /// The volume's host, and the other one.
    fn hosts(&self) -> Result<(&'static str, &'static str)> {
        Ok(if self.volume()?["host"] == "h2" { ("h2", "h3") } else { ("h3", "h2") })
    }

    fn path(&self, host: &str) -> Result<PathBuf> {
        Ok(self.lab.engine(host)?.docker(&["volume", "inspect", "--format", "{{.Mountpoint}}", VOLUME])?.trim().into())
    }

    fn with_client<T>(&self, host: &str, work: impl FnOnce() -> Result<T>) -> Result<(Duration, T)> {
        let volume = self.path(host)?;
        let changing: Vec<PathBuf> = (0..CHANGING_FILES).map(|number| volume.join(number.to_string())).collect();
        downtime(&self.lab, &changing, work)
    }

    /// Returns the time until the service had to stop, which includes all passes while it ran.
    fn move_to(&self, host: &str) -> Result<Duration> {
        let begin = Instant::now();
        let id = self.remuda(&["volume", "move", VOLUME, host, "--detach"])?;
        let id = id.trim();
        loop {
            let all: Vec<Value> = serde_json::from_str(&self.remuda(&["volume", "operations", "-o", "json"])?)?;
            let operation = all.iter().find(|one| one["id"] == id).context("the move is not listed")?;
            if operation["state"] != "running" || (operation["step"] != "queued" && operation["step"] != "copying") {
                let first_copy = begin.elapsed();
                return self.remuda(&["volume", "wait", id]).map(|_| first_copy);
            }
            sleep(Duration::from_millis(200));
        }
    }

    fn remove_old_copies(&self) -> Result<()> {
        wait_for("the old copy is listed", LIMIT, || {
            let copies = self.volume()?["copies"].take();
            Ok(copies.as_array().into_iter().flatten().any(|copy| copy["kind"] == "old").then_some(()))
        })?;
        self.remuda(&["volume", "rm", "--old-copies", VOLUME])?;
        // A long deletion continues after the command, and would disturb the next measurement.
        let agents = [self.lab.pid("h2")?, self.lab.pid("h3")?];
        wait_for("the files are deleted", LIMIT * 5, || Ok(process::volume_deleter(&agents).is_none().then_some(())))?;
        shell("sync")
    }

    /// Copies the volume to an rsync daemon, without encryption, and flushes it.
    fn rsync(&self, from: &str, to: &str) -> Result<Duration> {
        let (target, config) = (self.lab.dir().join("rsync"), self.lab.dir().join("rsyncd.conf"));
        fs::create_dir(&target)?;
        let module = format!("[data]\npath = {}\nread only = no\nuid = 0\ngid = 0\n", target.display());
        fs::write(&config, format!("reverse lookup = no\nlog file = /dev/null\n{module}"))?;
        let mut daemon = netns::command(&self.lab.netns(to)?, "rsync")?;
        daemon.args(["--daemon", "--no-detach", "--config"]).arg(&config).stdin(std::process::Stdio::null());
        let mut daemon = daemon.spawn()?;
        let url = format!("rsync://{}/data/", self.lab.host(to)?.underlay_ip);
        let copied =
            wait_for("rsync listens", LIMIT, || self.lab.output(from, &["rsync", &url]).map(Some)).and_then(|_| {
                let (source, begin) = (format!("{}/", self.path(from)?.display()), Instant::now());
                self.lab.output(from, &["rsync", "-aHAXS", "--numeric-ids", &source, &url])?;
                shell("sync").map(|()| begin.elapsed())
            });
        daemon.kill().and_then(|()| daemon.wait())?;
        fs::remove_dir_all(&target)?;
        shell("sync").and(copied)
    }

    /// Returns the downtime. The empty volume is created and reported beforehand.
    fn stop_tar_and_start(&self, from: &str, to: &str) -> Result<Duration> {
        self.lab.engine(to)?.docker(&["volume", "create", VOLUME])?;
        wait_for("the new volume is reported", LIMIT, || Ok((self.volume()?["also_found_on"][0] == to).then_some(())))?;
        let (source, target, address) = (self.path(from)?, self.path(to)?, &self.lab.host(to)?.underlay_ip);
        let mut receiver = netns::command(&self.lab.netns(to)?, "sh")?;
        let script = "nc.openbsd -d -l 7000 | tar -x --numeric-owner && sync";
        let mut receiver = receiver.args(["-c", script]).current_dir(target).spawn()?;
        let (down, ()) = self.with_client(from, || {
            self.remuda(&["stop", "app/web"])?;
            let mut sender = netns::command(&self.lab.netns(from)?, "sh")?;
            sender.args(["-c", "tar -c --numeric-owner . | nc.openbsd -N \"$0\" 7000", address]).current_dir(&source);
            cargo::run(&mut sender, "the tar pipe failed")?;
            ensure!(receiver.wait()?.success(), "tar could not unpack the volume");
            self.remuda(&["volume", "adopt", VOLUME, to])?;
            self.remuda(&["start", "app/web"]).map(drop)
        })?;
        wait_for("the old volume is removed", LIMIT, || {
            self.lab.engine(from)?.docker(&["volume", "rm", VOLUME]).map(Some)
        })?;
        wait_for("the old volume is no longer reported", LIMIT, || {
            Ok(self.volume()?["also_found_on"][0].is_null().then_some(()))
        })?;
        shell("sync").map(|()| down)
    }
}

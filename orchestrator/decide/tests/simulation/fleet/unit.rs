//! One container as it really is on its host, from what its host is told and from time.

use remuda_api::assignment::{Container, Trial, TrialResult};
use remuda_api::health::HealthCommand;
use remuda_api::link::ContainerStatus;
use remuda_api::moment::rfc3339;

use super::disk::Data;
use super::settings::WORK;
use super::wish::MISTYPED;
use crate::random::Random;

/// How often in a row a program that ends is started again: then it stays ended, so that a run comes to rest.
const STARTS_MAX: u32 = 5;
/// Whoever ran for so long was well: its next end counts as the first.
const WELL_AFTER_MS: u64 = 10_000;
const FIRST_WAIT_MS: u64 = 100;
/// Nothing happens by itself.
pub const NEVER_MS: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Starting,
    Running,
    Draining,
    Stopping,
    Ended,
}

#[derive(Clone, Debug)]
pub struct Unit {
    pub phase: Phase,
    /// When the phase ends by itself.
    pub until_ms: u64,
    pub spec_revision: u64,
    pub ip: String,
    pub endpoint_id: u32,
    pub service: String,
    pub data: Vec<Data>,
    /// Its program has done its work and exited.
    pub has_finished: bool,
    exits_well: bool,
    /// How often in a row it may be started again, if its restart policy sets a limit.
    attempts_max: Option<u32>,
    /// It accepts connections until then.
    listens_until_ms: u64,
    /// Its health command passes from then on; [`NEVER_MS`] = it has failed.
    pub healthy_ms: u64,
    pub restarts: u32,
    started: String,
    started_ms: u64,
    ends: u32,
}

impl Unit {
    pub fn of(told: &Container, data: Vec<Data>, now_ms: u64, random: &mut Random) -> Unit {
        Unit {
            phase: Phase::Starting,
            until_ms: now_ms + random.range(20, 2_000),
            spec_revision: told.spec_revision,
            ip: told.ip.clone(),
            endpoint_id: told.endpoint_id,
            service: told.service.clone(),
            data,
            has_finished: false,
            exits_well: false,
            attempts_max: if told.restart == "never" { Some(0) } else { told.restart_max_attempts },
            listens_until_ms: NEVER_MS,
            healthy_ms: 0,
            restarts: 0,
            started: String::new(),
            started_ms: 0,
            ends: 0,
        }
    }

    pub fn is_alive(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Draining | Phase::Stopping)
    }

    pub fn listens(&self, now_ms: u64) -> bool {
        self.is_alive() && now_ms < self.listens_until_ms
    }

    pub fn never_listens(&self) -> bool {
        self.listens_until_ms == 0
    }

    fn has_given_up(&self) -> bool {
        self.attempts_max.is_some_and(|most| self.ends > most)
    }

    /// Made as it is wanted now, and wanted to run.
    fn is_asked(&self, told: Option<&Container>) -> bool {
        told.is_some_and(|told| !told.stop && self.is_as_told(told))
    }

    fn is_as_told(&self, told: &Container) -> bool {
        self.spec_revision == told.spec_revision && self.ip == told.ip
    }

    /// One step of its life, if one is due. `wall_ms` dates a start.
    pub fn step(&mut self, told: Option<&Container>, now_ms: u64, wall_ms: u64, random: &mut Random) -> Next {
        let (is_asked, is_due) = (self.is_asked(told), self.until_ms <= now_ms);
        match self.phase {
            Phase::Starting if !is_asked => return Next::Gone,
            Phase::Starting if is_due => self.start(told, now_ms, wall_ms, random),
            Phase::Running if !is_asked => match told.filter(|told| told.stop && told.drain_ms > 0) {
                Some(told) => self.turn(Phase::Draining, now_ms + random.range(0, told.drain_ms)),
                None => self.turn(Phase::Stopping, now_ms + random.range(10, 1_500)),
            },
            Phase::Draining if is_asked => self.turn(Phase::Running, NEVER_MS),
            Phase::Draining if is_due => self.turn(Phase::Stopping, now_ms + random.range(10, 1_500)),
            Phase::Running | Phase::Stopping if is_due => self.end(now_ms),
            Phase::Ended if told.is_some_and(|told| told.stop && told.keep && self.is_as_told(told)) => {
                self.until_ms = NEVER_MS;
                return Next::Nothing;
            }
            Phase::Ended if !is_asked => return Next::Gone,
            Phase::Ended if self.has_finished => return Next::Nothing,
            Phase::Ended if self.until_ms == NEVER_MS && self.ends == 0 => self.turn(Phase::Ended, now_ms),
            Phase::Ended if is_due => {
                self.restarts += 1;
                self.turn(Phase::Starting, now_ms + random.range(20, 500));
            }
            _ => return Next::Nothing,
        }
        Next::Again
    }

    fn turn(&mut self, phase: Phase, until_ms: u64) {
        (self.phase, self.until_ms) = (phase, until_ms);
    }

    fn start(&mut self, told: Option<&Container>, now_ms: u64, wall_ms: u64, random: &mut Random) {
        (self.started, self.started_ms) = (rfc3339(wall_ms), now_ms);
        let has = |fault: &str| told.is_some_and(|told| told.environment.iter().any(|pair| pair == fault));
        let lasts_ms = match () {
            () if has("FAULT=ends") => random.range(10, 100),
            () if has("FAULT=ends-later") => random.range(1_000, 12_000),
            () if told.is_some_and(|told| told.command == [WORK]) => random.range(100, 15_000),
            () => NEVER_MS - now_ms,
        };
        self.exits_well = !has("FAULT=ends") && !has("FAULT=ends-later");
        self.listens_until_ms = match () {
            () if has("FAULT=deaf") => 0,
            () if has("FAULT=deaf-later") => now_ms + random.range(1_000, 12_000),
            () => NEVER_MS,
        };
        self.healthy_ms = if has("FAULT=sick") { NEVER_MS } else { now_ms + random.range(100, 3_000) };
        self.turn(Phase::Running, now_ms + lasts_ms);
    }

    /// It ended, of itself or because it was told to.
    fn end(&mut self, now_ms: u64) {
        if self.phase == Phase::Stopping || self.exits_well {
            (self.ends, self.has_finished) = (0, self.phase == Phase::Running);
            return self.turn(Phase::Ended, NEVER_MS);
        }
        self.crash(now_ms);
    }

    /// Its program ends, and is started again after a while.
    pub fn crash(&mut self, now_ms: u64) {
        let was_well = now_ms.saturating_sub(self.started_ms) >= WELL_AFTER_MS;
        self.ends = if was_well { 1 } else { self.ends + 1 };
        let wait_ms = FIRST_WAIT_MS << self.ends;
        self.turn(
            Phase::Ended,
            if self.ends > STARTS_MAX || self.has_given_up() { NEVER_MS } else { now_ms + wait_ms },
        );
    }

    /// Its agent has stopped it and started it again.
    pub fn restart_for_copy(&mut self, now_ms: u64) {
        if self.phase == Phase::Running {
            self.turn(Phase::Starting, now_ms + 20);
        }
    }

    /// Whatever ended it again and again is over.
    pub fn mend(&mut self, now_ms: u64) {
        if self.phase == Phase::Ended && self.ends > 0 && !self.has_given_up() {
            (self.ends, self.until_ms) = (0, now_ms);
        }
    }

    /// As its host's agent words it.
    pub fn status(&self, told: Option<&Container>, now_ms: u64) -> ContainerStatus {
        let is_wanted = told.is_some_and(|told| !told.stop);
        let state = match self.phase {
            Phase::Starting if is_wanted => "starting",
            Phase::Running => "running",
            Phase::Draining => "draining",
            Phase::Ended if told.is_some_and(|told| told.keep) => "stopped",
            Phase::Ended if is_wanted && self.has_finished => "complete",
            Phase::Ended if is_wanted => "failed",
            Phase::Starting | Phase::Stopping | Phase::Ended => "stopping",
        };
        let is_checked = told.is_some_and(|told| told.health_command.is_some());
        let health = match self.healthy_ms {
            _ if state != "running" || !is_checked => "",
            NEVER_MS => "unhealthy",
            _ if told.is_some_and(|told| is_mistyped(&told.health_command)) => "unhealthy",
            at_ms if at_ms <= now_ms => "healthy",
            _ => "initializing",
        };
        let trial = told.and_then(|told| told.trial.as_ref());
        let trial = trial.filter(|_| state == "running" && ["", "healthy"].contains(&health));
        ContainerStatus {
            trial: trial.map(|trial| TrialResult::new(trial.id, self.trial_error(trial, now_ms))),
            state: state.into(),
            health: health.into(),
            reason: match state {
                "failed" if self.has_given_up() => "gave up after its last attempt".into(),
                "failed" => "exited with code 1".into(),
                _ => String::new(),
            },
            restarts: self.restarts,
            started: self.started.clone(),
            spec_revision: self.spec_revision,
            ..ContainerStatus::default()
        }
    }

    fn trial_error(&self, trial: &Trial, now_ms: u64) -> Option<String> {
        let fails_command = trial.command.is_some() && (is_mistyped(&trial.command) || self.healthy_ms == NEVER_MS);
        let connects = trial.check.is_some() || !trial.ports.is_empty();
        (fails_command || (connects && !self.listens(now_ms))).then(|| "the trial failed".to_owned())
    }

    /// When something about it changes by itself.
    pub fn due_ms(&self, now_ms: u64) -> u64 {
        let is_getting_well = self.phase == Phase::Running && self.healthy_ms > now_ms;
        if is_getting_well { self.until_ms.min(self.healthy_ms) } else { self.until_ms }
    }
}

fn is_mistyped(command: &Option<HealthCommand>) -> bool {
    command.as_ref().is_some_and(|command| command.argv == [MISTYPED])
}

/// What became of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// It waits.
    Nothing,
    /// There may be more to do now.
    Again,
    /// Nothing is left of it.
    Gone,
}

//! What a step does: orders go to the server, faults to hosts and containers.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_decide::declare;
use remuda_decide::state::{Node, Rest, State};

use super::{Order, World};
use crate::fleet::step::Step;
use crate::fleet::unit::{NEVER_MS, Phase, Unit};
use crate::fleet::{operator, release, settings, wish};

impl World {
    pub(super) fn take(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Up(how) => self.deploy(how, |world| wish::edit(&mut world.file, world.version, &mut world.random)),
            Step::Release(kind) => {
                self.deploy(operator::Up { is_pruned: true, ..Default::default() }, |world| {
                    release::edit(&mut world.file, kind, world.version, world.focus, &mut world.random)
                })?;
                // A canary step takes seconds, and an analysis without enough connections over a minute.
                let undisturbed_ms = self.random.pick(&[0, 15_000, 15_000, 80_000]);
                self.pass(if matches!(kind, release::Release::Unreachable) { undisturbed_ms } else { 0 })
            }
            Step::Rebalance => self.order("rebalance".into(), |world| {
                world.change(|state, now_ms| Ok(operator::rebalance(state, now_ms)))
            }),
            Step::RemoveStack => self.order("rm stack".into(), |world| {
                world.change(|state, _| Ok(format!("{:?}", declare::remove_stack(state, wish::STACK))))
            }),
            Step::ServerRestarts { for_ms } => {
                self.stop_server(for_ms);
                Ok(())
            }
            Step::ClockOfServer { ahead_ms } => {
                self.tell(|| format!("! the server's clock is set to {} s", ahead_ms / 1_000));
                self.server.wall_ahead_ms = ahead_ms;
                Ok(())
            }
            Step::ContainerEnds { container }
            | Step::ContainerSickens { container }
            | Step::ContainerDeleted { container } => {
                self.touch(step, container);
                Ok(())
            }
            Step::HostJoins if self.hosts.len() < super::HOSTS.1 as usize && self.server.is_available() => {
                self.join();
                self.tell(|| "! a host joins".into());
                Ok(())
            }
            Step::HostJoins => Ok(()),
            _ => self.take_feature(step),
        }
    }

    fn deploy(&mut self, how: operator::Up, edit: impl FnOnce(&mut World) -> String) -> Result<(), String> {
        self.version += 1;
        let before = self.file.clone();
        let words = format!("up {} ({how:?})", edit(self));
        self.order(words, |world| {
            let outcome = world.up(how)?;
            if outcome.is_err() {
                world.file = before;
            }
            Ok(outcome)
        })
    }

    pub(super) fn stop_server(&mut self, for_ms: u64) {
        self.tell(|| format!("! the server is down for {for_ms} ms"));
        self.server.down_until_ms = Some(self.now_ms + for_ms);
        let dials_ms = self.now_ms + for_ms + self.random.range(1, 3_000);
        for host in &mut self.hosts {
            host.hang_up(self.now_ms, dials_ms);
            // Who was silent before is awaited anew.
            host.silent_since_ms = self.now_ms + for_ms;
        }
    }

    fn take_feature(&mut self, step: Step) -> Result<(), String> {
        let order: fn(&mut State, u64) -> Result<String, String> = match step {
            Step::SwitchEncryption => operator::switch_encryption,
            Step::RotateKeys => operator::rotate_keys,
            Step::RotateGossipKey => operator::rotate_gossip_key,
            Step::AddHooks => operator::add_hooks,
            Step::AddFloatingAddress => operator::add_floating_address,
            Step::BlockClient => operator::block_client,
            Step::UploadCertificate => operator::upload_certificate,
            Step::ConfigureIngress => operator::configure_ingress,
            Step::RunJob => |state, now_ms| {
                let job = state.service(wish::STACK, settings::JOB).cloned().ok_or("there is no job")?;
                operator::run_job(state, &job, now_ms)
            },
            Step::Clients { rate } => return self.set_rate(rate),
            Step::Backup => return self.back_up(),
            Step::Restore { down_ms } => return self.restore(down_ms),
            Step::LeaderChanges { ahead_ms } => {
                self.server.wall_ahead_ms = ahead_ms;
                self.stop_server(1);
                return Ok(());
            }
            _ => return self.take_service(step),
        };
        self.order(format!("{step:?}"), |world| world.change(order))
    }

    pub(super) fn set_rate(&mut self, rate: u64) -> Result<(), String> {
        self.tell(|| format!("! {rate} connections in 10 s"));
        (self.rate, self.active_ms) = (rate, self.now_ms);
        self.turn()
    }

    fn take_service(&mut self, step: Step) -> Result<(), String> {
        let (service, order): (usize, Order) = match step {
            Step::Stop { service } => (service, |state, held, _| operator::rest(state, held, Some(Rest::Stopped))),
            Step::Start { service } => (service, |state, held, _| operator::rest(state, held, None)),
            Step::RemoveService { service } => {
                (service, |state, held, _| Ok(declare::remove(state, held.id).unwrap_or_default()))
            }
            Step::Restart { service } => (service, operator::restart),
            Step::Confirm { service } => (service, operator::confirm),
            Step::Undo { service } => (service, operator::undo),
            Step::Pause { service } => (service, operator::pause),
            Step::Resume { service } => (service, operator::resume),
            Step::Scale { service, to } => {
                return self.order(format!("scale {service} to {to}"), |world| {
                    world.change(|state, _| {
                        let held = operator::chosen(state, service)?;
                        operator::scale(state, &held, to)
                    })
                });
            }
            _ => return self.take_host(step),
        };
        let name = operator::chosen(&self.server.state, service).map_or_else(|why| why, |held| held.name.clone());
        self.order(format!("{step:?} ({name})"), |world| {
            world.change(|state, now_ms| {
                let held = operator::chosen(state, service)?;
                order(state, &held, now_ms)
            })
        })
    }

    fn take_host(&mut self, step: Step) -> Result<(), String> {
        let (Step::Availability { host, .. }
        | Step::Label { host, .. }
        | Step::HostLeaves { host }
        | Step::Host { host, .. }
        | Step::StreamDrops { host }
        | Step::Slow { host, .. }
        | Step::ClockOfHost { host, .. }) = step
        else {
            return Ok(());
        };
        let (count, now_ms) = (self.hosts.len(), self.now_ms);
        let at = host % count;
        let name = self.hosts[at].name.clone();
        self.tell(|| format!("! {name}: {step:?}"));
        let host = &mut self.hosts[at];
        let node_id = host.node_id;
        match step {
            Step::Availability { to, .. } => self.edit_host(node_id, |node| node.availability = to),
            Step::Label { zone, .. } => self.edit_host(node_id, |node| {
                node.labels.retain(|key, _| key != "zone");
                node.labels.extend(zone.map(|zone| ("zone".to_owned(), zone.to_owned())));
            }),
            Step::HostLeaves { .. } if count > 2 => self.leave(at),
            Step::Host { trouble, for_ms, .. } if host.trouble.is_none() => {
                host.fall(trouble, now_ms, now_ms + for_ms);
                let gone = self.hosts.iter().filter(|host| host.trouble.is_some()).count();
                self.hosts[at].is_held = gone >= 3 && gone * 2 > self.hosts.len();
                Ok(())
            }
            Step::StreamDrops { .. } if host.trouble.is_none() => {
                host.hang_up(now_ms, now_ms + 500);
                Ok(())
            }
            Step::Slow { delay_ms, .. } => {
                host.delay_ms = delay_ms;
                Ok(())
            }
            Step::ClockOfHost { ahead_ms, .. } => {
                host.clock_ahead_ms = ahead_ms;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn edit_host(&mut self, node_id: u32, edit: impl FnOnce(&mut Node)) -> Result<(), String> {
        let edited = self.change(|state, _| {
            let node = state.nodes.get_mut(&node_id).ok_or("it left the fleet")?;
            edit(Arc::make_mut(node));
            Ok(())
        })?;
        edited.or(Ok(()))
    }

    /// By its operator's word; one that is away never comes back.
    fn leave(&mut self, at: usize) -> Result<(), String> {
        let node_id = self.hosts[at].node_id;
        let left = self.change(|state, now_ms| {
            let node = state.nodes.remove(&node_id).ok_or("there is none")?;
            state.live.remove(&node_id);
            state.record(now_ms, EventKind::HostRemoved, node.name.clone(), "left the fleet");
            Ok(())
        })?;
        if left.is_ok() {
            self.hosts.remove(at);
        }
        Ok(())
    }

    /// Something befalls one of the containers that run.
    fn touch(&mut self, step: Step, container: usize) {
        let now_ms = self.now_ms;
        let hosts = self.hosts.iter_mut().filter(|host| !host.is_off());
        let running = |unit: &Unit| unit.phase == Phase::Running;
        let mut all: Vec<_> = hosts
            .flat_map(|host| host.units.iter_mut().map(|(name, unit)| (name.clone(), unit)))
            .filter(|(_, unit)| running(unit))
            .collect();
        if all.is_empty() {
            return;
        }
        let at = container % all.len();
        let (name, unit) = all.swap_remove(at);
        match step {
            Step::ContainerSickens { .. } => unit.healthy_ms = NEVER_MS,
            _ => unit.crash(now_ms),
        }
        if matches!(step, Step::ContainerDeleted { .. }) {
            self.hosts.iter_mut().for_each(|host| drop(host.units.remove(&name)));
        }
        self.tell(|| format!("! {name}: {step:?}"));
    }
}

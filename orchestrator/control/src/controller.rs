//! The interface between a controller and the runner.

use remuda_api::ingress::AcmeSettings;
use remuda_decide::reconcile::Rule;
use remuda_decide::scaling::Usage;
use remuda_decide::state::{Container, State};
use remuda_decide::table::{Cipher, Version};

use crate::memory::Memory;

/// A controller runs only on the leader, and never while a restored server waits for its hosts.
pub trait Controller: Sync {
    fn name(&self) -> &'static str;

    /// See [`remuda_decide::reconcile::Reads`].
    fn reads(&self, state: &State, hosts: Version) -> Vec<Version>;

    /// Whether a report has left something for it in the memory.
    fn has_input(&self, _: &Memory) -> bool {
        false
    }

    fn run(&self, state: &mut State, step: &mut Step);

    /// When it has to run although its inputs are unchanged (unix ms). `due_ms` is when it last ran for a deadline.
    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64>;
}

/// The inputs of controllers besides the state.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub memory: &'a Memory,
    pub server: &'a dyn Server,
    pub now_ms: u64,
}

/// One run of a controller.
pub struct Step<'a> {
    pub inputs: Inputs<'a>,
    /// The state before this change. Measurements are judged against it, because no edit is half applied there.
    pub committed: &'a State,
    /// Whether the controller's deadline has passed.
    pub is_due: bool,
    pub effects: &'a mut Vec<Effect>,
}

/// Work with I/O. It starts after the change is committed, and ends with the server's leadership.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    OrderCertificate { host: String, settings: AcmeSettings },
    CheckRenewals { hosts: Vec<String>, settings: AcmeSettings },
}

/// What the simulation replaces: measurements, keys, random numbers and the progress of effects.
pub trait Server {
    fn usage(&self, container: &Container) -> Option<Usage>;
    /// `ADDR:PORT` of the API.
    fn address(&self) -> &str;
    fn ca_pem(&self) -> String;
    fn cipher(&self) -> &dyn Cipher;
    /// A key and its digest.
    fn new_api_key(&self) -> (String, String);
    /// 32 bytes in hex.
    fn new_gossip_key(&self) -> String;
    /// Whether an [`Effect::OrderCertificate`] or [`Effect::CheckRenewals`] is in progress.
    fn is_ordering(&self) -> bool;

    /// The host name of a DNS-01 order, if that is the only effect in progress.
    fn sole_dns_order(&self) -> Option<String> {
        None
    }

    /// The runner calls this after each controller's turn, also if it was skipped.
    fn observe(&self, _controller: &dyn Controller, _has_run: bool, _state: &State) {}
}

impl Controller for Rule {
    fn name(&self) -> &'static str {
        self.name
    }

    fn reads(&self, state: &State, hosts: Version) -> Vec<Version> {
        (self.reads)(state, hosts)
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        (self.run)(state, step.inputs.now_ms);
    }

    fn deadline_ms(&self, state: &State, _: u64) -> Option<u64> {
        (self.deadline_ms)(state)
    }
}

//! Keeps the keys of service identities current.

use remuda_decide::access::identity::keys::{Issuer, is_used};
use remuda_decide::state::State;
use remuda_decide::table::Version;

use crate::controller::{Controller, Inputs, Step};

/// How soon the files follow the time, a new CA or a new server.
const INTERVAL_MS: u64 = 1_000;

pub(crate) struct Identities;

impl Controller for Identities {
    fn name(&self) -> &'static str {
        "identities"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![state.services.version(), state.access.keys.version(), state.logins.identity_files.version()]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let Inputs { server, now_ms, .. } = step.inputs;
        if is_used(state) {
            let (cipher, new_key) = (server.cipher(), &|| server.new_api_key());
            Issuer { cipher, new_key, ca_pem: server.ca_pem(), address: server.address() }.update(state, now_ms);
        }
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        is_used(state).then_some(due_ms + INTERVAL_MS)
    }
}

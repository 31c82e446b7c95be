//! The ledger derives only the records that a change affects. It must agree with one that derives them all.

use prost::Message;
use remuda_api::link::Update;
use remuda_decide::publish::Ledger;
use remuda_decide::state::State;

pub fn check(ledger: &mut Ledger, state: &State) -> Result<(), String> {
    let mut fresh = Ledger::default();
    ledger.follow(state);
    fresh.follow(state);
    for (id, node) in &state.nodes {
        let [held, right] = [&mut *ledger, &mut fresh].map(|ledger| ledger.tell(*id, None, |_| ()).1);
        for (held, right) in [(held.own, right.own), (held.shared, right.shared)] {
            if held != right {
                let [held, right] = [held, right].map(|bytes| format!("{:#?}", Update::decode(bytes)));
                let lines = held.lines().zip(right.lines()).find(|(held, right)| held != right);
                return Err(format!("the ledger has an outdated record for {}: {lines:?}", node.name));
            }
        }
    }
    Ok(())
}

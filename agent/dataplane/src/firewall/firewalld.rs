//! Puts `remuda0` into firewalld's zone `trusted`. Docker does the same for its bridges, with a zone of its own.
//!
//! Only the runtime configuration is changed.

use std::io;

use remuda_agent_model::devices::HOST_DEVICE;

use super::command::run;
use crate::netlink::netfilter::{generation, has_table, names_interface};

const TABLE: &str = "firewalld";
const ZONE: &str = "--zone=trusted";

/// Adds `remuda0` to the zone if firewalld runs and has it in no zone. A zone that an administrator chose stays.
///
/// `checked` is the ruleset generation of the last successful call; nothing is done while it is current. The call can
/// block for seconds, so the dataplane should not be locked.
pub fn admit(checked: &mut Option<u32>) -> io::Result<()> {
    let now = generation()?;
    if *checked != Some(now) && has_zone()? == Some(false) {
        run("firewall-cmd", &[ZONE, &format!("--add-interface={HOST_DEVICE}")], "")?;
        tracing::info!("added {HOST_DEVICE} to firewalld's zone trusted");
    }
    *checked = Some(now);
    Ok(())
}

/// Removes `remuda0` from the zone.
pub(super) fn withdraw() {
    if matches!(has_zone(), Ok(Some(true)))
        && let Err(error) = run("firewall-cmd", &[ZONE, &format!("--remove-interface={HOST_DEVICE}")], "")
    {
        tracing::info!(%error, "{HOST_DEVICE} stays in its firewalld zone");
    }
}

/// None if firewalld has no table. Its rules are read directly, because `firewall-cmd` takes long to start, and
/// an older `nft` can crash on its sets.
fn has_zone() -> io::Result<Option<bool>> {
    if !has_table(libc::NFPROTO_INET, TABLE) {
        return Ok(None);
    }
    names_interface(libc::NFPROTO_INET, TABLE, HOST_DEVICE).map(Some)
}

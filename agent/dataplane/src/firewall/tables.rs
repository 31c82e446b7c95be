//! Writes, lists and deletes our nftables tables. No other table is touched.

use std::io;

use super::command::run;
use crate::error::{Attempt, KernelError};
use crate::netlink::netfilter::{delete_table, has_chain, has_table};

/// The contents of our tables, in the syntax of `nft`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tables {
    pub(crate) name: String,
    pub(crate) ipv4: String,
    /// None if the fleet has no IPv6.
    pub(crate) ipv6: Option<String>,
}

/// The name of a host's table in both families.
pub(crate) fn name(node_id: u16) -> String {
    format!("remuda_{node_id}")
}

impl Tables {
    /// Replaces the tables in one transaction.
    pub(super) fn write(&self) -> Result<(), KernelError> {
        let name = &self.name;
        let mut script = format!("{}table ip {name} {{\n{}}}\n", deletion(name), self.ipv4);
        script.extend(self.ipv6.iter().map(|chains| format!("table ip6 {name} {{\n{chains}}}\n")));
        // nft reads the sets of all tables before it adds a rule, and versions up to 1.1.1 crash on a named set that a
        // later one has created. If the last command lists a table, nft 1.0.6 and later read only that table.
        script += &format!("list table ip {name}\n");
        nft(&script).attempt(|| "write the nftables table for outbound traffic")
    }

    /// The tables as the kernel has them, without counters.
    pub(super) fn list(&self) -> io::Result<String> {
        let families = if self.ipv6.is_some() { &["ip", "ip6"][..] } else { &["ip"] };
        families.iter().map(|family| run("nft", &["--stateless", "list", "table", family, &self.name], "")).collect()
    }
}

/// Whether the tables exist. The chain `output` is missing from the tables of early agents.
pub(crate) fn exist(name: &str, has_ipv6: bool) -> bool {
    has_chain(libc::NFPROTO_IPV4, name, "output") && (!has_ipv6 || has_chain(libc::NFPROTO_IPV6, name, "postrouting"))
}

/// Deletes the tables, if they exist. It does not use `nft`, which apt may have removed before the package is purged.
pub(crate) fn remove(name: &str) -> Result<(), KernelError> {
    let deleted =
        [libc::NFPROTO_IPV4, libc::NFPROTO_IPV6].into_iter().try_for_each(|family| delete_table(family, name));
    deleted.attempt(|| format!("delete nftables table {name}"))
}

/// Declares each table first, because deleting an absent one is an error. A kernel without IPv6 never sees `ip6`.
fn deletion(name: &str) -> String {
    let families = if has_table(libc::NFPROTO_IPV6, name) { &["ip", "ip6"][..] } else { &["ip"] };
    families.iter().map(|family| format!("table {family} {name}\ndelete table {family} {name}\n")).collect()
}

fn nft(script: &str) -> io::Result<()> {
    run("nft", &["-f", "-"], script).map(drop)
}

//! The rules for blocked clients: validation, limits, expiry and the division of lists into parts.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use remuda_api::assignment::BlockSet;
use remuda_api::block::{
    self, DURATION_MAX_S, IpNetwork, LISTS_MAX, ListError, NETWORKS_MAX, NewBlock, REASON_MAX_CHARS, SINGLE_BLOCKS_MAX,
};
use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::names;
use remuda_api::resource::FieldError;
use remuda_api::units::counted;

use crate::publish::digest;
use crate::state::{Block, BlockList, State};

/// The most parts of one list. A part of the largest list has about 70 KB.
const PARTS: u64 = 64;
/// Separates the name of a list from the number of its part. Neither a name nor a network contains it.
const PART_SEPARATOR: char = '#';
/// Hosts stop enforcing a block on time by themselves, so expired ones are removed in batches.
const EXPIRY_BATCH_MS: u64 = 5_000;

fn invalid(field: &str, message: impl ToString) -> FieldError {
    FieldError { field: field.into(), message: message.to_string() }
}

/// Adds a block, or replaces its expiry and reason.
///
/// It records no event, because a tool such as fail2ban would soon displace all others.
pub fn add(state: &mut State, request: NewBlock, by: &str, now_ms: u64) -> Result<block::Block, FieldError> {
    let network = block::parse_network(&request.network).map_err(|why| invalid("network", why))?;
    if request.duration_s.is_some_and(|duration_s| !(1..=DURATION_MAX_S).contains(&duration_s)) {
        return Err(invalid("duration_s", "must be between one second and ten years"));
    }
    if request.reason.chars().count() > REASON_MAX_CHARS || request.reason.contains(char::is_control) {
        return Err(invalid("reason", format!("must be one line of at most {REASON_MAX_CHARS} printable characters")));
    }
    if let Some(host) = host_at(state, network) {
        return Err(invalid(
            "network",
            format!("{} is the address of host {host}, which is never blocked", network.ip()),
        ));
    }
    let key = network.to_string();
    remove_expired(state, now_ms);
    let expires_ms = request.duration_s.map(|duration_s| now_ms + duration_s * 1_000);
    let is_longer = |held: &Block| held.expires_ms.is_none_or(|held_ms| expires_ms.is_some_and(|ms| held_ms > ms));
    if let Some(held) = state.blocks.get(&key).filter(|held| request.keep_longer && is_longer(held)) {
        return Ok(view_block(&key, held));
    }
    let created_ms = state.blocks.get(&key).map(|held| held.created_ms);
    if created_ms.is_none() {
        if state.blocks.len() >= SINGLE_BLOCKS_MAX {
            let why = format!("the limit of {SINGLE_BLOCKS_MAX} single blocks is reached: remove some, or use a list");
            return Err(invalid("network", why));
        }
        check_total(total(state) + 1, "network")?;
    }
    let mut record = Block::default();
    (record.reason, record.by, record.created_ms) = (request.reason, by.to_owned(), created_ms.unwrap_or(now_ms));
    record.expires_ms = expires_ms;
    let shown = view_block(&key, &record);
    state.blocks.insert(key, Arc::new(record));
    Ok(shown)
}

/// Returns false if the network has no single block that is in effect and, if `reason` is given, has that reason.
pub fn remove(state: &mut State, network: IpNetwork, reason: Option<&str>, now_ms: u64) -> bool {
    let key = network.to_string();
    let matches = |held: &Arc<Block>| !held.has_expired(now_ms) && reason.is_none_or(|reason| held.reason == reason);
    state.blocks.get(&key).is_some_and(matches) && state.blocks.remove(&key).is_some()
}

/// The name of a list that has exactly this network.
pub fn list_with(state: &State, network: IpNetwork) -> Option<&str> {
    let has_it = |name: &&String| {
        let part = state.block_list_parts.get(&part_id(name, part_of(network)));
        part.is_some_and(|part| part.networks().any(|listed| listed == network))
    };
    state.block_lists.keys().find(has_it).map(String::as_str)
}

pub fn remove_expired(state: &mut State, now_ms: u64) {
    state.blocks.retain(|_, held| !held.has_expired(now_ms));
}

/// When [`remove_expired`] should run next (Unix ms).
pub fn deadline_ms(state: &State) -> Option<u64> {
    let first_ms = state.blocks.values().filter_map(|held| held.expires_ms).min();
    first_ms.map(|first_ms| first_ms.next_multiple_of(EXPIRY_BATCH_MS))
}

/// The host whose underlay address is the only one in `network`.
fn host_at(state: &State, network: IpNetwork) -> Option<&str> {
    let is_it = |text: &String| text.parse::<IpAddr>().is_ok_and(|address| IpNetwork::from(address) == network);
    let found = state.nodes.values().find(|node| is_it(&node.facts.underlay_ip) || is_it(&node.facts.underlay_ip6));
    found.map(|node| node.name.as_str())
}

/// The number of single blocks and list entries.
pub fn total(state: &State) -> usize {
    state.blocks.len() + state.block_lists.values().map(|list| list.networks).sum::<usize>()
}

fn check_total(total: usize, field: &str) -> Result<(), FieldError> {
    let why = || format!("the environment would block {total} networks; the limit is {NETWORKS_MAX}");
    if total > NETWORKS_MAX { Err(invalid(field, why())) } else { Ok(()) }
}

/// A validated list, divided into parts. Preparing it takes long, so it happens outside a change of the state.
pub struct PreparedList {
    name: String,
    networks: usize,
    digest: u64,
    parts: BTreeMap<String, BlockSet>,
}

impl PreparedList {
    pub fn new(name: &str, entries: &[String]) -> Result<PreparedList, FieldError> {
        names::check_label(name).map_err(|why| invalid("name", why))?;
        let parse = |(index, entry): (usize, &String)| {
            block::parse_list_entry(entry).map_err(|why| invalid(&format!("networks[{index}]"), why))
        };
        let mut networks = entries.iter().enumerate().map(parse).collect::<Result<Vec<_>, _>>()?;
        networks.sort_unstable();
        networks.dedup();
        if networks.len() > NETWORKS_MAX {
            return Err(invalid("networks", ListError::TooLong(networks.len())));
        }
        let mut divided: BTreeMap<u64, Vec<IpNetwork>> = BTreeMap::new();
        for network in &networks {
            divided.entry(part_of(*network)).or_default().push(*network);
        }
        let sets = divided.into_iter().map(|(part, networks)| BlockSet::new(part_id(name, part), networks, 0));
        let parts: BTreeMap<String, BlockSet> = sets.map(|set| (set.id.clone(), set)).collect();
        let digest = parts.values().map(|set| digest(&set.networks)).fold(0, u64::wrapping_add);
        Ok(PreparedList { name: name.to_owned(), networks: networks.len(), digest, parts })
    }
}

/// It depends only on the network, so one changed entry of a list changes one part.
fn part_of(network: IpNetwork) -> u64 {
    (names::stable_hash(&network.to_string()) >> 40) % PARTS
}

fn part_id(list: &str, part: u64) -> String {
    format!("{list}{PART_SEPARATOR}{part:02}")
}

fn part_ids(list: &str) -> Range<String> {
    part_id(list, 0)..part_id(list, PARTS)
}

/// Creates or replaces a list. Only the parts that differ are stored again and sent to hosts.
pub fn replace_list(
    state: &mut State,
    list: PreparedList,
    by: &str,
    now_ms: u64,
) -> Result<block::BlockList, FieldError> {
    let PreparedList { name, networks, digest, parts } = list;
    let before = state.block_lists.get(&name).cloned();
    if before.is_none() && state.block_lists.len() >= LISTS_MAX {
        return Err(invalid("name", format!("the limit of {LISTS_MAX} block lists is reached: remove one first")));
    }
    remove_expired(state, now_ms);
    check_total(total(state) - before.as_ref().map_or(0, |list| list.networks) + networks, "networks")?;
    let ids = part_ids(&name);
    state.block_list_parts.retain(|id, _| !ids.contains(id) || parts.contains_key(id));
    for (id, set) in parts {
        if state.block_list_parts.get(&id).is_none_or(|held| **held != set) {
            state.block_list_parts.insert(id, Arc::new(set));
        }
    }
    if before.is_none_or(|list| list.digest != digest) {
        let message = format!("{}, by {by}", counted(networks as u64, "network"));
        state.record(now_ms, EventKind::BlockListChanged, name.clone(), message);
    }
    let mut record = BlockList::default();
    (record.networks, record.digest, record.updated_ms, record.by) = (networks, digest, now_ms, by.to_owned());
    let shown = view_list(&name, &record);
    state.block_lists.insert(name, Arc::new(record));
    Ok(shown)
}

/// Returns false if there is no such list.
pub fn remove_list(state: &mut State, name: &str, by: &str, now_ms: u64) -> bool {
    if state.block_lists.remove(name).is_none() {
        return false;
    }
    let ids = part_ids(name);
    state.block_list_parts.retain(|id, _| !ids.contains(id));
    state.record(now_ms, EventKind::BlockListRemoved, name, format!("by {by}"));
    true
}

/// The blocks that are in effect, and the lists. `hits` has the dropped packets by the ID of a block set.
pub fn view(state: &State, hits: Option<&BTreeMap<String, u64>>, now_ms: u64) -> block::Blocks {
    let mut all = block::Blocks::default();
    for (network, record) in state.blocks.iter().filter(|(_, record)| !record.has_expired(now_ms)) {
        let mut shown = view_block(network, record);
        shown.hits = hits.map(|hits| hits.get(network).copied().unwrap_or(0));
        all.blocks.push(shown);
    }
    for (name, record) in &state.block_lists {
        let mut shown = view_list(name, record);
        shown.hits = hits.map(|hits| hits.range(part_ids(name)).map(|(_, hits)| *hits).fold(0, u64::saturating_add));
        all.lists.push(shown);
    }
    all
}

fn view_block(network: &str, record: &Block) -> block::Block {
    let mut shown = block::Block::default();
    (shown.network, shown.reason, shown.by) = (network.to_owned(), record.reason.clone(), record.by.clone());
    (shown.created, shown.expires) = (rfc3339(record.created_ms), record.expires_ms.map(rfc3339));
    shown
}

fn view_list(name: &str, record: &BlockList) -> block::BlockList {
    let mut shown = block::BlockList::default();
    (shown.name, shown.networks) = (name.to_owned(), record.networks as u64);
    (shown.updated, shown.by) = (rfc3339(record.updated_ms), record.by.clone());
    shown
}

#[cfg(test)]
mod tests;

//! `/v1/blocks`, `/v1/block-lists` and `/v1/clients`: blocked clients, and the heaviest ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::trail;
use remuda_api::block::{
    self, Block, BlockList, Blocks, CLIENTS_DEFAULT, CLIENTS_MAX, Client, Clients, NewBlock, NewBlockList, SetHits,
};
use remuda_api::resource::{FieldError, Problem};
use remuda_api::see::{Answers, Question};
use remuda_decide::network::blocks::{self, PreparedList};
use serde::de::DeserializeOwned;

use super::inspect::see;
use super::request::auth::Caller;
use super::request::once::{Answer, Once};
use super::request::problem::{Body, LargeBody, Refusal, computed};
use super::request::query::{Query, wrong};
use crate::fleet::Fleet;

/// Each host returns at least this many clients, because one that is light on every host can be heavy in the sum.
const HOST_CLIENTS_MIN: u32 = 200;

/// List blocks and block lists
#[utoipa::path(get, path = "/v1/blocks", tag = "blocks", operation_id = "list_blocks",
    params(("hits" = Option<bool>, Query, description = "Also ask every host for the hits of each block.")),
    responses((status = 200, body = Blocks)))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Blocks>, Refusal> {
    let query = query.only(&["hits"])?;
    let (mut hits, mut unreachable) = (query.flag("hits")?.then(BTreeMap::<String, u64>::new), Vec::new());
    if let Some(hits) = hits.as_mut().filter(|_| blocks::total(&fleet.state()) > 0) {
        let answers = ask_hosts::<SetHits>(&fleet, &query, &Question::BlockHits).await?;
        for row in answers.rows {
            let sum = hits.entry(row.id).or_default();
            *sum = sum.saturating_add(row.hits);
        }
        unreachable = answers.unanswered;
    }
    let mut all =
        computed(move || blocks::view(&fleet.state(), hits.as_ref(), expiry_clock_ms(fleet.now_ms()))).await?;
    all.unreachable = unreachable;
    Ok(Json(all))
}

/// Block an address or a network
///
/// If it is already blocked, the request replaces the expiry and the reason, unless `keep_longer` applies.
#[utoipa::path(post, path = "/v1/blocks", tag = "blocks", operation_id = "add_block",
    request_body = NewBlock,
    responses((status = 200, body = Block), (status = 422, body = Problem)))]
pub async fn add(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    query: Query,
    Body(request): Body<NewBlock>,
) -> Result<Answer<Block>, Refusal> {
    query.only(&[])?;
    let change = once.change(
        &fleet,
        |_, block| block,
        move |state, now_ms| {
            let block = blocks::add(state, request, &caller.to_string(), expiry_clock_ms(now_ms)).map_err(invalid)?;
            let duration = block.expires.as_ref().map_or("permanent".to_owned(), |time| format!("until {time}"));
            let separator = if block.reason.is_empty() { "" } else { ": " };
            trail::set_object(&block.network);
            trail::set_detail(&format!("{duration}{separator}{}", block.reason));
            Ok(block)
        },
    );
    change.await
}

/// Remove a block
///
/// The network stays blocked if a list or a wider block covers it.
#[utoipa::path(delete, path = "/v1/blocks", tag = "blocks", operation_id = "remove_block",
    params(("network" = String, Query, description = "The blocked address or network."),
        ("reason" = Option<String>, Query, description = "Remove the block only if it has exactly this reason.")),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<StatusCode, Refusal> {
    let query = query.only(&["network", "reason"])?;
    let network = block::parse_list_entry(query.required("network")?);
    let network = network.map_err(|why| wrong("network", &why.to_string()))?;
    trail::set_object(&network.to_string());
    let reason = query.text("reason").map(str::to_owned);
    let change = fleet.change(move |state, now_ms| {
        if blocks::remove(state, network, reason.as_deref(), expiry_clock_ms(now_ms)) {
            return Ok(());
        }
        if reason.is_some() {
            return Err(Refusal::new(StatusCode::NOT_FOUND, format!("there is no block `{network}` with this reason")));
        }
        Err(match blocks::list_with(state, network) {
            Some(list) => {
                let why = format!("{network} is an entry of block list `{list}`: import the list again without it");
                Refusal::new(StatusCode::NOT_FOUND, why)
            }
            None => Refusal::not_found("block", &network.to_string()),
        })
    });
    change.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create or replace a block list
///
/// The replacement is atomic. If an entry is invalid, nothing changes.
#[utoipa::path(put, path = "/v1/block-lists/{name}", tag = "blocks", operation_id = "replace_block_list",
    params(("name" = String, Path,)),
    request_body = NewBlockList,
    responses((status = 200, body = BlockList), (status = 422, body = Problem)))]
pub async fn replace_list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    query: Query,
    LargeBody(request): LargeBody<NewBlockList>,
) -> Result<Json<BlockList>, Refusal> {
    query.only(&[])?;
    let list = computed(move || PreparedList::new(&name, &request.networks)).await?.map_err(invalid)?;
    let change = fleet
        .change(move |state, now_ms| blocks::replace_list(state, list, &caller.to_string(), now_ms).map_err(invalid));
    Ok(Json(change.await?.0))
}

/// Remove a block list
#[utoipa::path(delete, path = "/v1/block-lists/{name}", tag = "blocks", operation_id = "remove_block_list",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove_list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let change = fleet.change(move |state, now_ms| {
        let is_removed = blocks::remove_list(state, &name, &caller.to_string(), now_ms);
        if is_removed { Ok(()) } else { Err(Refusal::not_found("block list", &name)) }
    });
    change.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the heaviest external clients
#[utoipa::path(get, path = "/v1/clients", tag = "blocks", operation_id = "list_clients",
    params(("limit" = Option<u32>, Query, description = "The number of rows, from 1 to 1000. The default is 20."),
        ("host" = Option<String>, Query, description = "Count only the traffic of this host.")),
    responses((status = 200, body = Clients), (status = 404, body = Problem)))]
pub async fn clients(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Clients>, Refusal> {
    let query = query.only(&["limit", "host"])?;
    let limit = if query.text("limit").is_some() { query.number("limit")? } else { CLIENTS_DEFAULT };
    if !(1..=CLIENTS_MAX).contains(&limit) {
        return Err(wrong("limit", &format!("must be from 1 to {CLIENTS_MAX}")));
    }
    let answers = ask_hosts(&fleet, &query, &Question::Clients { limit: limit.max(HOST_CLIENTS_MIN) }).await?;
    let (mut all, rows) = (Clients::default(), answers.rows);
    (all.clients, all.unreachable) = (computed(move || heaviest(rows, limit)).await?, answers.unanswered);
    Ok(Json(all))
}

/// Sums the rows that hosts have returned for the same client and port.
fn heaviest(rows: Vec<Client>, limit: u32) -> Vec<Client> {
    let mut sums: BTreeMap<[String; 3], Client> = BTreeMap::new();
    for row in rows {
        let add = |sum: &mut Client| {
            sum.connections = sum.connections.saturating_add(row.connections);
            sum.new_per_s = sum.new_per_s.saturating_add(row.new_per_s);
            sum.rejected = sum.rejected.saturating_add(row.rejected);
            sum.is_blocked |= row.is_blocked;
        };
        sums.entry([&row.address, &row.service, &row.port].map(String::clone)).and_modify(add).or_insert(row);
    }
    let mut clients: Vec<Client> = sums.into_values().collect();
    Client::sort_heaviest_first(&mut clients);
    clients.truncate(limit as usize);
    clients
}

/// Queries the hosts whose agents know about blocks, and reports the others as unanswered.
async fn ask_hosts<T: DeserializeOwned>(
    fleet: &Fleet,
    query: &Query,
    question: &Question,
) -> Result<Answers<T>, Refusal> {
    let state = fleet.state();
    let (able, outdated): (Vec<_>, Vec<_>) =
        see::hosts(fleet, query)?.into_iter().partition(|(id, _)| state.has_feature(*id, block::FEATURE));
    let mut answers = see::ask_all(fleet, able, question).await;
    answers.unanswered.extend(outdated.iter().map(|(_, name)| format!("{name}: the agent is too old: upgrade it")));
    Ok(answers)
}

/// Hosts expire a block by the wall clock, and the server by its own, which ignores steps of the wall clock. Counting
/// from the later of the two means that neither ends a block early.
fn expiry_clock_ms(now_ms: u64) -> u64 {
    now_ms.max(crate::clock::now_ms())
}

fn invalid(error: FieldError) -> Refusal {
    Refusal::invalid(vec![error])
}

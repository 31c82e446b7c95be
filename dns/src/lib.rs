//! The DNS of one host: fleet names from an immutable view, everything else from the host's resolvers.
//!
//! In reading order: [`view`] (who may ask, and what every name means; built from the assignment), [`question`] (bytes
//! to a query, refusing early), [`answer`] (view + asker + query + seed = answer; all naming rules), [`manner`] (which
//! addresses of a service are sent, as it asks for it), `binding` (where web clients go), [`message`] (answer to bytes),
//! [`options`] with `why` and `cookie` (what is said beside it), [`reply`] (all of them in one pure step), [`prepared`] (the
//! same for the kernel), then the [`sockets`]: [`server`], `udp` (with `batch`, how datagrams come and go, `gather`, when,
//! `waiting`, whose turn it is when there are too many, and [`ready`], answers that need not be thought of again), `tcp`, `errand` (who may have
//! others asked, within `limit`), `forward` (everybody else's names: `special`, [`upstreams`], `health`, `exchange`,
//! [`heard`], `cache`, [`cut`]), `chase` (what stands behind a name that leads to another one), `search` (what a bare name means to
//! the host), and [`stats`] with [`histogram`]. [`trace`] says who would answer, and whom a name means.
//!
//! This crate will never recurse or validate: it answers what it knows, and hands on what others say, now or for as
//! long as they allow. It never talks to the orchestrator or the kernel's tables: whoever owns it publishes a new [`View`].

pub mod answer;
mod batch;
mod binding;
mod cache;
mod chase;
mod cookie;
pub mod cut;
mod errand;
mod exchange;
mod forward;
mod gather;
mod health;
pub mod heard;
pub mod histogram;
mod limit;
pub mod manner;
pub mod message;
pub mod options;
pub mod prepared;
pub mod question;
pub mod ready;
pub mod reply;
mod search;
pub mod server;
pub mod sockets;
mod special;
pub mod stats;
mod tcp;
pub mod trace;
mod udp;
pub mod upstreams;
pub mod view;
mod waiting;
mod why;

pub use server::{ResolveError, Server, StartError};
pub use sockets::Sockets;
pub use stats::Stats;
pub use trace::Trace;
pub use upstreams::Upstreams;
pub use view::{Local, View};

#[cfg(test)]
mod abuse_tests;
#[cfg(test)]
mod binding_tests;
#[cfg(test)]
mod bytes_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod forwarding_tests;
#[cfg(test)]
mod ipv6_tests;
#[cfg(test)]
mod links_tests;
#[cfg(test)]
mod manner_tests;
#[cfg(test)]
mod naming_tests;
#[cfg(test)]
mod options_tests;
#[cfg(test)]
mod outside_tests;
#[cfg(test)]
mod places_tests;
#[cfg(test)]
mod records_tests;
#[cfg(test)]
mod rfc8906_tests;
#[cfg(test)]
mod serving_tests;
#[cfg(test)]
mod ways_tests;

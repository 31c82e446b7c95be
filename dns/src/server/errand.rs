//! Questions that others are asked: how many at once, and what is told instead when there is no room.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use crate::answer::reply::Transport;
use crate::forward::cache::Stale;
use crate::forward::{Forwarder, fit_stale};
use crate::limit::Place;
use crate::server::shared::Shared;
use crate::stats::Counter;
use crate::wire::message::{Rcode, write_empty};
use crate::wire::options::Told;
use crate::wire::question::Query;

/// What is to be asked of others, and the place among all such questions.
pub(crate) struct Errand {
    subject: Subject,
    place: Place,
    forwarder: Arc<Forwarder>,
}

/// What a question is about.
enum Subject {
    /// Its own name, with what was heard of it last.
    Name(Option<Stale>),
    /// The name that this one leads to ([`crate::server::chase`]).
    Alias(String),
    /// The first of these that exists ([`crate::forward::search`]).
    Searched(Vec<String>),
}

/// How a question for others begins.
pub(crate) enum Begun {
    /// With the answer, as nobody need be asked.
    Known(Vec<u8>),
    /// With a word to come again later: too many wait already.
    Refused(Vec<u8>),
    /// With others to be asked.
    Errand(Errand),
}

impl Shared {
    /// Looks for what is known about the name of `query`, or about `alias`, to which it leads, and for a place if it is
    /// nothing.
    pub(crate) fn begin(&self, asker: IpAddr, query: &Query, alias: Option<String>, transport: Transport) -> Begun {
        let forwarder = self.forwarder_of(asker);
        let subject = match alias {
            Some(alias) => Subject::Alias(alias),
            None => match forwarder.known(query, transport, &self.counters) {
                Ok(told) => return Begun::Known(self.finish(&forwarder, told, asker, query, transport)),
                Err(stale) => match forwarder.candidates(query) {
                    None => Subject::Name(stale),
                    Some(names) if names.is_empty() => {
                        self.counters.add(Counter::ForwardNever);
                        let told = write_empty(query, Rcode::NxDomain, false).into();
                        return Begun::Known(self.finish(&forwarder, told, asker, query, transport));
                    }
                    Some(names) => Subject::Searched(names),
                },
            },
        };
        match self.in_flight.admit(asker, Instant::now()) {
            Some(place) => Begun::Errand(Errand { subject, place, forwarder }),
            None => {
                self.counters.add(Counter::ForwardOverLimit);
                let told = self.instead(subject.stale(), query, transport);
                Begun::Refused(self.finish(&forwarder, told, asker, query, transport))
            }
        }
    }

    /// The answer to `query` from those who know.
    pub(crate) async fn ask(&self, errand: Errand, asker: IpAddr, query: &Query<'_>, transport: Transport) -> Vec<u8> {
        let Errand { subject, place, forwarder } = errand;
        let stale = subject.stale().cloned();
        let asked = async {
            match subject {
                Subject::Name(stale) => forwarder.ask_upstreams(query, stale, transport, &self.counters).await,
                Subject::Alias(alias) => self.ask_alias(&forwarder, asker, query, &alias, transport).await,
                Subject::Searched(names) => self.ask_first(&forwarder, asker, query, &names, transport).await,
            }
        };
        let told = tokio::select! {
            told = place.paced(asked) => told,
            () = place.lost() => {
                self.counters.add(Counter::ForwardGaveWay);
                self.instead(stale.as_ref(), query, transport)
            }
        };
        self.finish(&forwarder, told, asker, query, transport)
    }

    /// Both at once.
    pub(crate) async fn forward(
        &self,
        asker: IpAddr,
        query: &Query<'_>,
        alias: Option<String>,
        transport: Transport,
    ) -> Vec<u8> {
        match self.begin(asker, query, alias, transport) {
            Begun::Known(bytes) | Begun::Refused(bytes) => bytes,
            Begun::Errand(errand) => self.ask(errand, asker, query, transport).await,
        }
    }

    /// What is told to whom nobody can be asked for now: what was heard last, or SERVFAIL.
    fn instead(&self, stale: Option<&Stale>, query: &Query, transport: Transport) -> Told {
        stale.map_or_else(
            || write_empty(query, Rcode::ServFail, false).into(),
            |stale| fit_stale(stale, query, transport, &self.counters),
        )
    }
}

impl Subject {
    fn stale(&self) -> Option<&Stale> {
        match self {
            Subject::Name(stale) => stale.as_ref(),
            Subject::Alias(_) | Subject::Searched(_) => None,
        }
    }
}

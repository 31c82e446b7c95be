//! Who moves after hosts came and went: as few as make it even again.
//!
//! Services first, each by itself: while one of its containers would be better placed elsewhere (in a group of hosts or on
//! a host with fewer of them), the one that gains most moves. Then hosts as a whole: from the one with most containers to
//! those with at least two fewer, unless a service would be worse off for it. Nobody moves twice, and nothing goes where
//! room has yet to be made: what moves serves on until another one does in its place.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::placement::{Placement, SPREAD_MAX};
use remuda_api::resource::{Availability, HostState};

use crate::score::{self, Score};
use crate::{Candidate, Wish, lack, rule};

/// A container that may move, as it would be placed now.
#[derive(Clone, Debug)]
pub struct Piece<'a> {
    pub wish: Wish<'a>,
    pub node_id: u32,
}

/// The piece of this index goes to this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub piece: usize,
    pub to: u32,
}

/// How alone a container is among those of its service: less is better, field by field.
type Company = ([u32; SPREAD_MAX], u32);

/// The moves, in an order in which they can be made. `hosts` have all that is on them.
pub fn rebalance(pieces: &[Piece], hosts: Vec<Candidate>) -> Vec<Move> {
    let mut by_service: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (at, piece) in pieces.iter().enumerate() {
        by_service.entry(piece.wish.service_id).or_default().push(at);
    }
    let index = hosts.iter().enumerate().map(|(at, host)| (host.node_id, at)).collect();
    let mut plan = Plan { pieces, hosts, index, moves: Vec::new(), moved: BTreeSet::new() };
    for mine in by_service.values() {
        while let Some((piece, to)) = plan.gain_of_service(mine) {
            plan.take(piece, to);
        }
    }
    plan.level();
    plan.moves
}

struct Plan<'a> {
    pieces: &'a [Piece<'a>],
    hosts: Vec<Candidate>,
    /// Of hosts, by node id.
    index: BTreeMap<u32, usize>,
    moves: Vec<Move>,
    moved: BTreeSet<usize>,
}

impl Plan<'_> {
    fn take(&mut self, piece: usize, to: usize) {
        let Piece { wish, node_id } = &self.pieces[piece];
        if let Some(from) = self.index.get(node_id) {
            self.hosts[*from].see_off(wish.service_id);
        }
        self.hosts[to].take(wish.service_id, wish.claim);
        self.moves.push(Move { piece, to: self.hosts[to].node_id });
        self.moved.insert(piece);
    }

    /// The container of a service that gains most by moving, and the index of its new host.
    fn gain_of_service(&mut self, mine: &[usize]) -> Option<(usize, usize)> {
        let mut best: Option<(Gain, usize, usize)> = None;
        for piece in self.most_crowded(mine) {
            let Some((gain, to)) = self.gain(piece) else { continue };
            if best.as_ref().is_none_or(|(most, ..)| gain > *most) {
                best = Some((gain, piece, to));
            }
        }
        best.map(|(_, piece, to)| (piece, to))
    }

    /// One container from the host with most of them in each group of hosts: the others there gain no more.
    fn most_crowded(&self, mine: &[usize]) -> Vec<usize> {
        let mut crowded: BTreeMap<Vec<&str>, (u32, usize)> = BTreeMap::new();
        for piece in mine.iter().filter(|piece| !self.moved.contains(piece)) {
            let Piece { wish, node_id } = &self.pieces[*piece];
            let Some(host) = self.index.get(node_id).map(|at| &self.hosts[*at]) else { continue };
            let count = host.count_of(wish.service_id);
            // One that is alone on its host is as alone as can be.
            if count < 2 && wish.spread.is_empty() {
                continue;
            }
            let group = wish.spread.iter().map(|key| rule::label(host, key).map_or("", String::as_str)).collect();
            let most = crowded.entry(group).or_insert((count, *piece));
            if count > most.0 {
                *most = (count, *piece);
            }
        }
        crowded.into_values().map(|(_, piece)| piece).collect()
    }

    /// The best host for a container that is better than the one it has, and by how much.
    fn gain(&mut self, piece: usize) -> Option<(Gain, usize)> {
        let Piece { wish, node_id } = &self.pieces[piece];
        let from = *self.index.get(node_id)?;
        self.hosts[from].see_off(wish.service_id);
        let (stay, fitting) = self.compare(wish, from, |_| true);
        let better = fitting.into_iter().filter(|(_, score)| company(score) < company(&stay));
        let best = better.min_by(|(_, a), (_, b)| a.cmp(b)).map(|(to, score)| (Gain::of(&stay, &score), to));
        self.hosts[from].see_back(wish.service_id);
        best
    }

    /// The score of where it is, without it, and of every other host that can take it, has no penalty and keeps as many soft rules.
    fn compare<'h>(
        &'h self,
        wish: &Wish<'h>,
        from: usize,
        may: impl Fn(&Candidate) -> bool,
    ) -> (Score<'h>, Vec<(usize, Score<'h>)>) {
        let groups = score::groups(wish, &self.hosts);
        let score = |at: usize| Score::of(wish, &self.hosts[at], groups.get(at).copied().unwrap_or_default());
        let stay = score(from);
        let others = (0..self.hosts.len()).filter(|at| *at != from && may(&self.hosts[*at]));
        let fitting = others.filter(|at| lack(wish, &self.hosts[*at]).is_none()).map(|at| (at, score(at)));
        (stay, fitting.filter(|(_, score)| !score.is_penalized && score.given_up <= stay.given_up).collect())
    }

    /// Evens out how many containers hosts have, whosever they are.
    fn level(&mut self) {
        let mut stuck: BTreeSet<u32> = BTreeSet::new();
        let mut on_host: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        let may_move = |piece: &Piece| piece.wish.placement == Placement::Spread;
        for (at, piece) in self.pieces.iter().enumerate().filter(|(_, piece)| may_move(piece)) {
            on_host.entry(piece.node_id).or_default().push(at);
        }
        loop {
            let open = self.hosts.iter().filter(|host| is_open(host));
            let Some(least) = open.map(|host| host.containers).min() else { return };
            let sources = self.hosts.iter().enumerate().filter(|(_, host)| {
                host.containers >= least + 2 && !stuck.contains(&host.node_id) && on_host.contains_key(&host.node_id)
            });
            let fullest = sources.max_by_key(|(_, host)| (host.containers, std::cmp::Reverse(&host.name)));
            let Some((from, node_id)) = fullest.map(|(at, host)| (at, host.node_id)) else { return };
            match self.emptier_for(from, &on_host[&node_id], least) {
                Some((piece, to)) => self.take(piece, to),
                None => drop(stuck.insert(node_id)),
            }
        }
    }

    /// A container of this host and an emptier one that suits it as well: the emptiest there is.
    fn emptier_for(&mut self, from: usize, here: &[usize], least: u32) -> Option<(usize, usize)> {
        let mut best: Option<(u32, usize, usize)> = None;
        for piece in here.iter().copied().filter(|piece| !self.moved.contains(piece)) {
            let wish = &self.pieces[piece].wish;
            let (most, reserved) = (self.hosts[from].containers - 2, score::reserved_permille(&self.hosts[from]));
            self.hosts[from].see_off(wish.service_id);
            let is_emptier = |host: &Candidate| {
                host.containers <= most && score::reserved_permille_with(host, wish.claim) <= reserved.max(1)
            };
            let (stay, fitting) = self.compare(wish, from, is_emptier);
            let suiting = fitting.into_iter().filter(|(_, score)| company(score) <= company(&stay));
            let emptiest = suiting.min_by(|(_, a), (_, b)| a.host.containers.cmp(&b.host.containers).then(a.cmp(b)));
            let found = emptiest.map(|(to, score)| (score.host.containers, piece, to));
            self.hosts[from].see_back(wish.service_id);
            if let Some(found) = found
                && best.is_none_or(|best| found.0 < best.0)
            {
                best = Some(found);
            }
            if best.is_some_and(|(containers, ..)| containers == least) {
                break;
            }
        }
        best.map(|(_, piece, to)| (piece, to))
    }
}

fn company(score: &Score) -> Company {
    (score.spread, score.of_service)
}

fn is_open(host: &Candidate) -> bool {
    host.state == HostState::Ready && host.availability == Availability::Active
}

/// By how much a service's containers are more alone, the widest groups first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Gain([i64; SPREAD_MAX + 1]);

impl Gain {
    fn of(stay: &Score, goes: &Score) -> Gain {
        let counts =
            |score: &Score| score.spread.into_iter().chain([score.of_service]).map(i64::from).collect::<Vec<_>>();
        let mut gain = [0; SPREAD_MAX + 1];
        gain.iter_mut()
            .zip(counts(stay).iter().zip(counts(goes)))
            .for_each(|(gain, (stays, goes))| *gain = stays - goes);
        Gain(gain)
    }
}

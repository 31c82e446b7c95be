//! Verifies a history. Each check returns its violations.

use std::collections::BTreeMap;

use super::clients::DATABASE;
use super::history::{ClientRecord, EpisodeRecord, Failover, History, Problem, Request, Status};

/// After clients have failed for this long, `status` must name the cause.
const OUTAGE_S: f64 = 15.0;
/// Failures belong to one outage unless the client is served for this long between them.
const RECOVERY_S: f64 = 3.0;
/// The server reports a recovery when it publishes it. The hosts have this long to apply it.
const PROPAGATION_S: f64 = 1.0;
/// Connections between servers, agents and etcd come and go.
const DESCRIPTOR_SLACK: u64 = 16;
/// An allocator keeps freed pages, and the event and audit logs fill up to their limits.
const MEMORY_SLACK_BYTES: u64 = 32 << 20;

type Check = fn(&History) -> Vec<String>;

pub const CHECKS: [(&str, Check); 7] = [
    ("no acknowledged write is lost", writes),
    ("no denied connection and no clear text passes", boundaries),
    ("no request fails during a planned operation", planned_operations),
    ("status agrees with the clients", status),
    ("the fleet converges and leaks nothing", convergence),
    ("every backup has the rows from before it", backups),
    ("the database never has two writers", writers),
];

fn writes(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for (name, store) in &history.stores {
        let is_absent = |key: &String| store.present.as_ref().is_some_and(|present| !present.contains(key));
        for (key, times_s) in store.acknowledged.iter().filter(|(key, _)| is_absent(key)) {
            let is_given_up = *name == DATABASE && may_be_lost(history, *times_s, f64::MAX);
            if !is_given_up && !store.reported_lost.contains(key) {
                found.push(format!("the {name} has lost {key}"));
            }
        }
    }
    found
}

/// Whether a failover before `until_s` may have lost a row: one that the former host acknowledged after the standby copy.
fn may_be_lost(history: &History, (start_s, end_s): (f64, f64), until_s: f64) -> bool {
    history
        .failovers
        .iter()
        .any(|&Failover { copy_s, lost_s }| end_s >= copy_s && start_s <= lost_s && lost_s < until_s)
}

fn backups(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for backup in &history.backups {
        let rows = history.stores.get(DATABASE).into_iter().flat_map(|store| &store.acknowledged);
        let due = rows
            .filter(|(_, times_s)| times_s.1 < backup.started_s && !may_be_lost(history, **times_s, backup.started_s));
        let absent = due.filter(|(key, _)| !backup.rows.contains(*key));
        found.extend(absent.map(|(key, _)| format!("{}: the backup lacks {key}", when(history, backup.started_s))));
    }
    found
}

/// The client writes one row at a time, so an older server must never respond after a newer one.
fn writers(history: &History) -> Vec<String> {
    let reversals = history.writers.windows(2).filter(|pair| pair[1].1 < pair[0].1);
    reversals.map(|pair| format!("{} went to an older server than {}", pair[1].0, pair[0].0)).collect()
}

fn boundaries(history: &History) -> Vec<String> {
    let denied = history.denied_successes.iter().map(|(at_s, to)| format!("{at_s} s: the guest reached {to}"));
    let frames = history.clear_frames;
    denied.chain((frames > 0).then(|| format!("{frames} frames between hosts were in clear text"))).collect()
}

/// Outside of all episodes, no client may fail.
fn planned_operations(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for episode in history.episodes.iter().filter(|episode| episode.is_planned) {
        found.extend(episode.operation_error.iter().map(|error| format!("{} failed: {error}", episode.name)));
    }
    for (name, client) in &history.clients {
        for (request, error) in failures(client) {
            if during(history, request.start_s, request.end_s)
                .all(|episode| episode.is_planned && client.has_spare_replica)
            {
                found.push(format!("{}: client {name}: {error}", when(history, request.start_s)));
            }
        }
    }
    found
}

fn status(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for (name, client) in &history.clients {
        for (start_s, end_s) in outages(client) {
            // After a fault, only a request that starts after the status shows that the service is still down.
            let still_fails = |status: &Status| {
                has_fault(history, status)
                    || failures(client).any(|(one, _)| (status.end_s + PROPAGATION_S..end_s).contains(&one.start_s))
            };
            let is_due =
                |status: &&Status| status.start_s >= start_s + OUTAGE_S && status.end_s <= end_s && still_fails(status);
            let silent = history.statuses.iter().filter(is_due).find(|status| !names_cause(history, client, status));
            found.extend(silent.map(|status| {
                let ids: Vec<&str> = status.problems.iter().map(|problem| problem.id.as_str()).collect();
                format!(
                    "{}: client {name} has failed since {start_s} s, and status has {ids:?}",
                    when(history, status.start_s)
                )
            }));
        }
    }
    for status in &history.statuses {
        let Some(critical) = status.problems.iter().find(|problem| problem.is_critical) else { continue };
        let is_disturbed = during(history, status.start_s, status.end_s).any(|episode| !episode.causes.is_empty());
        let is_near = |request: &Request| {
            request.start_s <= status.end_s + RECOVERY_S && request.end_s >= status.start_s - RECOVERY_S
        };
        if !is_disturbed && !history.clients.values().flat_map(failures).any(|(request, _)| is_near(request)) {
            let Problem { id, message, .. } = critical;
            found.push(format!(
                "{}: clients are served, and {id} is critical: {message}",
                when(history, status.start_s)
            ));
        }
    }
    found
}

/// While a fault lasts, a problem has to name it. Otherwise, it is enough to name a service that the client needs.
fn names_cause(history: &History, client: &ClientRecord, status: &Status) -> bool {
    let services = client.services.iter().copied().filter(|_| !has_fault(history, status));
    let causes = during(history, status.start_s, status.end_s).flat_map(|episode| &episode.causes);
    let mut words = causes.map(String::as_str).chain(services);
    let problems = status.problems.iter().filter(|problem| !problem.is_lasting());
    words.any(|word| problems.clone().any(|problem| problem.id.contains(word) || problem.message.contains(word)))
}

fn has_fault(history: &History, status: &Status) -> bool {
    during(history, status.start_s, status.end_s).any(|one| !one.causes.is_empty() && status.end_s < one.healed_s)
}

fn convergence(history: &History) -> Vec<String> {
    let stuck =
        |episode: &EpisodeRecord| Some(format!("after {}: {}", episode.name, episode.convergence_error.as_ref()?));
    history.episodes.iter().filter_map(stuck).chain(history.panics.clone()).chain(leaks(history)).collect()
}

pub fn leaks(history: &History) -> Vec<String> {
    let [before, after] = &history.resources;
    let grown = |what: &str, before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>, slack: u64| {
        let pairs = after.iter().map(|(name, count)| (name, before.get(name).copied().unwrap_or(0), *count));
        let grown = pairs.filter(|(_, before, after)| *after > before + slack);
        grown.map(|(name, before, after)| format!("{name}: {before} {what} before, {after} after")).collect::<Vec<_>>()
    };
    [
        grown("objects", &before.objects, &after.objects, 0),
        grown("descriptors", &before.descriptors, &after.descriptors, DESCRIPTOR_SLACK),
        grown("bytes", &before.memory_bytes, &after.memory_bytes, MEMORY_SLACK_BYTES),
    ]
    .concat()
}

fn failures(client: &ClientRecord) -> impl Iterator<Item = (&Request, &String)> {
    client.requests.iter().filter_map(|request| Some((request, request.error.as_ref()?)))
}

/// The start and the end of each time in which all or some of the client's requests failed.
fn outages(client: &ClientRecord) -> Vec<(f64, f64)> {
    let mut outages: Vec<(f64, f64)> = Vec::new();
    for (request, _) in failures(client) {
        match outages.last_mut() {
            Some((_, end_s)) if request.start_s - *end_s < RECOVERY_S => *end_s = request.end_s,
            _ => outages.push((request.start_s, request.end_s)),
        }
    }
    outages
}

fn during(history: &History, start_s: f64, end_s: f64) -> impl Iterator<Item = &EpisodeRecord> {
    history.episodes.iter().filter(move |episode| episode.start_s <= end_s && start_s <= episode.end_s)
}

fn when(history: &History, at_s: f64) -> String {
    format!("{at_s} s ({})", during(history, at_s, at_s).last().map_or("no episode", |episode| &episode.name))
}

#[cfg(test)]
mod tests {
    use super::super::history::Backup;
    use super::*;

    fn fail(history: &mut History, seconds: std::ops::Range<usize>) {
        let requests = &mut history.clients.get_mut("web").unwrap().requests[seconds];
        requests.iter_mut().for_each(|request| request.error = Some("refused".into()));
    }

    fn problem(id: &str) -> Vec<Problem> {
        vec![Problem { id: id.into(), message: String::new(), is_critical: true }]
    }

    /// An update from 0 to 20 s. Then h2 is cut off from 30 to 60 s, and the client fails until 65 s.
    fn correct() -> History {
        let update = EpisodeRecord { is_planned: true, healed_s: 15.0, end_s: 20.0, ..Default::default() };
        let (causes, start_s, healed_s, end_s) = (vec!["h2".into()], 30.0, 60.0, 70.0);
        let cut = EpisodeRecord { causes, start_s, healed_s, end_s, ..Default::default() };
        let seconds = || (0..90).map(f64::from);
        let requests = seconds().map(|start_s| Request { start_s, end_s: start_s + 0.1, error: None }).collect();
        let mut history = History {
            episodes: vec![update, cut],
            clients: [(
                "web",
                ClientRecord { services: &["shop/web"], has_spare_replica: true, requests, pending_s: None },
            )]
            .into(),
            statuses: seconds().map(|start_s| Status { start_s, end_s: start_s + 0.1, problems: vec![] }).collect(),
            ..History::default()
        };
        fail(&mut history, 30..65);
        history.statuses[45..60].iter_mut().for_each(|status| status.problems = problem("host-dead:h2"));
        history.statuses[60..68].iter_mut().for_each(|status| status.problems = problem("service-down:shop/web"));
        let store = history.stores.entry("API").or_default();
        store.acknowledged = ["a", "b"].map(|key| (key.to_owned(), (25.0, 26.0))).into();
        (store.present, store.reported_lost) = (Some(["a", "c"].map(String::from).into()), ["b".to_owned()].into());
        // A failover has lost the row `new`, between two backups.
        let rows = |keys: &[&str]| keys.iter().map(|key| (*key).to_owned()).collect();
        let store = history.stores.entry(DATABASE).or_default();
        store.acknowledged =
            [("old", 10.0), ("new", 25.0), ("late", 70.0)].map(|(key, s)| (key.into(), (s, s + 1.0))).into();
        store.present = Some(rows(&["old", "late"]));
        history.failovers.push(Failover { copy_s: 20.0, lost_s: 30.0 });
        history.backups = vec![
            Backup { started_s: 28.0, rows: rows(&["old", "new"]) },
            Backup { started_s: 68.0, rows: rows(&["old"]) },
        ];
        history.writers = vec![("old".into(), 1.0), ("new".into(), 1.0), ("late".into(), 2.0)];
        history.resources[1].descriptors.insert("h1 agent".into(), DESCRIPTOR_SLACK);
        history
    }

    #[test]
    fn each_kind_of_violation_fails_its_own_check_and_no_other() {
        let failing = |change: fn(&mut History)| {
            let mut history = correct();
            change(&mut history);
            (0..CHECKS.len()).filter(|at| !CHECKS[*at].1(&history).is_empty()).collect::<Vec<_>>()
        };
        assert!(failing(|_| {}).is_empty());
        let last_attempt_ends_late = |history: &mut History| {
            history.clients.get_mut("web").unwrap().requests[64].end_s = 69.5;
        };
        assert!(failing(last_attempt_ends_late).is_empty());
        let status_is_just_ahead = |history: &mut History| history.statuses[63].problems.clear();
        assert!(failing(status_is_just_ahead).is_empty());
        assert_eq!(failing(|history| history.stores.get_mut("API").unwrap().reported_lost.clear()), [0]);
        assert_eq!(failing(|history| history.failovers[0].copy_s = 27.0), [0, 5]);
        assert_eq!(failing(|history| history.failovers[0].lost_s = 24.0), [0, 5]);
        assert_eq!(failing(|history| history.backups[0].rows.retain(|key| key != "new")), [5]);
        assert_eq!(failing(|history| history.writers.push(("later".into(), 1.0))), [6]);
        assert_eq!(failing(|history| history.denied_successes.push((40.0, "api".into()))), [1]);
        assert_eq!(failing(|history| history.clear_frames = 1), [1]);
        assert_eq!(failing(|history| fail(history, 5..6)), [2]);
        assert_eq!(failing(|history| fail(history, 80..81)), [2]);
        assert_eq!(failing(|history| history.episodes[0].operation_error = Some(String::new())), [2]);
        assert_eq!(failing(|history| history.statuses[45].problems.clear()), [3]);
        assert_eq!(failing(|history| history.statuses[62].problems.clear()), [3]);
        assert_eq!(failing(|history| history.statuses[62].problems = problem("service-restarting:shop/web")), [3]);
        assert_eq!(failing(|history| history.statuses[50].problems = problem("host-dead:h3")), [3]);
        assert_eq!(failing(|history| history.statuses[50].problems = problem("service-down:shop/web")), [3]);
        assert_eq!(failing(|history| history.statuses[10].problems = problem("service-down:shop/web")), [3]);
        assert_eq!(failing(|history| history.episodes[1].convergence_error = Some(String::new())), [4]);
        assert_eq!(failing(|history| history.resources[1].objects.extend([("h1 containers".into(), 1)])), [4]);
        assert_eq!(failing(|history| history.resources[1].descriptors.extend([("h1 agent".into(), 17)])), [4]);
        assert_eq!(failing(|history| history.resources[1].memory_bytes.extend([("server".into(), 33 << 20)])), [4]);
    }
}

//! Waiting until the fleet is as asked, awake only when the server says that something changed.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::engine::JOB_TIMED_OUT;
use remuda_api::update::ChangeState;
use remuda_throttle::Backoff;
use tokio::time::timeout_at;

use crate::client::{Client, EventStream, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity::duration_words;
use crate::follow::display::Display;
use crate::follow::emptying::Emptying;
use crate::follow::patience::{Patience, Verdict};
use crate::follow::progress::{Progress, Scope, Seen, ServiceProgress, Want, measure};
use crate::output::listing::word;

/// `--timeout` where nothing is said.
pub const DEFAULT_TIMEOUT: &str = "60s";
/// A watch that is silent for this long is asked again: the connection may be dead without saying so.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);
/// Hosts retry a failed port at least every 10 s. Until then, its error may be older than the deployment that mends it.
const PORT_RETRY_LIMIT: Duration = Duration::from_secs(15);
/// First and last pause before a lost server is tried again.
const RETRY: Backoff = Backoff::from_millis(100, 2_000);

/// What to wait for, and how long.
pub struct Goal {
    pub aim: Aim,
    pub timeout: Duration,
    /// Words for success: `shop is up`.
    pub done: String,
}

impl Goal {
    /// Every container of one service is healthy and as `generation` wants it; 0 = any.
    pub fn healthy(stack: &str, service: &str, generation: u64, timeout: Duration, done: String) -> Self {
        let scope = Scope { stack: stack.to_owned(), services: Some(vec![service.to_owned()]) };
        Self { aim: Aim::Services { scope, want: Want::Deployed, generation }, timeout, done }
    }
}

pub enum Aim {
    /// Containers of services as wanted. Hosts must have done every step of `generation`; 0 = any.
    Services { scope: Scope, want: Want, generation: u64 },
    /// Nothing left on a host.
    Empty(Emptying),
}

/// How following ended, when nothing went wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Done,
    /// By Ctrl-C: what was asked for goes on.
    Detached,
}

/// Follows until done, detached by Ctrl-C, or out of time.
pub async fn converge(client: &Client, goals: &[Goal]) -> Outcome {
    Ok(pursue(client, goals).await?.code())
}

impl End {
    /// Who stops following does not know that it is done: `remuda host drain h2 && reboot` must not go on.
    pub fn code(self) -> ExitCode {
        match self {
            Self::Done => ExitCode::SUCCESS,
            Self::Detached => ExitCode::FAILURE,
        }
    }
}

/// [`converge`] for those who have more to say at its end.
pub async fn pursue(client: &Client, goals: &[Goal]) -> Result<End, Failure> {
    let started = Instant::now();
    let mut display = Display::new(goals.iter().map(|goal| goal.aim.lines()).sum());
    let outcome = tokio::select! {
        outcome = follow(client, goals, &mut display) => outcome,
        _ = tokio::signal::ctrl_c() => {
            display.end();
            let again = goals.first().map(|goal| goal.aim.again()).unwrap_or_default();
            errln!("detached: the change continues in the background; {again}");
            return Ok(End::Detached);
        }
    };
    display.end();
    outcome?;
    let words: Vec<&str> = goals.iter().map(|goal| goal.done.as_str()).collect();
    errln!("{} ({})", words.join(", "), duration_words(started.elapsed()));
    Ok(End::Done)
}

impl Aim {
    fn measure(&self, seen: &Seen) -> Progress {
        match self {
            Self::Services { scope, want, generation } => measure(scope, *want, *generation, seen),
            Self::Empty(emptying) => emptying.measure(seen),
        }
    }

    /// No change of ours has to be published everywhere before it counts.
    fn is_only_asking(&self) -> bool {
        matches!(self, Self::Services { generation: 0, .. } | Self::Empty(_))
    }

    /// How many bars it takes, as far as is known.
    fn lines(&self) -> usize {
        match self {
            Self::Services { scope, .. } => scope.services.as_ref().map_or(1, Vec::len),
            Self::Empty(_) => 1,
        }
    }

    /// What waits for the same, in words.
    fn again(&self) -> String {
        match self {
            Self::Services { scope, want, .. } => {
                let gone = if *want == Want::Gone { " --for gone" } else { "" };
                let name = match &scope.services {
                    Some(names) if names.len() == 1 => format!("{}/{}", scope.stack, names[0]),
                    _ => scope.stack.clone(),
                };
                format!("to wait for it, run `remuda wait {name}{gone}`")
            }
            Self::Empty(Emptying { host, .. }) => {
                format!("wait for it with `remuda host drain {host}`, or cancel it with `remuda host activate {host}`")
            }
        }
    }
}

async fn follow(client: &Client, goals: &[Goal], display: &mut Display) -> Result<(), Failure> {
    let limit = goals.iter().map(|goal| goal.timeout).max().unwrap_or_default();
    let deadline = tokio::time::Instant::now() + limit;
    let mut last = None;
    let mut backoff = RETRY;
    loop {
        let attempt = timeout_at(deadline, watch(client, goals, display, &mut last, &mut backoff)).await;
        match attempt {
            Ok(Ok(outcome)) => return outcome,
            // With several servers, the leader may change before the first look.
            Ok(Err(lost)) if last.is_none() && (backoff.is_retrying() || !client.has_several_servers()) => {
                return Err(lost);
            }
            Ok(Err(_)) => {
                display.say("lost the connection to the server; retrying (running containers are not affected)");
                if timeout_at(deadline, tokio::time::sleep(backoff.next_delay())).await.is_err() {
                    return Err(out_of_time(limit, last));
                }
            }
            Err(_) => return Err(out_of_time(limit, last)),
        }
    }
}

/// Until done, or given up by the fleet; an error of the outer kind means that the server was lost. The watch is opened
/// before the first look, so that no change falls between the two.
async fn watch(
    client: &Client,
    goals: &[Goal],
    display: &mut Display,
    last: &mut Option<Vec<Progress>>,
    backoff: &mut Backoff,
) -> Result<Result<(), Failure>, Failure> {
    let mut ticks = client.events(&["watch"], &[]).await.map_err(Refusal::into_failure)?;
    let is_only_asking = goals.iter().all(|goal| goal.aim.is_only_asking());
    let mut patience = Patience::new(is_only_asking);
    // Containers enter DNS and load balancing in a later generation than the one that declared them.
    let mut serving_generation = None;
    // The first tick comes at once.
    let mut limit = SILENCE_LIMIT;
    let began = Instant::now();
    loop {
        next_tick(&mut ticks, limit).await?;
        let seen = look(client).await?;
        backoff.reset();
        let mut progress: Vec<Progress> = goals.iter().map(|goal| goal.aim.measure(&seen)).collect();
        serving_generation = match serving_generation {
            _ if is_only_asking || !progress.iter().all(Progress::has_containers) => None,
            None => Some(current_generation(client).await?),
            known => known,
        };
        if let Some(generation) = serving_generation {
            progress.iter_mut().for_each(|progress| progress.wait_for_hosts(generation, &seen));
        }
        progress.iter().for_each(|progress| display.show(progress));
        let services = || progress.iter().flat_map(|progress| &progress.services);
        // The rollback of a sidekick can end after that of its primary.
        let is_rolling_back = services().any(|service| service.is_restoring && service.given_up.is_none());
        if let Some(service) = services().find(|service| service.given_up.is_some() && !is_rolling_back) {
            return Ok(Err(given_up(service)));
        }
        if let Some(job) = services().find(|service| service.has_timed_out(&seen)) {
            return Ok(Err(timed_out(&job.name)));
        }
        if let Some((name, error)) = services().find_map(|service| Some((&service.name, service.port_error.as_ref()?)))
            && began.elapsed() >= PORT_RETRY_LIMIT
        {
            let advice = "the host keeps retrying; `remuda status` shows its problems";
            return Ok(Err(Failure::new(format!("{name} is not reachable: {error}")).advice(advice)));
        }
        let verdict = patience.judge(&progress, Instant::now());
        if verdict == Verdict::DoneButLate {
            display.say(&format!("note: {}", late(&progress)));
        }
        if matches!(verdict, Verdict::Done | Verdict::DoneButLate) {
            for service in progress.iter().flat_map(|progress| &progress.services) {
                for host in &service.dead_hosts {
                    display.say(&format!("note: host {host} is dead; it runs {} when it returns", service.name));
                }
            }
        }
        *last = Some(progress);
        match verdict {
            Verdict::Done | Verdict::DoneButLate => return Ok(Ok(())),
            Verdict::Again(after) => limit = after.min(SILENCE_LIMIT),
        }
    }
}

fn timed_out(job: &str) -> Failure {
    Failure::new(format!("job {job} was {JOB_TIMED_OUT}"))
        .advice(format!("see `remuda logs {job}`, then raise `time_limit` or run `remuda restart {job}`"))
}

/// A change that the fleet ended itself.
fn given_up(service: &ServiceProgress) -> Failure {
    let name = &service.name;
    let (state, reason) = service.given_up.clone().unwrap_or_default();
    let what = if service.is_restoring { "rollback" } else { "update" };
    let advice = match state {
        ChangeState::Paused if service.is_restoring => format!(
            "it was returning to its last working revision; find the cause with `remuda logs {name}`, then continue \
             with `remuda rollout resume {name}`"
        ),
        ChangeState::Paused => format!(
            "continue with `remuda rollout resume {name}`, roll back with `remuda rollout undo {name}`, or fix the \
             Compose file and run `remuda up` again"
        ),
        _ => format!("the service runs its previous revision; see `remuda rollout history {name}`"),
    };
    let lines = reason.lines().map(str::to_owned);
    Failure::new(format!("the {what} of {name} was {}", word(&state).replace('-', " "))).details(lines).advice(advice)
}

/// All containers run, and some hosts have not said that they have published it.
fn late(progress: &[Progress]) -> String {
    let mut hosts: Vec<&str> = progress.iter().flat_map(|progress| &progress.behind).map(String::as_str).collect();
    hosts.sort_unstable();
    hosts.dedup();
    format!("the change has not yet been confirmed by {} (see `remuda host inspect HOST`)", hosts.join(", "))
}

/// Returns when something changed, or nothing for `limit`.
async fn next_tick(ticks: &mut EventStream, limit: Duration) -> Result<(), Failure> {
    match tokio::time::timeout(limit, ticks.next()).await {
        Ok(Some(Ok(_))) => {
            ticks.skip_ready();
            Ok(())
        }
        Ok(Some(Err(failure))) => Err(failure),
        Ok(None) => Err(Failure::new("the server closed the watch stream")),
        Err(_) => Ok(()),
    }
}

/// A new watch stream starts with the server's generation, whereas an open one may lag behind.
async fn current_generation(client: &Client) -> Result<u64, Failure> {
    let mut ticks = client.events(&["watch"], &[]).await.map_err(Refusal::into_failure)?;
    let tick = ticks.next().await.ok_or_else(|| Failure::new("the server closed the watch stream"))??;
    let generation =
        serde_json::from_str::<serde_json::Value>(&tick.data).ok().and_then(|tick| tick["generation"].as_u64());
    generation.ok_or_else(|| Failure::new("the server's watch stream has no generation"))
}

pub async fn look(client: &Client) -> Result<Seen, Failure> {
    let (services, containers, hosts) =
        tokio::try_join!(client.get(&["services"]), client.get(&["containers"]), client.get(&["hosts"]))?;
    Ok(Seen { services, containers, hosts })
}

fn out_of_time(limit: Duration, last: Option<Vec<Progress>>) -> Failure {
    let last = last.unwrap_or_default();
    let missing: Vec<String> = last.iter().map(Progress::missing).filter(|words| !words.is_empty()).collect();
    let missing = if missing.is_empty() { "the server did not respond".into() } else { missing.join("; ") };
    Failure::new(format!("timed out after {}: {missing}", duration_words(limit)))
        .details(last.iter().flat_map(Progress::reasons))
        .advice("the change continues in the background; check it with `remuda ps`, `remuda why NAME` or `remuda logs NAME`, or raise --timeout")
}

//! `remuda stop`, `start` and `restart`: containers go, come and are replaced, with all that is declared of them kept.

use std::collections::BTreeSet;

use remuda_api::apply::StackApplied;
use remuda_api::resource::{ServiceState, Volume};
use reqwest::Method;
use serde_json::json;

use crate::client::name::{self, Known, Target};
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::follow::Follow;
use crate::follow::converge::Goal;
use crate::follow::progress::is_without_containers;
use crate::output::listing::{out, outln};

#[derive(clap::Args)]
pub struct Args {
    /// Stacks or services, by name or unique prefix; `restart` also accepts containers (`REMUDA_EXACT_NAMES=1` turns prefixes off)
    #[arg(required = true, value_name = "STACK[/SERVICE]")]
    names: Vec<String>,
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    result: ResultArgs,
}

/// What is asked of a service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ask {
    Start,
    Stop,
    Restart,
}

impl Ask {
    fn word(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
        }
    }

    fn done(self) -> &'static str {
        match self {
            Self::Start => "is up",
            Self::Stop => "is stopped",
            Self::Restart => "is restarted",
        }
    }
}

/// One after the other, each whether or not others could be asked; then all that could are followed.
pub async fn run(args: Args, ask: Ask, client: &Client) -> Outcome {
    let known = Known::ask(client).await?;
    let mut chosen = chosen(&args.names, &known)?;
    if ask == Ask::Restart {
        // Of a whole stack those that have something to restart.
        let has_containers = |target: &Target| match target {
            Target::Container(_) => true,
            Target::Service { stack, service: name } => {
                let held = known.services.iter().find(|service| service.stack == *stack && service.name == *name);
                held.is_some_and(|service| service.desired > 0 && !is_without_containers(service))
            }
        };
        if chosen.iter().any(has_containers) {
            chosen.retain(has_containers);
        }
    } else if let Some(Target::Container(name)) = chosen.iter().find(|target| matches!(target, Target::Container(_))) {
        return Err(alone(name, ask, &known));
    }
    for word in &args.names {
        match stack_meant(word, &known)? {
            Some(stack) => name::Meant::workload(word, &stack).confirm(client, true).await?,
            None => known.target(word)?.confirm(word, client).await?,
        }
    }
    if ask == Ask::Stop {
        warn_of_pruning(&chosen, &known, client).await;
    }
    let meant = chosen.len();
    let (mut goals, mut failed, mut results) = (Vec::new(), Vec::new(), Vec::new());
    for target in chosen {
        let applied = match send(&target, ask, client).await {
            Ok(applied) => applied,
            Err(failure) => {
                failed.push((target.name(), failure));
                continue;
            }
        };
        let (stack, service) = service_of(&target, &known);
        match applied.changes.as_slice() {
            changes if args.result.is_json() => results.push(json!({"name": target.name(), "changes": changes})),
            [] => outln!("{}: no changes", target.name())?,
            changes if matches!(target, Target::Container(_)) => outln!("{}", changes.join("\n"))?,
            changes => out(&changes.iter().map(|line| format!("{stack}/{line}\n")).collect::<String>())?,
        }
        let generation = if applied.changes.is_empty() { 0 } else { applied.generation };
        let done = format!("{stack}/{service} {}", ask.done());
        goals.push(Goal::healthy(&stack, &service, generation, args.follow.timeout, done));
    }
    args.result.json(&results)?;
    let outcome = args.follow.until(&goals, client).await;
    match all_of(failed, meant, ask) {
        Ok(()) => outcome,
        Err(failure) => {
            // Two things went wrong: the first to be said is what became of those that were changed.
            if let Err(other) = outcome {
                let _ = other.report();
            }
            Err(failure)
        }
    }
}

/// Prints a note if one of these services mounts a local volume. A failed lookup does not prevent the stop.
async fn warn_of_pruning(chosen: &[Target], known: &Known, client: &Client) {
    let volumes: Vec<Volume> = client.get(&["volumes"]).await.unwrap_or_default();
    let is_stopped = |user: &String| {
        let (stack, service) = service_of(&Target::Container(user.clone()), known);
        chosen.iter().any(|target| target.name() == format!("{stack}/{service}"))
    };
    if volumes.iter().filter(|volume| volume.host.is_some()).any(|volume| volume.used_by.iter().any(is_stopped)) {
        errln!("{}", super::impact::PRUNE_WARNING);
    }
}

async fn send(target: &Target, ask: Ask, client: &Client) -> Result<StackApplied, Failure> {
    let path = match target {
        Target::Container(name) => vec!["containers", name, ask.word()],
        Target::Service { stack, service } => vec!["services", stack, service, ask.word()],
    };
    client.send(Method::POST, &path, &serde_json::Map::new()).await.map_err(Refusal::into_failure)
}

/// Stack and name; of a container those of its service.
fn service_of(target: &Target, known: &Known) -> (String, String) {
    match target {
        Target::Service { stack, service } => (stack.clone(), service.clone()),
        Target::Container(name) => {
            let held = known.containers.iter().find(|container| container.name == *name);
            held.map(|held| (held.stack.clone(), held.service.clone())).unwrap_or_default()
        }
    }
}

/// A service has as many containers as it is scaled to: one that was stopped alone would be replaced.
fn alone(name: &str, ask: Ask, known: &Known) -> Failure {
    let (stack, service) = service_of(&Target::Container(name.to_owned()), known);
    Failure::new(format!(
        "cannot {} the single container `{name}`: service {stack}/{service} maintains its replica count",
        ask.word()
    ))
    .advice(format!(
        "replace it with `remuda restart {name}`, or change the count with `remuda scale {stack}/{service}=N`"
    ))
}

/// Which services could not be asked, and why; where one was meant, it speaks for itself.
fn all_of(mut failed: Vec<(String, Failure)>, meant: usize, ask: Ask) -> Result<(), Failure> {
    if failed.is_empty() {
        return Ok(());
    }
    if meant == 1 {
        return Err(failed.remove(0).1);
    }
    let names: Vec<&str> = failed.iter().map(|(service, _)| service.as_str()).collect();
    let lines: Vec<String> = failed.iter().map(|(service, failure)| format!("{service}: {failure}")).collect();
    Err(Failure::new(format!("cannot {} {}", ask.word(), names.join(", "))).details(lines))
}

/// The stack that a word selects, if any. The full name of a stack takes precedence over a service or container, and their
/// full names over the prefix of a stack.
fn stack_meant(word: &str, known: &Known) -> Result<Option<String>, Failure> {
    let stacks: Vec<String> =
        known.services.iter().map(|service| service.stack.clone()).collect::<BTreeSet<_>>().into_iter().collect();
    let begins = |stack: &String| stack.to_ascii_lowercase().starts_with(&word.to_ascii_lowercase());
    let is_stack =
        stacks.iter().any(|stack| stack.eq_ignore_ascii_case(word)) || (!known.has(word) && stacks.iter().any(begins));
    is_stack.then(|| name::one_of("stack", word, &stacks, "remuda stacks").cloned()).transpose()
}

/// Each once, in the order typed; a stack means all of its services.
fn chosen(typed: &[String], known: &Known) -> Result<Vec<Target>, Failure> {
    let living = || known.services.iter().filter(|service| service.state != ServiceState::Removing);
    let mut found: Vec<Target> = Vec::new();
    for word in typed {
        let meant: Vec<Target> = match stack_meant(word, known)? {
            None => vec![known.target(word)?],
            Some(stack) => {
                let own = living().filter(|service| service.stack == stack);
                own.map(|s| Target::Service { stack: s.stack.clone(), service: s.name.clone() }).collect()
            }
        };
        for target in meant {
            if !found.contains(&target) {
                found.push(target);
            }
        }
    }
    match found.is_empty() {
        true => Err(Failure::new(format!("{} is being removed", typed.join(", ")))),
        false => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::resource::Service;

    use super::*;

    fn service(stack: &str, name: &str) -> Service {
        let bare = r#"{"name":"","stack":"","kind":"replicated","vip":null,"ports":[],"desired":1,"running":0,"healthy":0,
            "state":"active","image":null,"generation":3}"#;
        let bare: Service = serde_json::from_str(bare).unwrap();
        Service { name: name.into(), stack: stack.into(), ..bare }
    }

    #[test]
    fn a_stack_means_all_its_services_and_none_is_named_twice() {
        let services = vec![service("shop", "web"), service("shop", "db"), service("blog", "web")];
        let known = Known { services, ..Known::default() };
        let found = |typed: &[&str]| {
            let typed: Vec<String> = typed.iter().map(|word| (*word).to_owned()).collect();
            chosen(&typed, &known).map(|targets| targets.iter().map(Target::name).collect::<Vec<_>>())
        };
        assert_eq!(found(&["shop/db", "shop"]).unwrap(), ["shop/db", "shop/web"]);
        assert_eq!(found(&["shop_db"]).unwrap(), ["shop/db"]);
        assert_eq!(found(&["sho", "blog/w"]).unwrap(), ["shop/web", "shop/db", "blog/web"]);
        assert!(found(&["shop/none"]).is_err() && found(&["none"]).is_err());
    }

    #[test]
    fn what_could_not_be_asked_is_named_and_one_alone_speaks_for_itself() {
        let refused = |name: &str| (name.to_owned(), Failure::new("is being removed"));
        assert!(all_of(Vec::new(), 2, Ask::Stop).is_ok());
        let alone = all_of(vec![refused("shop/web")], 1, Ask::Stop).unwrap_err();
        assert_eq!(alone.to_string(), "is being removed");
        let one = all_of(vec![refused("shop/web")], 2, Ask::Stop).unwrap_err();
        assert_eq!(one.to_string(), "cannot stop shop/web; shop/web: is being removed");
    }
}

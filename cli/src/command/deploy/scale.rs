//! `remuda scale STACK/SVC=N…`: all or nothing, followed until it is so.

use std::collections::BTreeSet;
use std::time::Duration;

use remuda_api::resource::{Scale, Service};
use reqwest::Method;

use crate::client::connection::ConnectionArgs;
use crate::client::name::{self, ServiceName};
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::follow::Follow;
use crate::follow::converge::Goal;

#[derive(clap::Args)]
pub struct Args {
    /// Services and their new replica counts (`REMUDA_EXACT_NAMES=1` turns prefixes off)
    #[arg(required = true, value_name = "STACK/SERVICE=N", value_parser = wish)]
    services: Vec<Wish>,
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    result: ResultArgs,
}

/// As it was typed.
#[derive(Clone, Debug)]
struct Wish {
    name: String,
    replicas: u32,
}

/// With the service's stack known.
#[derive(Clone, Debug)]
struct Scaled {
    stack: String,
    service: String,
    replicas: u32,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    scale(args, false, connection).await
}

/// `remuda service scale`, which accepts no prefixes.
pub async fn run_exact(args: Args, connection: &ConnectionArgs) -> Outcome {
    scale(args, true, connection).await
}

/// The words are checked before a server is looked for.
async fn scale(args: Args, is_exact: bool, connection: &ConnectionArgs) -> Outcome {
    once_each(args.services.iter().map(|wish| wish.name.clone()))?;
    let client = &Client::new(connection.connection()?)?;
    let wishes = resolved(&args.services, client).await?;
    once_each(wishes.iter().map(|wish| format!("{}/{}", wish.stack, wish.service)))?;
    for (typed, found) in args.services.iter().zip(&wishes) {
        let full = format!("{}/{}", found.stack, found.service);
        let meant = name::Meant::workload(&typed.name, &full);
        if is_exact {
            meant.require_exact()?;
        }
        meant.confirm(client, true).await?;
    }
    let body = Scale {
        services: wishes.iter().map(|wish| (format!("{}/{}", wish.stack, wish.service), wish.replicas)).collect(),
    };
    let sent: Result<serde_json::Value, Refusal> = client.send(Method::POST, &["scale"], &body).await;
    let answer = sent.map_err(Refusal::into_failure)?;
    for wish in &wishes {
        errln!("{}/{}: scaling to {}", wish.stack, wish.service, wish.replicas);
    }
    args.result.json(&answer)?;
    let generation = answer.get("generation").and_then(serde_json::Value::as_u64).unwrap_or(0);
    let goals: Vec<Goal> = wishes.iter().map(|wish| goal(wish, generation, args.follow.timeout)).collect();
    args.follow.until(&goals, client).await
}

fn once_each(names: impl ExactSizeIterator<Item = String>) -> Result<(), Failure> {
    let count = names.len();
    match names.collect::<BTreeSet<_>>().len() {
        different if different < count => {
            Err(Failure::usage("a service is named twice").advice("specify each service only once"))
        }
        _ => Ok(()),
    }
}

/// A beginning is enough where no other service begins so.
async fn resolved(requests: &[Wish], client: &Client) -> Result<Vec<Scaled>, Failure> {
    let scaled = |request: &Wish, (stack, service)| Scaled { stack, service, replicas: request.replicas };
    if let [request] = requests {
        return Ok(vec![scaled(request, name::find_service(client, &request.name).await?)]);
    }
    let services: Vec<Service> = client.get(&["services"]).await?;
    requests.iter().map(|request| Ok(scaled(request, name::service_named(&services, &request.name)?))).collect()
}

fn goal(wish: &Scaled, generation: u64, timeout: Duration) -> Goal {
    let done = format!("{}/{} is scaled to {}", wish.stack, wish.service, wish.replicas);
    Goal::healthy(&wish.stack, &wish.service, generation, timeout, done)
}

/// `shop/web=6`.
fn wish(text: &str) -> Result<Wish, String> {
    let form = || "expected STACK/SERVICE=N, such as shop/web=6".to_owned();
    let (name, replicas) = text.split_once('=').ok_or_else(form)?;
    ServiceName::parse(name).map_err(|_| form())?;
    let replicas = replicas.parse().map_err(|_| form())?;
    if replicas > remuda_api::spec::REPLICAS_MAX {
        return Err(format!("a service can have at most {} replicas", remuda_api::spec::REPLICAS_MAX));
    }
    Ok(Wish { name: name.to_owned(), replicas })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wish_names_stack_service_and_number() {
        let six = wish("shop/web=6").unwrap();
        assert_eq!(
            (six.name.as_str(), six.replicas, wish("shop_web=6").unwrap().name.as_str()),
            ("shop/web", 6, "shop_web")
        );
    }

    #[test]
    fn a_wish_that_cannot_be_is_refused() {
        for text in ["shop/web", "web=6", "shop/web=-1", "shop/web=1000000000", "shop/=1", "shop/web=", "shop/web=x"] {
            assert!(wish(text).is_err(), "{text}");
        }
    }
}

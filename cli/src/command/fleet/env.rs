//! `remuda env …`: the server's environments, and what holds for every service of one that does not say otherwise.

use std::process::ExitCode;

use remuda_api::environment::{Environment, EnvironmentChange, EnvironmentCreate, EnvironmentSettings};
use remuda_api::placement::Placement;
use remuda_api::policy::{Isolation, PolicyMode, PublishedPolicy};
use remuda_api::spec::DockerSocket;
use remuda_api::traffic::Balance;
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{ListingArgs, OutputArgs, json, out, outln, print};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create an environment with its own hosts, addresses, DNS names, secrets and API keys
    #[command(after_help = "Examples:
  remuda env create staging
  remuda env create lab --overlay-pool 172.20.0.0/16 --vip-pool 172.21.0.0/20
  remuda token create --environment staging      print the command that joins a host to it
  remuda key create ann --environment staging    create a key that is valid only in it")]
    Create {
        /// Environment name (letters, digits and hyphens); its services resolve as SERVICE.STACK.NAME.remuda.internal
        name: String,
        /// Address pool for containers [default: the next free /16, starting at 10.44.0.0]
        #[arg(long, value_name = "CIDR")]
        overlay_pool: Option<String>,
        /// Address pool for service VIPs [default: the next free /16]
        #[arg(long, value_name = "CIDR")]
        vip_pool: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List the environments that your API key can access
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda env ls
  remuda env ls -o json | jq -r '.[].name'"
    )]
    Ls(ListingArgs),
    /// Remove an environment, including its keys and secrets; it must have no hosts or stacks
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda env rm staging"
    )]
    Rm {
        /// Full name (prefixes are not accepted)
        name: String,
    },
    /// Show the settings of the environment
    #[command(after_help = "Examples:
  remuda env get
  remuda env get -o json | jq .dsr")]
    Get {
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: Format,
    },
    /// Change the settings of the environment; hosts apply them without a restart
    #[command(after_help = "Examples:
  remuda env set dsr=true        use direct server return, except for services that set dsr: false
  remuda env set dsr=false
  remuda env set balance=adaptive
  remuda env set placement=binpack
  remuda env set isolation=stack
  remuda env set routed-clients=10.8.0.0/24

Settings:
  balance=adaptive|default       if adaptive, services that set no `balance` avoid slow containers, and their names
                                 resolve to their VIPs; services with `endpoint_mode: dnsrr` are left as they are
  dsr=true|false                 direct server return; requirements: docs/guides/ingress/publish-ports.md
  placement=spread|binpack       schedule new containers on the least loaded or the most loaded eligible host;
                                 replicas of one service are spread across hosts in both modes
  isolation=flat|stack           whether the default networks of all stacks form one network, or are separate as in
                                 Docker
  policy_mode=enforce|audit      if audit, networks and policies count what they would deny and drop nothing
  published_policy=either|identity
                                 if identity, policy treats a container that connects to a published port as if it had
                                 connected directly; `remuda policy connections --denied` shows what that would block
  encryption=wireguard|off       encrypt traffic between hosts; open connections continue, and the command waits until
                                 every host has switched
  routing=native|vxlan           if native, hosts on one subnet exchange container traffic without encapsulation, and
                                 fall back to the tunnel where the network drops it; not with encryption
  routed-clients=CIDR,...|none   let clients in these IPv4 ranges, such as a VPN, route to containers and VIPs through
                                 any host; network policy applies to them
  docker_socket=engine|read-only
                                 what a mount of /var/run/docker.sock gives to services deployed from now on: the
                                 host's engine, or this environment's Swarm API, read-only (for Traefik or Prometheus)
  metadata=true|false            whether containers can read Rancher's metadata API at http://rancher-metadata
  host_access=true|false         if false, reject settings that give access to a host (privileged mode, docker.sock,
                                 devices) for every API key; running services are not affected")]
    Set {
        /// Settings to change
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<String>,
        /// Output format
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: Format,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One KEY=VALUE per line
    #[default]
    Line,
    Json,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Create { name, overlay_pool, vip_pool, output } => {
            let wish = EnvironmentCreate { name, overlay_pool, vip_pool };
            let made = client.send(Method::POST, &["environments"], &wish).await;
            print::<Environment>(&[made.map_err(Refusal::into_failure)?], output.output)?;
            errln!("To add a host, run: remuda token create --environment {}", wish.name);
        }
        Command::Ls(output) => output.print(&client.get::<Vec<Environment>>(&["environments"]).await?)?,
        Command::Rm { name } => {
            client.delete(&["environments", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed")?;
        }
        Command::Get { output } => show(&client.get(&["environment"]).await?, output)?,
        Command::Set { settings, output } => {
            let change = change(&settings)?;
            let answer = client.send(Method::PATCH, &["environment"], &change).await;
            show(&answer.map_err(Refusal::into_failure)?, output)?;
            if change.routing == Some(remuda_api::tunnel::native::Routing::Native) {
                errln!("Hosts now probe each other. See the result with `remuda hosts -o wide` or `remuda doctor`.");
            }
            if change.routed_clients.as_ref().is_some_and(|ranges| !ranges.is_empty()) {
                errln!("Clients need a route to the pools that `remuda env ls` shows, with any host as the gateway.");
            }
            if change.published_policy == Some(PublishedPolicy::Identity) {
                errln!("warning: this does not cover ports with `mode: host`; restrict those with a `cidr` rule");
            }
            if let Some(setting) = change.encryption {
                super::encryption::wait(client, setting).await?;
            }
            if change.isolation.is_some() || change.policy_mode.is_some() {
                crate::output::policy::warn(&client.get(&["policy"]).await?);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn show(settings: &EnvironmentSettings, format: Format) -> Result<(), Failure> {
    let routed_clients = settings.routed_clients.join(",");
    let lines = [
        ("dsr", settings.dsr.to_string()),
        ("placement", settings.placement.name().into()),
        ("host_access", settings.host_access.to_string()),
        ("isolation", settings.isolation.name().into()),
        ("policy_mode", settings.policy_mode.name().into()),
        ("published_policy", settings.published_policy.name().into()),
        ("encryption", settings.encryption.name().into()),
        ("routing", settings.routing.name().into()),
        ("routed-clients", if routed_clients.is_empty() { "none".into() } else { routed_clients }),
        ("docker_socket", settings.docker_socket.name().into()),
        ("metadata", settings.metadata.to_string()),
        ("balance", settings.balance.name().into()),
    ];
    match format {
        Format::Json => out(&json(settings)?),
        Format::Line => lines.iter().try_for_each(|(key, value)| outln!("{key}={value}")),
    }
}

/// Every `KEY=VALUE`, or what is wrong with the first that cannot be meant.
fn change(settings: &[String]) -> Result<EnvironmentChange, Failure> {
    let mut change = EnvironmentChange::default();
    for setting in settings {
        let is_said_again = match setting.split_once('=') {
            Some(("dsr", value @ ("true" | "false"))) => change.dsr.replace(value == "true").is_some(),
            Some(("host_access", value @ ("true" | "false"))) => change.host_access.replace(value == "true").is_some(),
            Some(("metadata", value @ ("true" | "false"))) => change.metadata.replace(value == "true").is_some(),
            Some(("encryption", value)) => {
                change.encryption.replace(value.parse().map_err(|why: String| Failure::usage(why))?).is_some()
            }
            Some(("routing", value)) => {
                change.routing.replace(value.parse().map_err(|why: String| Failure::usage(why))?).is_some()
            }
            Some(("routed-clients" | "routed_clients", value)) => {
                let ranges = value.split(',').filter(|_| !["", "none"].contains(&value));
                change.routed_clients.replace(ranges.map(|range| range.trim().to_owned()).collect()).is_some()
            }
            Some(("balance", "adaptive")) => change.balance.replace(Balance::Adaptive).is_some(),
            Some(("balance", "default")) => change.balance.replace(Balance::Default).is_some(),
            Some(("balance", value)) => {
                return Err(Failure::usage(format!("balance must be adaptive or default, not `{value}`")));
            }
            Some(("placement", "spread")) => change.placement.replace(Placement::Spread).is_some(),
            Some(("placement", "binpack")) => change.placement.replace(Placement::Binpack).is_some(),
            Some(("docker_socket", "engine")) => change.docker_socket.replace(DockerSocket::Engine).is_some(),
            Some(("docker_socket", "read-only")) => change.docker_socket.replace(DockerSocket::ReadOnly).is_some(),
            Some(("docker_socket", value)) => {
                return Err(Failure::usage(format!("docker_socket must be engine or read-only, not `{value}`")));
            }
            Some(("isolation", "flat")) => change.isolation.replace(Isolation::Flat).is_some(),
            Some(("isolation", "stack")) => change.isolation.replace(Isolation::Stack).is_some(),
            Some(("isolation", value)) => {
                return Err(Failure::usage(format!("isolation must be flat or stack, not `{value}`")));
            }
            Some(("policy_mode", "enforce")) => change.policy_mode.replace(PolicyMode::Enforce).is_some(),
            Some(("policy_mode", "audit")) => change.policy_mode.replace(PolicyMode::Audit).is_some(),
            Some(("policy_mode", value)) => {
                return Err(Failure::usage(format!("policy_mode must be enforce or audit, not `{value}`")));
            }
            Some(("published_policy", "either")) => change.published_policy.replace(PublishedPolicy::Either).is_some(),
            Some(("published_policy", "identity")) => {
                change.published_policy.replace(PublishedPolicy::Identity).is_some()
            }
            Some(("published_policy", value)) => {
                return Err(Failure::usage(format!("published_policy must be either or identity, not `{value}`")));
            }
            Some(("placement", value)) => {
                return Err(Failure::usage(format!("placement must be spread or binpack, not `{value}`")));
            }
            Some((key @ ("dsr" | "host_access" | "metadata"), value)) => {
                return Err(Failure::usage(format!("{key} must be true or false, not `{value}`")));
            }
            _ => {
                return Err(Failure::usage(format!("unknown setting `{setting}`"))
                    .advice("use KEY=VALUE, such as dsr=true; list the settings with `remuda env get`"));
            }
        };
        if is_said_again {
            return Err(Failure::usage(format!("`{setting}` repeats an earlier setting")));
        }
    }
    Ok(change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_a_known_key_with_a_value_it_can_have_once() {
        let of = |settings: &[&str]| {
            let settings: Vec<String> = settings.iter().map(ToString::to_string).collect();
            change(&settings).map(|change| change.dsr).ok()
        };
        assert_eq!(of(&["dsr=true"]), Some(Some(true)));
        assert_eq!(of(&["dsr=false"]), Some(Some(false)));
        let packed = change(&["placement=binpack".to_owned()]).map(|change| change.placement).ok();
        assert_eq!(packed, Some(Some(Placement::Binpack)));
        for wrong in
            [&["dsr"][..], &["dsr=yes"], &["dsrr=true"], &["dsr=true", "dsr=false"], &[""], &["placement=full"]]
        {
            assert_eq!(of(wrong), None, "{wrong:?}");
        }
    }
}

//! `remuda ingress enable|disable|status`.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::ingress::{IngressEnable, IngressSettings, IngressStatus, STACK};
use reqwest::Method;

use super::acme::{self, AcmeArgs};
use super::options::{ConnectionArgs, TraefikArgs, pair};
use super::{import, routes};
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::follow::converge::{Aim, DEFAULT_TIMEOUT, Goal, converge};
use crate::follow::progress::{Scope, Want};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::{Format, OutputArgs, json, out, outln};

pub const EXAMPLES: &str = "Examples:
  remuda ingress enable --acme-email ops@example.com
  remuda ingress status
  remuda logs -f remuda-ingress      follow the access log";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Start the proxy, or change its settings, and list the routes that become public
    #[command(after_help = "Examples:
  remuda ingress enable                                 run the proxy on every host
  remuda ingress enable --acme-email ops@example.com    also get certificates from Let's Encrypt
  remuda ingress enable --label edge=true               run it only on hosts with this label
  remuda ingress enable --from-traefik traefik.yml      take over the settings of Traefik
  remuda ingress enable --plan                          list the routes and change nothing

Every host accepts connections on the ports, and forwards them to a host that runs the proxy.
Settings that you leave out keep their values, unless you pass --reset.")]
    Enable(Box<EnableArgs>),
    /// Stop the proxy and release its ports; settings and certificates are kept
    #[command(after_help = "Examples:
  remuda ingress disable")]
    Disable(DisableArgs),
    /// Show the settings, the proxies and any problems
    #[command(after_help = "Examples:
  remuda ingress status
  remuda ingress status -o json | jq .settings

The exit code is 1 if the ingress is enabled and no proxy is serving.")]
    Status(OutputArgs),
}

#[derive(clap::Args)]
pub struct EnableArgs {
    /// Run the proxy only on hosts with this label; repeat to require several
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,
    /// Port for HTTP [default: 80]
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// Port for HTTPS [default: 443]
    #[arg(long, value_name = "PORT")]
    https_port: Option<u16>,
    #[command(flatten)]
    acme: AcmeArgs,
    /// Log every request [default: true]
    #[arg(long, value_name = "BOOL")]
    access_log: Option<bool>,
    /// Start from the default settings instead of the current ones
    #[arg(long)]
    reset: bool,
    /// List the routes and change nothing
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    traefik: TraefikArgs,
    #[command(flatten)]
    connections: ConnectionArgs,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct DisableArgs {
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(clap::Args)]
struct WaitArgs {
    /// Do not wait for the proxies
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait
    #[arg(long, default_value = DEFAULT_TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    let status: IngressStatus = client.get(&["ingress"]).await?;
    match command {
        Command::Enable(args) => enable(&args, status.settings, client).await,
        Command::Disable(args) => disable(&args, &status, client).await,
        Command::Status(output) => show(&status, output.output),
    }
}

async fn enable(args: &EnableArgs, current: IngressSettings, client: &Client) -> Outcome {
    let settings = settings(args, current.clone())?;
    let dns = |settings: &IngressSettings| settings.acme.as_ref().and_then(|acme| acme.dns.clone());
    let is_dns_imported = !args.traefik.from_traefik.is_empty() && dns(&settings) != dns(&current);
    let request =
        IngressEnable { settings, dry_run: args.plan, is_dns_imported, activate: args.traefik.activate.clone() };
    let status: IngressStatus =
        client.send(Method::PUT, &["ingress"], &request).await.map_err(Refusal::into_failure)?;
    let public: Vec<_> = status.routes.iter().filter(|route| route.error.is_none()).collect();
    let heading = match (public.is_empty(), args.plan) {
        (true, _) => "No service has a route yet. Add one with `x-remuda: {http: shop.example.com}`.",
        (false, true) => "These routes would become public:",
        (false, false) => "These routes become public:",
    };
    args.result.print(&status, heading)?;
    for route in public {
        let steps = route.middlewares.iter().map(|kind| format!(", {kind}")).collect::<String>();
        args.result.line(format!("  {} ({}{steps}) -> {}", route.rule, route.listeners.join(" "), route.service))?;
    }
    routes::warn(&status);
    if args.plan {
        return Ok(ExitCode::SUCCESS);
    }
    wait(&args.wait, Want::Healthy, status.generation, "the ingress is enabled", client).await
}

fn settings(args: &EnableArgs, current: IngressSettings) -> Result<IngressSettings, Failure> {
    let mut settings = if args.reset { IngressSettings::default() } else { current };
    let had_acme = settings.acme.is_some();
    if !args.traefik.from_traefik.is_empty() {
        for note in import::apply(&args.traefik.from_traefik, args.traefik.allow_missing_files, &mut settings)? {
            errln!("warning: not imported: {note}");
        }
    }
    args.traefik.apply(&mut settings);
    args.connections.apply(&mut settings);
    settings.http_port = args.http_port.unwrap_or(settings.http_port);
    settings.https_port = args.https_port.unwrap_or(settings.https_port);
    settings.access_log = args.access_log.unwrap_or(settings.access_log);
    if !args.label.is_empty() {
        settings.host_labels = args.label.iter().cloned().collect();
    }
    let is_acme_imported = !had_acme && settings.acme.is_some();
    settings.acme = acme::settings(&args.acme, settings.acme.take())?;
    if let Some(acme) = settings.acme.as_ref().filter(|_| is_acme_imported) {
        errln!(
            "note: the import turns on ACME with {} and accepts its terms of service; pass --no-acme to leave it off",
            acme.directory
        );
    }
    Ok(settings)
}

async fn disable(args: &DisableArgs, status: &IngressStatus, client: &Client) -> Outcome {
    let count = status.routes.iter().filter(|route| route.state == "active").count();
    let lines = (count > 0).then(|| format!("Routes that become unreachable: {count}")).into_iter().collect();
    args.confirm.check(Ok(Impact { lines, is_destructive: count > 0 }), "Disable the ingress?")?;
    client.delete(&["ingress"]).await.map_err(Refusal::into_failure)?;
    wait(&args.wait, Want::Gone, 0, "the ingress is disabled", client).await
}

async fn wait(args: &WaitArgs, want: Want, generation: u64, done: &str, client: &Client) -> Outcome {
    if args.detach {
        return Ok(ExitCode::SUCCESS);
    }
    let aim = Aim::Services { scope: Scope { stack: STACK.into(), services: None }, want, generation };
    converge(client, &[Goal { aim, timeout: args.timeout, done: done.into() }]).await
}

fn show(status: &IngressStatus, format: Format) -> Outcome {
    let serving = status.proxies.iter().filter(|proxy| proxy.serving).count();
    let code = if status.enabled && serving == 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    if format == Format::Json {
        return out(&json(status)?).map(|()| code);
    }
    let (settings, disabled) = (&status.settings, status.routes.iter().filter(|route| route.error.is_some()).count());
    let labels: Vec<String> = settings.host_labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    outln!("Ingress:  {}", if status.enabled { "enabled" } else { "disabled" })?;
    outln!("Ports:    {} (HTTP), {} (HTTPS)", settings.http_port, settings.https_port)?;
    outln!("Hosts:    {}", if labels.is_empty() { "all".into() } else { labels.join(", ") })?;
    outln!("ACME:     {}", settings.acme.as_ref().map_or("off", |acme| &acme.directory))?;
    if !settings.entry_points.is_empty() {
        let mapped: Vec<String> = settings.entry_points.iter().map(|(name, kind)| format!("{name}={kind}")).collect();
        outln!("Traefik:  entry points {}", mapped.join(", "))?;
    }
    outln!("Routes:   {}, of which {disabled} disabled", status.routes.len())?;
    outln!("Proxies:  {serving} of {} serving", status.proxies.len())?;
    for proxy in status.proxies.iter().filter(|proxy| !proxy.serving) {
        errln!("warning: {0} on host {1} is not serving: see `remuda why {0}`", proxy.container, proxy.host);
    }
    if status.enabled || !status.warnings.is_empty() {
        routes::warn(status);
    }
    Ok(code)
}

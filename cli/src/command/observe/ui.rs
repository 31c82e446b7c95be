//! `remuda ui`: opens the web UI with a one-time login link.

use std::process::{Command, ExitCode, Stdio};

use remuda_api::resource::ui::{LoginLink, LoginLinkCreate};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Outcome};

/// Open the web UI in a browser, already logged in
#[derive(clap::Args)]
#[command(after_help = "Examples:
  remuda ui
  remuda ui --print-url        print the link, to open it on another machine

The link works once, within five minutes. The browser gets the rights of this command's key or login, and loses them
when that expires or is revoked. Set BROWSER to choose the browser.")]
pub struct Args {
    /// Print the login link instead of opening it
    #[arg(long)]
    print_url: bool,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let link = client.send(Method::POST, &["ui", "links"], &LoginLinkCreate::default()).await;
    let link: LoginLink = link.map_err(Refusal::into_failure)?;
    let mut server = client.url(&[])?;
    let names = &link.public_names;
    if let Some(name) = names.iter().find(|name| server.host_str() == Some(name)).or(names.first()) {
        server.set_host(Some(name)).cannot(format!("use the server's name {name}"))?;
    }
    let origin = server.origin().ascii_serialization();
    let url = format!("{origin}/{}", link.path.trim_start_matches('/'));
    args.result.print(&serde_json::json!({"url": url}), &url)?;
    if args.print_url {
        return Ok(ExitCode::SUCCESS);
    }
    match browser() {
        Some(program) => {
            // A browser that was not running yet does not exit, so it is not waited for.
            let started = Command::new(&program)
                .arg(&url)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
            started.cannot(format!("start {program}")).map_err(|failure| failure.advice("open the link yourself"))?;
            errln!("opening this link in your browser; it works once, within five minutes");
        }
        None => errln!("there is no display: open this link in a browser; it works once, within five minutes"),
    }
    if names.is_empty() {
        errln!(
            "the browser shows a certificate warning unless it trusts the fleet's CA, which `remuda ca cert` prints"
        );
        errln!("to use a public certificate instead, see `remuda cert server --help`");
    }
    Ok(ExitCode::SUCCESS)
}

fn browser() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let desktop = match cfg!(target_os = "macos") {
        true => Some("open"),
        false => variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open"),
    };
    let chosen = variable("BROWSER").and_then(|list| list.split(':').next().map(str::to_owned));
    chosen.or(desktop.map(str::to_owned))
}

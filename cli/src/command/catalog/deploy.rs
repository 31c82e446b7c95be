//! `remuda catalog install` and `upgrade`: collects the answers, and follows the deployment.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_api::apply::StackApplied;
use remuda_api::catalog::{CatalogInstall, CatalogQuestion};
use reqwest::Method;

use super::{CHECK, EntryArgs};
use crate::client::{Client, Refusal};
use crate::command::account::secret;
use crate::common::escape::{self, errln};
use crate::common::failure::{Context, EXIT_USAGE, Failure, Outcome};
use crate::compose_file::{self, stack_name};
use crate::follow::Follow;
use crate::follow::converge::{Aim, Goal};
use crate::follow::progress::{Scope, Want};
use crate::output::listing::{Format, OutputArgs, json, out, outln};
use crate::output::plan;

#[derive(clap::Args)]
pub struct InstallArgs {
    #[command(flatten)]
    entry: EntryArgs,
    /// Stack name [default: the name of the entry]
    #[arg(short, long, visible_alias = "name", value_name = "STACK", value_parser = stack_name)]
    stack: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(clap::Args)]
pub struct UpgradeArgs {
    /// The stack to upgrade
    #[arg(value_parser = stack_name)]
    stack: Option<String>,
    /// Version to install [default: the newest one that accepts an upgrade from the installed version]
    #[arg(id = "entry_version", long = "version", value_name = "VERSION", requires = "stack")]
    version: Option<String>,
    /// Stop the old containers but keep them until you run `remuda up -s STACK` with -c (confirm) or -r (roll back)
    #[arg(long, requires = "stack")]
    keep_old: bool,
    /// Remove the services that the new version does not have
    #[arg(long, requires = "stack")]
    prune: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(clap::Args)]
struct Common {
    /// Read answers from this file, one VARIABLE=VALUE per line; if repeated, later files take precedence
    #[arg(short, long, visible_alias = "env-file", value_name = "FILE")]
    answers: Vec<PathBuf>,
    /// Give one answer; it takes precedence over the files, and other users of this machine can see it
    #[arg(long, value_name = "VARIABLE=VALUE")]
    set: Vec<String>,
    /// Show the changes without applying them; the exit code is 2 if there are any
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    /// Apply only if the stack, the entry and its images are still those of the plan with this digest
    #[arg(long, value_name = "DIGEST")]
    check_plan: Option<String>,
    /// Output format of the plan or the result
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
    #[command(flatten)]
    follow: Follow,
}

pub(super) async fn install(args: InstallArgs, client: &Client) -> Outcome {
    let mut answers = args.common.answers()?;
    let version = args.entry.fetch(client).await?;
    let entry = format!("{}/{}", version.entry.catalog, version.entry.name);
    let own_name = || version.entry.name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
    let stack = args.stack.unwrap_or_else(own_name);
    ask(version.questions.iter(), &mut answers)?;
    errln!("installing {entry} {} as stack {stack}", version.version);
    let request = CatalogInstall { entry, version: version.version, answers, ..CatalogInstall::default() };
    args.common.deploy(&stack, "install", request, client).await
}

pub(super) async fn upgrade(args: UpgradeArgs, client: &Client) -> Outcome {
    let mut answers = args.common.answers()?;
    let Some(stack) = args.stack else {
        if !answers.is_empty() {
            return Err(Failure::usage("answers need a stack").advice("run `remuda catalog upgrade STACK`"));
        }
        let output = OutputArgs { output: args.common.output };
        return super::list_installed(output.into(), client).await.map(|()| ExitCode::SUCCESS);
    };
    let mut version = args.version.unwrap_or_default();
    // For any other stack, the server explains why it cannot be upgraded.
    if let Some(installed) = super::stacks(CHECK, client).await?.into_iter().find(|installed| installed.stack == stack)
    {
        if version.is_empty() {
            version = installed.upgrades.last().cloned().unwrap_or_default();
        }
        if !version.is_empty() {
            let next = super::version(&installed.catalog, &installed.entry, &version, client).await?;
            ask(next.questions.iter().filter(|new| !installed.answers.contains_key(&new.variable)), &mut answers)?;
            errln!("upgrading {stack} from {} to {}", installed.version, next.version);
        } else if installed.error.is_none() {
            errln!("{stack} has version {}, and there is no upgrade for it", installed.version);
        }
    }
    let request = CatalogInstall { version, answers, keep_old: args.keep_old, prune: args.prune, ..Default::default() };
    args.common.deploy(&stack, "upgrade", request, client).await
}

impl Common {
    fn answers(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut answers = compose_file::read_answers(&self.answers)?;
        for pair in &self.set {
            let (variable, value) = pair.split_once('=').ok_or_else(|| Failure::usage("--set needs VARIABLE=VALUE"))?;
            answers.insert(variable.to_owned(), value.to_owned());
        }
        Ok(answers)
    }

    async fn deploy(&self, stack: &str, action: &str, request: CatalogInstall, client: &Client) -> Outcome {
        let request = CatalogInstall { dry_run: self.plan, check_plan: self.check_plan.clone(), ..request };
        let applied: StackApplied = client
            .send(Method::POST, &["stacks", stack, action], &request)
            .await
            .map_err(Refusal::into_stack_failure)?;
        match self.output {
            Format::Json => out(&json(&applied.services)?)?,
            _ if applied.changes.is_empty() => outln!("no changes")?,
            _ if self.plan => out(&plan::text_without_specs(&applied))?,
            _ => out(&plan::applied_text(&applied))?,
        }
        plan::notes(&applied, request.prune);
        if let Some(digest) = applied.plan_digest.as_ref().filter(|_| !applied.changes.is_empty()) {
            errln!(
                "note: to apply this plan only if nothing has changed since, replace --plan with --check-plan {digest}"
            );
        }
        if self.plan || applied.changes.is_empty() {
            return Ok(if applied.changes.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_USAGE) });
        }
        let scope = Scope { stack: stack.to_owned(), services: None };
        let aim = Aim::Services { scope, want: Want::Deployed, generation: applied.generation };
        self.follow.until(&[Goal { aim, timeout: self.follow.timeout, done: format!("{stack} is up") }], client).await
    }
}

/// On a terminal, asks the required questions that have neither an answer nor a default.
fn ask<'a>(
    questions: impl Iterator<Item = &'a CatalogQuestion>,
    answers: &mut BTreeMap<String, String>,
) -> Result<(), Failure> {
    for question in questions.filter(|question| question.required && question.default.is_empty()) {
        if answers.contains_key(&question.variable) || !std::io::stdin().is_terminal() {
            continue;
        }
        let options =
            if question.options.is_empty() { String::new() } else { format!(" [{}]", question.options.join("|")) };
        let prompt = escape::line(format!("{} ({}){options}", question.label, question.variable).trim_start());
        let answer = if question.kind == "password" {
            secret::read(Path::new("-"), &prompt)?
        } else {
            eprint!("{prompt}: ");
            let mut line = String::new();
            std::io::stdin().read_line(&mut line).cannot("read the answer")?;
            line.trim().to_owned()
        };
        answers.insert(question.variable.clone(), answer);
    }
    Ok(())
}

//! Plans, imports and hands back the stacks of a Swarm, one group at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use remuda_client::client::Client;
use remuda_client::common::escape::errln;
use remuda_client::common::failure::Failure;
use remuda_output::output::confirm::{Confirm, Impact, listed};

use crate::objects::Snapshot;
use crate::plan::{Context, Fleet, Member, Plan, Stack, State, data, undo};
use crate::record::{Kind, ORIGIN_LABEL, Phase, Target};
use crate::run::{Error, Options, Run};
use crate::swarm::Swarm;
use crate::{check, fleet, step};

const RESUME: &str = "run the same command again to continue, or add --undo to return to Swarm";
/// Several polls of a proxy, and the start of an application without a health check. A site may be down meanwhile.
const CHECK_TIME_MAX: Duration = Duration::from_secs(90);

pub struct Importer<'a> {
    swarm: &'a Swarm,
    client: &'a Client,
    options: Options,
    /// Identifies this command in the records.
    id: String,
    confirm: Confirm,
    is_checked: bool,
}

/// A plan with what it was made from.
struct Survey {
    swarm: Snapshot,
    fleet: Fleet,
    plan: Plan,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            Error::Failed(failure) => failure,
            Error::Superseded(name) => {
                Failure::new(format!("another command has changed the Swarm service {name}, so this one has stopped"))
                    .advice(format!("when that command has ended, {RESUME}"))
            }
        }
    }
}

/// `named` are the stacks on the command line.
fn select(context: Context, named: &[String], scope: impl Fn(&Plan) -> Vec<String>) -> Result<Plan, Failure> {
    let mut plan = Plan::new(context, named);
    let known: Vec<String> = plan.stacks.iter().map(|stack| stack.name.clone()).collect();
    plan.select(&scope(&plan)).map_err(|name| {
        Failure::new(format!("the Swarm has no stack {name}")).advice(format!("its stacks are: {}", known.join(", ")))
    })?;
    Ok(plan)
}

impl<'a> Importer<'a> {
    pub fn new(swarm: &'a Swarm, client: &'a Client, options: Options) -> Importer<'a> {
        let id = format!("{:016x}", rand::random::<u64>());
        Importer { swarm, client, options, id, confirm: Confirm { yes: true }, is_checked: true }
    }

    /// Asks on a terminal before it moves stacks that were not named, and offers the undo after a failed check.
    #[must_use]
    pub fn confirming(self, confirm: Confirm) -> Importer<'a> {
        Importer { confirm, ..self }
    }

    /// Chooses whether ports and sites that answered before an import must also answer after it, as they must by default.
    #[must_use]
    pub fn checking(self, is_checked: bool) -> Importer<'a> {
        Importer { is_checked, ..self }
    }

    /// The plan for these stacks and those that move with or before them, or for all. It changes nothing.
    pub async fn plan(swarm: &Swarm, client: Option<&Client>, stacks: &[String]) -> Result<Plan, Failure> {
        let swarm = &swarm.snapshot().await?;
        let scope = |plan: &Plan| plan.with_servers(stacks);
        let Some(client) = client else { return select(Context { swarm, fleet: None }, stacks, scope) };
        let known = fleet::read(client, swarm).await?;
        let mut plan = select(Context { swarm, fleet: Some(&known) }, stacks, scope)?;
        fleet::validate(client, &mut plan).await?;
        Ok(plan)
    }

    async fn survey(&self, named: &[String], scope: impl Fn(&Plan) -> Vec<String>) -> Result<Survey, Failure> {
        let swarm = self.swarm.snapshot().await?;
        let fleet = fleet::read(self.client, &swarm).await?;
        let plan = select(Context { swarm: &swarm, fleet: Some(&fleet) }, named, scope)?;
        Ok(Survey { swarm, fleet, plan })
    }

    fn run<'r>(&'r self, plan: &'r Plan, members: Vec<&'r Member>) -> Run<'r> {
        Run { swarm: self.swarm, client: self.client, options: self.options, id: &self.id, plan, members }
    }

    /// Imports the stacks, or continues their import. It starts only if the plan has no blocker. A group can still
    /// fail later, for example on a secret with other content, and the groups before it then stay imported.
    pub async fn import(&self, stacks: &[String]) -> Result<(), Failure> {
        let Survey { plan, .. } = self.survey(stacks, |plan| plan.with_servers(stacks)).await?;
        for stack in
            plan.stacks.iter().filter(|stack| stack.services.iter().any(|one| one.phase() == Some(Phase::Undoing)))
        {
            errln!("Finishing the interrupted undo of {}", stack.name);
            self.undo_group(&stack.name).await?;
        }
        let plan = Importer::plan(self.swarm, Some(self.client), stacks).await?;
        require_unblocked(&plan)?;
        let waiting = plan.stacks.iter().filter(|stack| stack.state != State::Imported);
        let warnings = waiting.clone().flat_map(|stack| &stack.differences).chain(&plan.notes);
        warnings.for_each(|line| errln!("warning: {line}"));
        self.confirm_others(stacks, waiting, "Import")?;
        for first in plan.groups() {
            self.import_group(first, stacks).await?;
        }
        Ok(())
    }

    /// Names the stacks that move although the user has not named them. A script continues.
    fn confirm_others<'p>(
        &self,
        named: &[String],
        moving: impl Iterator<Item = &'p Stack>,
        verb: &str,
    ) -> Result<(), Failure> {
        let others: Vec<String> = moving.map(|stack| stack.name.clone()).filter(|name| !named.contains(name)).collect();
        if named.is_empty() || others.is_empty() {
            return Ok(());
        }
        let why =
            format!("Because they share a network or a volume, these stacks must move too: {}", others.join(", "));
        self.confirm.check(Ok(Impact::unknown(why)), &format!("{verb} them with {}?", listed(named))).map(drop)
    }

    async fn import_group(&self, first: String, named: &[String]) -> Result<(), Failure> {
        let Survey { mut fleet, mut plan, .. } = self.survey(named, |_| vec![first.clone()]).await?;
        require_unblocked(&plan)?;
        if plan.members().all(|member| member.is_imported) {
            return Ok(());
        }
        errln!("Importing {}", stack_names(&plan));
        let answered = self.check_before(&mut plan).await;
        let run = self.run(&plan, plan.members().filter(|member| !member.is_imported).collect());
        let import = async {
            run.claim(Phase::Importing).await?;
            run.prepare(&mut fleet).await?;
            run.converge(step::import).await?;
            run.overwrite_previous_specs().await?;
            self.require_anonymous_volumes(&first, &run.members).await
        };
        match import.await {
            Ok(()) => {
                self.check_after(&plan, &first, answered).await?;
                Ok(run.release(Some(Phase::Imported)).await?)
            }
            // An undo would also stop the services that an earlier import has moved.
            Err(Error::Failed(failure)) if plan.members().any(|one| one.phase() == Some(Phase::Imported)) => {
                Err(failure.advice(RESUME))
            }
            Err(Error::Failed(failure)) => {
                errln!("The import has failed, and is being undone: {failure}");
                Err(match self.undo_own(&first).await {
                    Ok(()) => {
                        failure.advice(format!("the import was undone, and Swarm runs {} again", stack_names(&plan)))
                    }
                    Err(second) => failure.details([format!("the undo did not finish: {second}")]).advice(RESUME),
                })
            }
            Err(superseded) => Err(superseded.into()),
        }
    }

    /// Finds the ports and sites that answer, and adds them to a record, so that a resumed import checks them too.
    async fn check_before(&self, plan: &mut Plan) -> BTreeSet<Target> {
        let targets: BTreeSet<Target> = plan.stacks.iter().flat_map(|stack| stack.targets.clone()).collect();
        if !self.is_checked || targets.is_empty() {
            return BTreeSet::new();
        }
        let mut answered = check::answering(targets).await;
        answered.extend(plan.members().flat_map(|member| &member.stored).flat_map(|record| record.answered.clone()));
        if answered.is_empty() {
            errln!("warning: none of its ports and sites answers this machine, so the import cannot check them");
        }
        let mut members = plan.stacks.iter_mut().flat_map(|stack| &mut stack.services);
        if let Some(member) = members.find(|member| !member.is_imported && member.kind != Kind::Finished) {
            member.record.answered.clone_from(&answered);
        }
        answered
    }

    async fn check_after(&self, plan: &Plan, first: &str, answered: BTreeSet<Target>) -> Result<(), Failure> {
        if answered.is_empty() {
            return Ok(());
        }
        errln!("Checking the ports and sites that answered before ({})", answered.len());
        let failed = check::await_all(answered, self.options.timeout.min(CHECK_TIME_MAX)).await;
        if failed.is_empty() {
            return Ok(());
        }
        let stacks = stack_names(plan);
        let failure = Failure::new(format!("these ports and sites no longer answer after the import of {stacks}"))
            .details(failed.clone());
        if self.confirm.is_interactive() {
            let impact = Impact { lines: failed, is_destructive: true };
            if matches!(
                self.confirm
                    .check(Ok(impact), &format!("These ports and sites no longer answer. Return {stacks} to Swarm?")),
                Ok(true)
            ) {
                self.undo_own(first).await?;
                return Err(failure.advice(format!("the import was undone, and Swarm runs {stacks} again")));
            }
        }
        Err(failure.advice(format!(
            "run `remuda swarm import --undo {first}` to return to Swarm, or fix the cause and run the same command \
             again; --no-check accepts the result"
        )))
    }

    /// A replica that has started on an empty volume can still be healthy.
    async fn require_anonymous_volumes(&self, stack: &str, members: &[&Member]) -> Result<(), Error> {
        if !members.iter().any(|member| member.record.is_pinned && member.record.has_anonymous_volumes()) {
            return Ok(());
        }
        let Survey { swarm, fleet, .. } = self.survey(&[], |_| vec![stack.to_owned()]).await?;
        let context = Context { swarm: &swarm, fleet: Some(&fleet) };
        let reasons: Vec<String> = members.iter().flat_map(|member| data::left_behind(context, member)).collect();
        if reasons.is_empty() {
            return Ok(());
        }
        Err(Failure::new("not every replica has the anonymous volumes of its task").details(reasons).into())
    }

    /// Hands the stacks back to Swarm, or continues with that. Nothing changes unless all of them can return.
    pub async fn undo(&self, stacks: &[String]) -> Result<(), Failure> {
        let survey = self.survey(&[], |plan| plan.with_clients(stacks)).await?;
        self.require_same_data(&survey)?;
        self.confirm_others(stacks, survey.plan.stacks.iter().filter(|stack| stack.state != State::InSwarm), "Return")?;
        for first in survey.plan.groups().into_iter().rev() {
            self.undo_group(&first).await?;
        }
        Ok(())
    }

    async fn undo_group(&self, stack: &str) -> Result<(), Failure> {
        self.undo_surveyed(self.survey(&[], |_| vec![stack.to_owned()]).await?).await
    }

    /// Undoes a failed import, unless another command has taken it over.
    async fn undo_own(&self, stack: &str) -> Result<(), Failure> {
        let survey = self.survey(&[], |_| vec![stack.to_owned()]).await?;
        let is_taken = |member: &&Member| member.stored.as_ref().is_some_and(|record| record.run != self.id);
        if let Some(member) = survey.plan.members().find(is_taken) {
            return Err(Error::Superseded(member.name.clone()).into());
        }
        self.undo_surveyed(survey).await
    }

    async fn undo_surveyed(&self, mut survey: Survey) -> Result<(), Failure> {
        self.require_same_data(&survey)?;
        // The plan describes the present tasks of a service that has not stopped. The undo goes by the stored record.
        for member in survey.plan.stacks.iter_mut().flat_map(|stack| &mut stack.services) {
            if let Some(stored) = member.stored.clone() {
                (member.kind, member.record) = (stored.kind, stored);
            }
        }
        let is_moved = |member: &&Member| {
            let mut origins = survey.fleet.services.iter().filter_map(|service| service.labels.get(ORIGIN_LABEL));
            member.stored.is_some() || (member.kind == Kind::Finished && origins.any(|id| *id == member.swarm.id))
        };
        let run = self.run(&survey.plan, survey.plan.members().filter(is_moved).collect());
        if run.members.is_empty() {
            return Ok(());
        }
        errln!("Returning {} to Swarm", stack_names(&survey.plan));
        let undo = async {
            run.claim(Phase::Undoing).await?;
            run.converge(step::undo).await?;
            run.release(None).await
        };
        undo.await.map_err(|error| match error {
            Error::Failed(failure) => failure.advice("fix the cause, and run the command again with --undo"),
            superseded => superseded.into(),
        })
    }

    fn require_same_data(&self, Survey { swarm, fleet, plan }: &Survey) -> Result<(), Failure> {
        let context = Context { swarm, fleet: Some(fleet) };
        let unreachable: Vec<String> = plan.members().flat_map(|member| undo::unreachable(context, member)).collect();
        if !unreachable.is_empty() {
            let failure = Failure::new("cannot confirm that the services stop in the fleet; nothing was undone");
            return Err(failure.details(unreachable).details(fleet.silent.clone()).advice("check `remuda hosts`"));
        }
        let reasons: Vec<String> = plan.members().flat_map(|member| undo::other_data(context, member)).collect();
        if reasons.is_empty() || self.options.force {
            reasons.iter().for_each(|reason| errln!("warning: {reason}"));
            return Ok(());
        }
        let failure = Failure::new("Swarm would start on other data; nothing was undone").details(reasons);
        Err(failure.advice("to accept that, use --undo --force; it deletes no volume"))
    }
}

fn stack_names(plan: &Plan) -> String {
    plan.stacks.iter().map(|stack| stack.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn require_unblocked(plan: &Plan) -> Result<(), Failure> {
    match plan.blockers() {
        blockers if blockers.is_empty() => Ok(()),
        blockers => Err(Failure::new("the import is blocked")
            .details(blockers)
            .advice("fix the causes, or name only the stacks that `remuda swarm import --plan` shows as ready")),
    }
}

//! Converts between stored stacks and Compose text. No file of the server is ever read.

use std::collections::BTreeMap;

use remuda_api::resource::FieldError;
use remuda_api::resource::ui::{ComposeDiagnostic, ComposeDraft, ComposePlan};
use remuda_api::source::StackSource;
use remuda_api::spec::{ServiceMode, StackSpec};
use remuda_compose::source::{self, Deployed, Reloaded};
use remuda_compose::{FILE_MAX_BYTES, Position, Problem, dotenv};
use remuda_decide::state::{Service, State};
use remuda_decide::{blobs, view};
use serde_json::Value;

/// The file name of errors in [`ComposeDraft::dotenv`].
const DOTENV_FILE: &str = "<dotenv>";

/// The stack as a file without defaults that changes nothing when it is applied.
pub fn of_stack(state: &State, name: &str) -> Option<String> {
    view::stack_spec(state, name).map(|spec| print(spec, remuda_compose::print_brief))
}

/// One revision of a service, as a file with only that service.
pub fn of_revision(service: &Service, number: u32) -> Option<String> {
    let mut revision = view::revisions(service).into_iter().find(|revision| revision.revision == number)?;
    // The scale is not part of a revision: a rollback keeps the current one.
    if let ServiceMode::Replicated { replicas } = &mut revision.spec.mode {
        *replicas = replicas.or(Some(service.scale));
    }
    let services = [(service.name.clone(), revision.spec)].into();
    Some(print(StackSpec { name: service.stack.clone(), services, ..StackSpec::default() }, remuda_compose::print))
}

pub(crate) fn print(mut spec: StackSpec, form: fn(&StackSpec) -> Value) -> String {
    blobs::name_again(&mut spec);
    text(&form(&spec))
}

fn text(file: &Value) -> String {
    remuda_compose::to_yaml(file).expect("every JSON value can be printed as YAML")
}

/// Parses a draft. The result has either errors or a spec, and no plan yet.
pub fn load(stack: &str, draft: &ComposeDraft) -> ComposePlan {
    load_over(&State::default(), stack, draft)
}

/// Like [`load`]. The secrets, configs and images that the draft cannot provide stay as they are in `state`.
pub fn load_over(state: &State, stack: &str, draft: &ComposeDraft) -> ComposePlan {
    let files = state.services_of(stack).flat_map(|service| service.spec.secrets.iter().chain(&service.spec.configs));
    let mut used: Vec<_> = files.filter_map(|file| state.blobs.get(&file.blob)).collect();
    used.sort_by_key(|blob| blob.created_ms);
    let versions: BTreeMap<_, _> = used.iter().map(|blob| ((blob.kind, blob.name.clone()), &blob.version)).collect();
    let deployed = Deployed {
        version: &|kind, name| versions.get(&(kind, name.to_owned())).map(|version| format!("{name}@{version}")),
        image: &|service| state.service(stack, service)?.spec.image.clone(),
    };
    let before = of_stack(state, stack).unwrap_or_default();
    let (written, ComposePlan { errors, warnings, .. }) = source_of(draft);
    if !errors.is_empty() {
        return ComposePlan { errors, before, ..ComposePlan::default() };
    }
    match source::reload(stack, &written, &deployed) {
        Err(problems) => ComposePlan { before, warnings, ..failed(&problems) },
        Ok(Reloaded { spec, notices, source }) => ComposePlan {
            warnings: notices
                .iter()
                .map(|notice| diagnostic(&notice.at, &notice.field, &notice.message))
                .chain(warnings)
                .collect(),
            after: text(&remuda_compose::print_brief(&spec)),
            spec: Some(spec),
            before,
            source,
            ..ComposePlan::default()
        },
    }
}

/// Gives the server's validation errors their positions in the draft.
pub fn reject(stack: &str, draft: &ComposeDraft, spec: &StackSpec, errors: &[FieldError]) -> ComposePlan {
    failed(&source::locate_rejection(stack, &source_of(draft).0, spec, errors))
}

/// The draft with all of its variables, and the errors and warnings of its `.env` text.
fn source_of(draft: &ComposeDraft) -> (StackSource, ComposePlan) {
    let given = &draft.variables;
    let parsed = dotenv::parse(&draft.dotenv, dotenv::Style::Compose, &|name| given.get(name), FILE_MAX_BYTES);
    let warnings = parsed.warnings(&draft.dotenv);
    let pairs = parsed.pairs.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let mut variables: BTreeMap<String, String> = pairs.collect();
    variables.extend(given.clone());
    let at = |line: usize, message| ComposeDiagnostic {
        file: Some(DOTENV_FILE.to_owned()),
        line: u32::try_from(line).unwrap_or(u32::MAX),
        column: 1,
        length: 0,
        field: String::new(),
        message,
    };
    let errors = parsed.faults.into_iter().map(|fault| at(fault.line, fault.message)).collect();
    let warnings = warnings.into_iter().map(|(line, message)| at(line, message));
    let findings = ComposePlan { errors, warnings: warnings.collect(), ..ComposePlan::default() };
    (StackSource { text: draft.text.clone(), variables, project: draft.project.clone() }, findings)
}

fn failed(problems: &[Problem]) -> ComposePlan {
    let errors = problems.iter().map(|problem| diagnostic(&problem.at, &problem.field, &problem.message)).collect();
    ComposePlan { errors, ..ComposePlan::default() }
}

fn diagnostic(at: &Position, field: &str, message: &str) -> ComposeDiagnostic {
    let file = Some(at.file.to_string()).filter(|file| !file.is_empty());
    let (field, message) = (field.to_owned(), message.to_owned());
    ComposeDiagnostic { file, line: at.line, column: at.column, length: at.len_bytes as u32, field, message }
}

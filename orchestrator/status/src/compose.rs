//! Converts between stored stacks and Compose text. No file of the server is ever read.

use remuda_api::resource::FieldError;
use remuda_api::resource::ui::{ComposeDiagnostic, ComposeDraft, ComposePlan};
use remuda_api::spec::{ServiceMode, StackSpec};
use remuda_compose::{Position, Problem, SourceFile, Sources};
use remuda_decide::state::{Service, State};
use remuda_decide::{blobs, view};
use serde_json::Value;

/// The directory of the draft. Relative paths end up below it, where they can be recognised.
const NO_DIRECTORY: &str = "/.../not/uploaded/with/the/compose/file";
const NO_FILES: &str = "the server does not have the project's files: use an absolute path, or deploy with `remuda up`";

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

fn print(mut spec: StackSpec, form: fn(&StackSpec) -> Value) -> String {
    blobs::name_again(&mut spec);
    text(&form(&spec))
}

fn text(file: &Value) -> String {
    remuda_compose::to_yaml(file).expect("every JSON value can be printed as YAML")
}

/// Parses a draft. The result has either errors or a spec, and no plan yet.
pub fn load(stack: &str, draft: &ComposeDraft) -> ComposePlan {
    let failed = |problems: Vec<Problem>| ComposePlan { errors: diagnostics(problems), ..ComposePlan::default() };
    let loaded = match with_sources(stack, draft, &remuda_compose::load) {
        Ok(loaded) => loaded,
        Err(problems) => return failed(problems),
    };
    let warnings = loaded.notices.iter().map(|notice| diagnostic(&notice.at, &notice.field, &notice.message)).collect();
    let unbuilt = loaded.builds.iter().map(|build| FieldError {
        field: format!("services.{}.build", build.service),
        message: "the server does not build images: remove `build`, or deploy with `remuda up`".into(),
    });
    let errors: Vec<FieldError> = unbuilt.chain(relative_mounts(&loaded.spec)).collect();
    match loaded.fill(&|_| Some(Err(NO_FILES.into()))) {
        Err(problems) => failed(problems),
        Ok(spec) if !errors.is_empty() => ComposePlan { warnings, ..reject(stack, draft, &spec, &errors) },
        Ok(spec) => ComposePlan {
            warnings,
            after: text(&remuda_compose::print_brief(&spec)),
            spec: Some(spec),
            ..ComposePlan::default()
        },
    }
}

/// Gives the server's validation errors their positions in the draft.
pub fn reject(stack: &str, draft: &ComposeDraft, spec: &StackSpec, errors: &[FieldError]) -> ComposePlan {
    let located = with_sources(stack, draft, &|sources| Ok(remuda_compose::rejection::problems(sources, spec, errors)));
    ComposePlan { errors: diagnostics(located.unwrap_or_else(|problems| problems)), ..ComposePlan::default() }
}

fn relative_mounts(spec: &StackSpec) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, service) in &spec.services {
        let relative = service.engine.mounts.iter().enumerate().filter(|(_, mount)| mount.source.starts_with("/.../"));
        let field = |index| format!("services.{name}.engine.mounts[{index}]");
        errors.extend(relative.map(|(index, _)| FieldError { field: field(index), message: NO_FILES.into() }));
    }
    errors
}

type Action<'a, T> = dyn Fn(&Sources) -> Result<T, Vec<Problem>> + 'a;

fn with_sources<T>(stack: &str, draft: &ComposeDraft, action: &Action<T>) -> Result<T, Vec<Problem>> {
    let file = SourceFile::from_bytes("compose.yaml", draft.text.clone().into_bytes());
    let files = [file.map_err(|problem| vec![problem])?];
    let mut variables = draft.variables.clone();
    variables.insert("COMPOSE_PROJECT_NAME".into(), stack.to_owned());
    action(&Sources { directory: NO_DIRECTORY, ..Sources::new(&files, &variables, stack) })
}

fn diagnostics(problems: Vec<Problem>) -> Vec<ComposeDiagnostic> {
    problems.iter().map(|problem| diagnostic(&problem.at, &problem.field, &problem.message)).collect()
}

fn diagnostic(at: &Position, field: &str, message: &str) -> ComposeDiagnostic {
    let (field, message) = (field.to_owned(), message.replace(NO_DIRECTORY, "."));
    ComposeDiagnostic { line: at.line, column: at.column, length: at.len_bytes as u32, field, message }
}

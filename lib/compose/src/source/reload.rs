//! Loads a source without the directory that it came from.

use remuda_api::blob::{BlobKind, BlobSpec};
use remuda_api::resource::FieldError;
use remuda_api::source::{CopiedFile, ProjectFileRole, StackSource};
use remuda_api::spec::StackSpec;

use super::capture::{PROJECT_NAME, capture};
use crate::document::context::Source;
use crate::document::limits::{FILES_MAX_BYTES, NAMED_FILES_MAX};
use crate::document::problem::shown;
use crate::{Dialect, Loaded, LocalFile, Missing, Notice, Position, Problem, SourceFile, Sources};

/// The directory of a source that has none. Relative paths end up below it, where they can be recognised.
const NO_DIRECTORY: &str = "/.../not/uploaded/with/the/compose/file";
const NO_FILES: &str = "the server does not have the project's files: use an absolute path, or deploy with `remuda up`";
const WITHHELD_FILE: &str =
    "it contains the value of a secret, so the server does not store it: deploy with `remuda up`";

/// The parts of the running stack that stand in for the project's directory.
pub struct Deployed<'a> {
    /// Returns `NAME@VERSION` of the secret or config with this full name, if the stack uses it.
    pub version: &'a dyn Fn(BlobKind, &str) -> Option<String>,
    /// Returns the image of a service.
    pub image: &'a dyn Fn(&str) -> Option<String>,
}

pub struct Reloaded {
    pub spec: StackSpec,
    pub notices: Vec<Notice>,
    /// The source to store with `spec`. If there is none, a notice has the reason.
    pub source: Option<StackSource>,
}

/// Loads a source. In positions, the first Compose file has an empty name.
pub fn reload(stack: &str, source: &StackSource, deployed: &Deployed) -> Result<Reloaded, Vec<Problem>> {
    let project = &source.project;
    with_sources(stack, source, |sources| {
        let mut loaded =
            crate::load_as(sources, if project.swarm_dialect { Dialect::Swarm } else { Dialect::Compose })?;
        require_withheld(source, &loaded)?;
        keep_contents(&mut loaded, deployed);
        if !project.directory.is_empty() {
            keep_mounts(source, &mut loaded, deployed)?;
        }
        let errors = [keep_images(sources, &mut loaded, deployed), relative_mounts(&loaded.spec)].concat();
        let (inputs, mut notices) = (std::mem::take(&mut loaded.inputs), std::mem::take(&mut loaded.notices));
        let mut spec = loaded.fill(&|_| Some(Err(NO_FILES.into())))?;
        if !errors.is_empty() {
            return Err(crate::rejection::problems(sources, &spec, &errors));
        }
        let source = capture(sources, inputs, &spec, project.clone()).inspect_err(|why| {
            let message = format!("the server will not store this file: {why}");
            notices.push(Notice { at: start(), field: String::new(), message });
        });
        let blobs = spec.secrets.values_mut().chain(spec.configs.values_mut());
        blobs.filter(|blob| blob.external).for_each(|blob| blob.origin = None);
        notices.iter_mut().for_each(|notice| notice.message = notice.message.replace(NO_DIRECTORY, "."));
        Ok(Reloaded { spec, notices, source: source.ok() })
    })
}

/// Gives the server's validation errors their positions in the source.
pub fn locate_rejection(stack: &str, source: &StackSource, spec: &StackSpec, errors: &[FieldError]) -> Vec<Problem> {
    let located = with_sources::<()>(stack, source, |sources| Err(crate::rejection::problems(sources, spec, errors)));
    located.err().unwrap_or_default()
}

fn start() -> Position {
    Position { file: "".into(), line: 1, column: 1, offset_bytes: 0, len_bytes: 0 }
}

/// Without this error, such a variable would become empty or take its default.
fn require_withheld(source: &StackSource, loaded: &Loaded) -> Result<(), Vec<Problem>> {
    let is_unset = |name: &&String| loaded.inputs.variables.get(*name) == Some(&None);
    let problem = |name: &String| {
        let message = format!("the server does not store the value of variable {}: enter it again", shown(name));
        Problem { at: start(), field: String::new(), message }
    };
    let problems: Vec<Problem> = source.project.withheld_variables.iter().filter(is_unset).map(problem).collect();
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

/// Uses the deployed version of each secret and config whose file or variable is not available.
fn keep_contents(loaded: &mut Loaded, deployed: &Deployed) {
    let Loaded { spec, notices, missing, .. } = loaded;
    missing.retain(|Missing { at, wanted }| {
        let reason = match &wanted.source {
            Source::File(_) => "the server does not have this file".to_owned(),
            Source::Variable { name, value: None } => format!("variable {} is not set", shown(name)),
            Source::Variable { .. } => return true,
        };
        let section = if wanted.kind == BlobKind::Secret { &mut spec.secrets } else { &mut spec.configs };
        let Some(blob) = section.get_mut(&wanted.key) else { return true };
        let Some(version) = (deployed.version)(wanted.kind, &blob.full_name(&spec.name, &wanted.key)) else {
            return true;
        };
        *blob = BlobSpec { name: Some(version), external: true, origin: blob.origin.take(), ..BlobSpec::default() };
        let message =
            format!("{} {} stays as it is deployed, because {reason}", wanted.kind.name(), shown(&wanted.key));
        notices.push(Notice { at: at.clone(), field: wanted.place.field.clone(), message });
        false
    });
}

/// Replaces the copied mounts as `remuda up` did, with the deployed versions of their files.
fn keep_mounts(source: &StackSource, loaded: &mut Loaded, deployed: &Deployed) -> Result<(), Vec<Problem>> {
    let empty = |CopiedFile { path, mode, uid, gid }| LocalFile { path, mode, uid, gid, ..LocalFile::default() };
    let (secrets, configs) = (loaded.spec.secrets.clone(), loaded.spec.configs.clone());
    let notices = loaded.ship(&|path| match source.project.copied_mounts.get(path) {
        Some(files) => Ok(files.iter().cloned().map(empty).collect()),
        None => Err("the server does not have it".into()),
    })?;
    loaded.notices.extend(notices);
    let spec = &mut loaded.spec;
    for (kind, section, own) in
        [(BlobKind::Secret, &mut spec.secrets, secrets), (BlobKind::Config, &mut spec.configs, configs)]
    {
        for (key, blob) in section.iter_mut().filter(|(key, blob)| own.get(*key) != Some(blob)) {
            let name = blob.full_name(&spec.name, key);
            *blob = BlobSpec {
                name: (deployed.version)(kind, &name).or(Some(name)),
                external: true,
                ..BlobSpec::default()
            };
        }
    }
    Ok(())
}

/// Accepts `build`, with a warning, for a service that already runs the image. Returns errors for the others.
fn keep_images(sources: &Sources, loaded: &mut Loaded, deployed: &Deployed) -> Vec<FieldError> {
    let (mut warnings, mut errors) = (Vec::new(), Vec::new());
    for build in &loaded.builds {
        let image = loaded.spec.services.get(&build.service).and_then(|service| service.image.clone());
        let (list, effect) = match image == (deployed.image)(&build.service) {
            true => (&mut warnings, "the service uses the image that `remuda up` last built"),
            false => (&mut errors, "remove `build`, or deploy with `remuda up`"),
        };
        let field = format!("services.{}.build", build.service);
        list.push(FieldError { field, message: format!("the server does not build images: {effect}") });
    }
    if !warnings.is_empty() {
        let located = crate::rejection::problems(sources, &loaded.spec, &warnings).into_iter();
        loaded.notices.extend(located.map(|Problem { at, field, message }| Notice { at, field, message }));
    }
    errors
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

fn with_sources<T>(
    stack: &str,
    StackSource { text, variables, project }: &StackSource,
    action: impl FnOnce(&Sources) -> Result<T, Vec<Problem>>,
) -> Result<T, Vec<Problem>> {
    let bytes = text.len() + project.files.iter().map(|file| file.text.len()).sum::<usize>();
    let mut files = vec![SourceFile::from_bytes("", text.clone().into_bytes()).map_err(|problem| vec![problem])?];
    if bytes > FILES_MAX_BYTES || project.files.len() + project.allowed_folders.len() > 2 * NAMED_FILES_MAX {
        return Err(vec![Problem::too_large_together("")]);
    }
    let with_role = |role| {
        let files = project.files.iter().filter(move |file| file.role == role);
        files.map(|file| SourceFile { path: file.path.clone(), text: file.text.clone() })
    };
    files.extend(with_role(ProjectFileRole::Override));
    let read = |path: &str| {
        let file = project.files.iter().rfind(|file| file.path == path)?;
        Some(if file.role == ProjectFileRole::Withheld { Err(WITHHELD_FILE.into()) } else { Ok(file.text.clone()) })
    };
    let mut variables = variables.clone();
    variables.insert(PROJECT_NAME.into(), stack.to_owned());
    let result = action(&Sources {
        rancher: with_role(ProjectFileRole::Rancher).next().as_ref(),
        directory: if project.directory.starts_with('/') { &project.directory } else { NO_DIRECTORY },
        folders: &project.allowed_folders,
        read: &read,
        ..Sources::new(&files, &variables, stack)
    });
    let relative = |problem: Problem| Problem { message: problem.message.replace(NO_DIRECTORY, "."), ..problem };
    result.map_err(|problems| problems.into_iter().map(relative).collect())
}

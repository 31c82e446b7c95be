//! The loader of Compose files on disk: [`Files::find`] selects and reads them, and [`Files::load`] makes a stack.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use remuda_api::resource::FieldError;
use remuda_api::source::{ComposeProject, CopiedFile, StackSource};
use remuda_api::spec::StackSpec;

use crate::{Build, Dialect, FILE_MAX_BYTES, FILES_MAX_BYTES, Loaded, LocalFile, Notice, Problem, SourceFile, Sources};

mod catalog;
mod choice;
mod project;
mod tree;
mod variables;

use choice::{Chosen, choose, is_stdin};
use project::Project;

/// The values of the flags that select files, as in `remuda up`.
#[derive(Default)]
pub struct Options<'a> {
    pub files: &'a [PathBuf],
    pub stack: Option<&'a str>,
    pub rancher_file: Option<&'a Path>,
    pub env_files: &'a [PathBuf],
    pub profiles: &'a [String],
    pub allowed_folders: &'a [PathBuf],
    pub dialect: Dialect,
}

#[derive(Debug)]
pub enum Error {
    /// The options select no file or no stack name: the message, and the next step.
    Usage(String, &'static str),
    /// A file or directory cannot be used.
    Failed { message: String, details: Vec<String>, advice: Option<&'static str> },
    /// Errors in the files, and the files that were read.
    Invalid(Vec<Problem>, Vec<SourceFile>),
}

fn cannot(action: impl Display, cause: impl Display, advice: Option<&'static str>) -> Error {
    Error::Failed { message: format!("cannot {action}: {cause}"), details: Vec::new(), advice }
}

/// Checks that `text` is a valid stack name.
pub fn stack_name(text: &str) -> Result<String, String> {
    remuda_api::names::check_label(text).map_err(|why| format!("the name {why}"))?;
    Ok(text.to_owned())
}

/// The `KEY=VALUE` lines of the files. Later files take precedence, and the environment is not read.
pub fn read_answers(paths: &[PathBuf]) -> Result<BTreeMap<String, String>, Error> {
    read_answers_with_log(paths, |_| {})
}

/// Like [`read_answers`]. `log` receives warnings for the user.
pub fn read_answers_with_log(paths: &[PathBuf], log: fn(&str)) -> Result<BTreeMap<String, String>, Error> {
    variables::with_files(&read_all(paths, "check --answers FILE")?, BTreeMap::new(), log)
}

/// A stack that is ready to be deployed.
pub struct Whole {
    pub spec: StackSpec,
    pub builds: Vec<Build>,
    /// The error is the reason why the source cannot be stored.
    pub source: Result<StackSource, String>,
}

/// What a stack is read from.
pub struct Files {
    /// Compose files; after them the Rancher file, if there is one.
    files: Vec<SourceFile>,
    compose_count: usize,
    /// One of the files is the output of a template.
    is_rendered: bool,
    project: Project,
    env: BTreeMap<String, String>,
    pub stack: String,
    dialect: Dialect,
    log: fn(&str),
}

impl Files {
    /// Selects and reads the files. `log` receives warnings and notes for the user, now and during loading.
    pub fn find(args: &Options, log: fn(&str)) -> Result<Self, Error> {
        let here = Project::new(Path::new(""), args.allowed_folders)?;
        let has_env_files = !args.env_files.is_empty();
        let skips_dot_env = has_env_files || args.dialect == Dialect::Swarm;
        let env = match has_env_files {
            true => variables::with_files(&read_all(args.env_files, "check --env-file FILE")?, environment(), log)?,
            false if skips_dot_env => environment(),
            false => here.with_dot_env(environment(), log)?,
        };
        let Chosen { compose, rancher, is_found } = choose(args, &env)?;
        if args.files.is_empty() && std::env::var_os("COMPOSE_FILE").is_none() && env.contains_key("COMPOSE_FILE") {
            // Who wrote that is who wrote `.env`, and must not choose which folder is the project.
            compose.iter().try_for_each(|path| here.must_hold(path))?;
        }
        let (compose_count, first) = (compose.len(), compose[0].clone());
        let all: Vec<PathBuf> = compose.into_iter().chain(rancher).collect();
        if is_found {
            let names: Vec<String> = all.iter().map(|path| path.display().to_string()).collect();
            log(&format!("reading {}", names.join(", ")));
        }
        let mut files = read_all(&all, "check -f FILE")?;
        let project = Project::new(&first, args.allowed_folders)?;
        // The `.env` of the current directory was read above, and must not warn twice.
        let project_log: fn(&str) = if project.directory == here.directory { |_| {} } else { log };
        let mut env = if skips_dot_env { env } else { project.with_dot_env(env, project_log)? };
        let has_dot_env = |project: &Project| Path::new(&project.directory).join(".env").is_file();
        if skips_dot_env && !has_env_files && (has_dot_env(&here) || has_dot_env(&project)) {
            log(
                "warning: like `docker stack`, this command does not read .env: export its variables, or use `remuda up`",
            );
        }
        let stack = match args.stack {
            Some(stack) => stack.to_owned(),
            None => variables::stack(&files[..compose_count], &project.directory, &env)?,
        };
        env.insert(variables::PROJECT_NAME.into(), stack.clone());
        if !args.profiles.is_empty() {
            env.insert(variables::PROFILES.into(), args.profiles.join(","));
        }
        let written = files.clone();
        let (compose, rancher) = files.split_at_mut(compose_count);
        let rendered = crate::catalog::render(compose, rancher.first_mut(), &env, &stack, "");
        rendered.map_err(|problems| Error::Invalid(problems, files.clone()))?;
        Ok(Self {
            is_rendered: files != written,
            files,
            compose_count,
            project,
            env,
            stack,
            dialect: args.dialect,
            log,
        })
    }

    /// The active profiles, and those of the `services` that are inactive. Errors in the files are left to the loader.
    pub fn profiles_with(&self, services: &[String]) -> Vec<String> {
        let mut inactive = self.with_sources(|sources| {
            let mut context = crate::document::context::Context::new(sources);
            context.dialect = self.dialect;
            crate::stack::read(&mut context);
            context.inactive_profiles
        });
        let active = self.env.get(variables::PROFILES).map_or("", String::as_str).split(',').map(str::to_owned);
        active.chain(services.iter().filter_map(|name| inactive.remove(name)).flatten()).collect()
    }

    /// The stack without the contents of its secrets and configs. See [`crate::load_for_display`].
    pub fn load_for_display(&self) -> Result<StackSpec, Error> {
        Ok(self.read(crate::load_for_display)?.spec)
    }

    /// The whole stack, and the images to build for it.
    pub fn load(&self) -> Result<(StackSpec, Vec<Build>), Error> {
        self.load_with_source().map(|whole| (whole.spec, whole.builds))
    }

    /// Like [`Files::load`], with the source for the server to store.
    pub fn load_with_source(&self) -> Result<Whole, Error> {
        let (mut loaded, copied_mounts) = (self.read(crate::load_as)?, RefCell::new(BTreeMap::new()));
        let written_mounts = mount_counts(&loaded.spec);
        let shipped = loaded.ship(&|path| {
            let files = tree::read(&self.project, path)?;
            let listed = |file: &LocalFile| CopiedFile {
                path: file.path.clone(),
                mode: file.mode,
                uid: file.uid,
                gid: file.gid,
            };
            copied_mounts.borrow_mut().insert(path.to_owned(), files.iter().map(listed).collect());
            Ok(files)
        });
        self.warn(&shipped.map_err(|problems| self.invalid(problems))?);
        let (builds, inputs) = (std::mem::take(&mut loaded.builds), std::mem::take(&mut loaded.inputs));
        let spec = loaded.fill(&|path| self.project.read_bytes(path)).map_err(|problems| self.invalid(problems))?;
        let mut copied_mounts = copied_mounts.into_inner();
        // A mount that is too large stays a bind mount, and its list of files does not show that.
        let remaining_mounts = mount_counts(&spec);
        copied_mounts.retain(|source, _| remaining_mounts.get(source) != written_mounts.get(source));
        let project = ComposeProject {
            file_name: self.files[0].path.clone(),
            directory: self.project.directory.clone(),
            allowed_folders: self.project.folders.clone(),
            swarm_dialect: self.dialect == Dialect::Swarm,
            copied_mounts,
            ..ComposeProject::default()
        };
        let source = match self.is_rendered {
            true => Err("it is a template, whose output can contain passwords".into()),
            false => self.with_sources(|sources| crate::source::capture(sources, inputs, &spec, project)),
        };
        Ok(Whole { spec, builds, source })
    }

    /// The server's validation errors for `spec` as errors in the files: with file, line and Compose key.
    pub fn locate_rejection(&self, spec: &StackSpec, errors: &[FieldError]) -> Error {
        self.invalid(self.with_sources(|sources| crate::rejection::problems(sources, spec, errors)))
    }

    fn read(&self, load: fn(&Sources, Dialect) -> Result<Loaded, Vec<Problem>>) -> Result<Loaded, Error> {
        let loaded = self.with_sources(|sources| load(sources, self.dialect));
        loaded.inspect(|loaded| self.warn(&loaded.notices)).map_err(|problems| self.invalid(problems))
    }

    fn warn(&self, notices: &[Notice]) {
        notices.iter().for_each(|notice| (self.log)(&format!("warning: {notice}")));
    }

    fn with_sources<T>(&self, action: impl FnOnce(&Sources) -> T) -> T {
        let (compose, rancher) = self.files.split_at(self.compose_count);
        action(&Sources {
            rancher: rancher.first(),
            directory: &self.project.directory,
            folders: &self.project.folders,
            read: &|path| self.project.read(path),
            ..Sources::new(compose, &self.env, &self.stack)
        })
    }

    fn invalid(&self, problems: Vec<Problem>) -> Error {
        Error::Invalid(problems, [&self.files[..], &self.project.read.borrow()].concat())
    }
}

/// How many mounts have each source.
fn mount_counts(spec: &StackSpec) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for mount in spec.services.values().flat_map(|service| &service.engine.mounts) {
        *counts.entry(mount.source.clone()).or_default() += 1;
    }
    counts
}

fn read_all(paths: &[PathBuf], advice: &'static str) -> Result<Vec<SourceFile>, Error> {
    let (mut files, mut left_bytes) = (Vec::new(), FILES_MAX_BYTES);
    for path in paths {
        let file = read(path, advice)?;
        let left = left_bytes.checked_sub(file.text.len());
        left_bytes = left.ok_or_else(|| Error::Invalid(vec![Problem::too_large_together(&file.path)], Vec::new()))?;
        files.push(file);
    }
    Ok(files)
}

/// One byte more than is allowed is enough to know that it is too much.
fn read(path: &Path, advice: &'static str) -> Result<SourceFile, Error> {
    let mut bytes = Vec::new();
    let limit = FILE_MAX_BYTES as u64 + 1;
    let read = if is_stdin(path) {
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes))
    };
    read.map_err(|error| cannot(format!("read {}", path.display()), error, Some(advice)))?;
    SourceFile::from_bytes(path.display().to_string(), bytes)
        .map_err(|problem| Error::Invalid(vec![problem], Vec::new()))
}

/// The environment of this command, as far as it is text.
fn environment() -> BTreeMap<String, String> {
    let vars = std::env::vars_os();
    vars.filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect()
}

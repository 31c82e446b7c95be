//! From `-f FILE` to a stack: reads what is needed, shows everything that is wrong.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
use remuda_compose::{Build, Dialect, FILE_MAX_BYTES, FILES_MAX_BYTES, Loaded, Problem, SourceFile, Sources};

use crate::common::escape::errln;
use crate::common::failure::{Context, Failure};

#[path = "../../../../lib/compose/src/disk/catalog.rs"]
mod catalog;
#[path = "../../../../lib/compose/src/disk/choice.rs"]
mod choice;
#[path = "../../../../lib/compose/src/disk/project.rs"]
mod project;
mod source_line;
#[path = "../../../../lib/compose/src/disk/tree.rs"]
mod tree;
#[path = "../../../../lib/compose/src/disk/variables.rs"]
mod variables;

use choice::{Chosen, choose, is_stdin};
use project::Project;

#[derive(Default, clap::Args)]
pub struct FileArgs {
    /// Compose file, directory, Rancher catalog entry, or `-` for standard input; repeat to merge files in order
    /// [default: COMPOSE_FILE, or compose.yaml or docker-compose.yml in the current directory, merged with
    /// compose.override.yaml]
    #[arg(short, long = "file", value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Stack name [default: COMPOSE_PROJECT_NAME, `name:` in the file, or the name of the file's directory]
    #[arg(short, long, value_name = "STACK", value_parser = stack_name)]
    pub stack: Option<String>,
    /// Rancher Compose file, or `none` to ignore it [default: rancher-compose.yml next to the Compose file]
    #[arg(long, value_name = "FILE")]
    pub rancher_file: Option<PathBuf>,
    /// Read variables and catalog answers from this file instead of `.env`; if repeated, later files take precedence
    #[arg(long = "env-file", visible_alias = "answers", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    /// Enable a profile, or `*` for all profiles; can be repeated [default: COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Allow `env_file`, `include`, `extends` and similar keys to read files in this directory [default: only the
    /// directory of the first Compose file]
    #[arg(long = "allow-folder", value_name = "FOLDER")]
    pub allowed_folders: Vec<PathBuf>,
    // `remuda stack` reads files as `docker stack` does.
    #[arg(skip)]
    pub dialect: Dialect,
}

/// A stack's name, by the rule of DESIGN.md section 5.
pub fn stack_name(text: &str) -> Result<String, String> {
    remuda_api::names::check_label(text).map_err(|why| format!("the name {why}"))?;
    Ok(text.to_owned())
}

/// The stack the files describe, without what files and variables say that its secrets and configs hold.
pub fn load(args: &FileArgs) -> Result<StackSpec, Failure> {
    Ok(Given::find(args)?.read(remuda_compose::load_for_display)?.0.spec)
}

/// The same with all of that, to be declared, the images to build, and the files it came from.
pub fn load_whole(args: &FileArgs) -> Result<(StackSpec, Vec<Build>, Given), Failure> {
    let (mut loaded, given) = Given::find(args)?.read(remuda_compose::load_as)?;
    match loaded.ship(&|path| tree::read(&given.project, path)) {
        Ok(notices) => notices.iter().for_each(|notice| errln!("warning: {notice}")),
        Err(problems) => return Err(given.refuse(&problems)),
    }
    let builds = std::mem::take(&mut loaded.builds);
    let filled = loaded.fill(&|path| given.project.read_bytes(path));
    match filled {
        Ok(spec) => Ok((spec, builds, given)),
        Err(problems) => Err(given.refuse(&problems)),
    }
}

/// The name of the stack alone. Where it is typed, no file is looked for.
pub fn name(args: &FileArgs) -> Result<String, Failure> {
    match &args.stack {
        Some(stack) => Ok(stack.clone()),
        None => Ok(Given::find(args)?.stack),
    }
}

/// The `KEY=VALUE` lines of the files. Later files take precedence, and the environment is not read.
pub fn read_answers(paths: &[PathBuf]) -> Result<BTreeMap<String, String>, Failure> {
    variables::with_files(&read_all(paths, "check --answers FILE")?, BTreeMap::new())
}

/// What a stack is read from.
pub struct Given {
    /// Compose files; after them the Rancher file, if there is one.
    files: Vec<SourceFile>,
    compose_count: usize,
    project: Project,
    env: BTreeMap<String, String>,
    stack: String,
    dialect: Dialect,
}

impl Given {
    fn find(args: &FileArgs) -> Result<Self, Failure> {
        let here = Project::new(Path::new(""), &args.allowed_folders)?;
        let has_env_files = !args.env_files.is_empty();
        let skips_dot_env = has_env_files || args.dialect == Dialect::Swarm;
        let env = match has_env_files {
            true => variables::with_files(&read_all(&args.env_files, "check --env-file FILE")?, environment())?,
            false if skips_dot_env => environment(),
            false => here.with_dot_env(environment())?,
        };
        let Chosen { compose, rancher, is_found } = choose(args, &env)?;
        if args.files.is_empty() && std::env::var_os("COMPOSE_FILE").is_none() && env.contains_key("COMPOSE_FILE") {
            // Who wrote that is who wrote `.env`, and must not choose which folder is the project.
            compose.iter().try_for_each(|path| here.must_hold(path))?;
        }
        let (compose_count, first) = (compose.len(), compose[0].clone());
        let all: Vec<PathBuf> = compose.into_iter().chain(rancher).collect();
        if is_found {
            errln!("reading {}", all.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", "));
        }
        let mut files = read_all(&all, "check -f FILE")?;
        let project = Project::new(&first, &args.allowed_folders)?;
        let mut env = if skips_dot_env { env } else { project.with_dot_env(env)? };
        let has_dot_env = |project: &Project| Path::new(&project.directory).join(".env").is_file();
        if skips_dot_env && !has_env_files && (has_dot_env(&here) || has_dot_env(&project)) {
            errln!(
                "warning: like `docker stack`, this command does not read .env: export its variables, or use `remuda up`"
            );
        }
        let stack = match &args.stack {
            Some(stack) => stack.clone(),
            None => variables::stack(&files[..compose_count], &project.directory, &env)?,
        };
        env.insert(variables::PROJECT_NAME.into(), stack.clone());
        if !args.profiles.is_empty() {
            env.insert(variables::PROFILES.into(), args.profiles.join(","));
        }
        let (compose, rancher) = files.split_at_mut(compose_count);
        let rendered = remuda_compose::catalog::render(compose, rancher.first_mut(), &env, &stack, "");
        rendered.map_err(|problems| refuse(&problems, &files))?;
        Ok(Self { files, compose_count, project, env, stack, dialect: args.dialect })
    }

    /// Notices are printed, problems are printed all at once.
    fn read(self, load: fn(&Sources, Dialect) -> Result<Loaded, Vec<Problem>>) -> Result<(Loaded, Self), Failure> {
        match self.with_sources(|sources| load(sources, self.dialect)) {
            Ok(loaded) => {
                loaded.notices.iter().for_each(|notice| errln!("warning: {notice}"));
                Ok((loaded, self))
            }
            Err(problems) => Err(self.refuse(&problems)),
        }
    }

    /// Prints the server's validation errors for `spec` like errors in the files: with file, line and Compose key.
    pub fn report_rejection(self, spec: &StackSpec, errors: &[FieldError]) -> Failure {
        let problems = self.with_sources(|sources| remuda_compose::rejection::problems(sources, spec, errors));
        self.refuse(&problems)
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

    fn refuse(mut self, problems: &[Problem]) -> Failure {
        self.files.extend(self.project.into_read());
        refuse(problems, &self.files)
    }
}

fn refuse(problems: &[Problem], files: &[SourceFile]) -> Failure {
    eprint!("{}", source_line::problems(problems, files));
    match problems.len() {
        1 => errln!("1 error; nothing was changed"),
        count => errln!("{count} errors; nothing was changed"),
    }
    Failure::shown()
}

fn read_all(paths: &[PathBuf], advice: &str) -> Result<Vec<SourceFile>, Failure> {
    let (mut files, mut left_bytes) = (Vec::new(), FILES_MAX_BYTES);
    for path in paths {
        let file = read(path, advice)?;
        let left = left_bytes.checked_sub(file.text.len());
        left_bytes = left.ok_or_else(|| refuse(&[Problem::too_large_together(&file.path)], &[]))?;
        files.push(file);
    }
    Ok(files)
}

/// One byte more than is allowed is enough to know that it is too much.
fn read(path: &Path, advice: &str) -> Result<SourceFile, Failure> {
    let mut bytes = Vec::new();
    let limit = FILE_MAX_BYTES as u64 + 1;
    let read = if is_stdin(path) {
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes))
    };
    read.cannot(format!("read {}", path.display())).map_err(|failure| failure.advice(advice))?;
    SourceFile::from_bytes(path.display().to_string(), bytes).map_err(|problem| refuse(&[problem], &[]))
}

/// The environment of this command, as far as it is text.
fn environment() -> BTreeMap<String, String> {
    let vars = std::env::vars_os();
    vars.filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect()
}

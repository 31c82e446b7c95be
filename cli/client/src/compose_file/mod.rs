//! The flags that select Compose files, and the output of their loader, [`remuda_compose::disk`], on the terminal.

use std::collections::BTreeMap;
use std::path::PathBuf;

use remuda_api::resource::FieldError;
use remuda_api::source::StackSource;
use remuda_api::spec::StackSpec;
pub use remuda_compose::disk::stack_name;
use remuda_compose::disk::{self, Error, Files, Options, Whole};
use remuda_compose::{Build, Dialect};

use crate::common::escape::errln;
use crate::common::failure::Failure;

mod source_line;

#[derive(Default, clap::Args)]
pub struct FileArgs {
    /// Compose file, directory, Rancher catalog entry, or `-` for standard input; repeat to merge files in order
    /// [default: COMPOSE_FILE, or compose.yaml or docker-compose.yml in the current directory, merged with
    /// compose.override.yaml]
    #[arg(short, long = "file", value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Stack name [default: COMPOSE_PROJECT_NAME, `name:` in the file, or the name of the file's directory]
    #[arg(short, long, visible_alias = "project-name", value_name = "STACK", value_parser = stack_name)]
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

/// The stack the files describe, without what files and variables say that its secrets and configs hold.
pub fn load(args: &FileArgs) -> Result<StackSpec, Failure> {
    Ok(find(args)?.load_for_display()?)
}

/// The same with all of that, to be declared, the images to build, and the files it came from.
pub fn load_whole(args: &FileArgs) -> Result<(StackSpec, Vec<Build>, Given), Failure> {
    let files = find(args)?;
    let Whole { spec, builds, source } = files.load_with_source()?;
    Ok((spec, builds, Given { files, source }))
}

/// The name of the stack alone. Where it is typed, no file is looked for.
pub fn name(args: &FileArgs) -> Result<String, Failure> {
    match &args.stack {
        Some(stack) => Ok(stack.clone()),
        None => Ok(find(args)?.stack),
    }
}

/// The name of the stack that the files of the current directory describe, if there are any. It prints nothing.
pub fn default_name() -> Option<String> {
    Files::find(&Options::default(), |_| {}).ok().map(|files| files.stack)
}

/// Enables the profiles of those of `services` that are inactive: naming a service enables it, as in Docker.
pub fn enable_services(args: &mut FileArgs, services: &[String]) {
    // Standard input and pipes can be read only once.
    let mut paths = args.files.iter().chain(&args.env_files);
    if services.is_empty() || !paths.all(|path| path.is_file() || path.is_dir()) {
        return;
    }
    if let Ok(files) = Files::find(&options(args), |_| {}) {
        args.profiles = files.profiles_with(services);
    }
}

/// The `KEY=VALUE` lines of the files. Later files take precedence, and the environment is not read.
pub fn read_answers(paths: &[PathBuf]) -> Result<BTreeMap<String, String>, Failure> {
    Ok(disk::read_answers_with_log(paths, |line| errln!("{line}"))?)
}

/// What a stack is read from.
pub struct Given {
    files: Files,
    /// The files in the form that the server stores, or the reason why it cannot.
    pub source: Result<StackSource, String>,
}

impl Given {
    /// Prints the server's validation errors for `spec` like errors in the files: with file, line and Compose key.
    pub fn report_rejection(self, spec: &StackSpec, errors: &[FieldError]) -> Failure {
        self.files.locate_rejection(spec, errors).into()
    }
}

fn find(args: &FileArgs) -> Result<Files, Error> {
    Files::find(&options(args), |line| errln!("{line}"))
}

fn options(args: &FileArgs) -> Options<'_> {
    let FileArgs { files, stack, rancher_file, env_files, profiles, allowed_folders, dialect } = args;
    let (stack, rancher_file) = (stack.as_deref(), rancher_file.as_deref());
    Options { files, stack, rancher_file, env_files, profiles, allowed_folders, dialect: *dialect }
}

/// Problems in the files are printed here, because each has an excerpt of its file.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Usage(message, advice) => Self::usage(message).advice(advice),
            Error::Failed { message, details, advice } => {
                advice.into_iter().fold(Self::new(message).details(details), Self::advice)
            }
            Error::Invalid(problems, files) => {
                eprint!("{}", source_line::problems(&problems, &files));
                errln!("{} error{}; nothing was changed", problems.len(), if problems.len() == 1 { "" } else { "s" });
                Self::shown()
            }
        }
    }
}

//! What travels along while a stack is read: inputs, the report, budgets, and what to check once all services are known.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::rc::Rc;

use remuda_api::blob::{BlobKind, Content};
use remuda_api::dns;
use remuda_api::spec::Protocol;

use crate::document::field::Field;
use crate::document::inputs::Inputs;
use crate::document::limits::{EXPANDED_MAX_BYTES, FILE_MAX_BYTES, FILES_MAX_BYTES, NAMED_FILES_MAX, PORTS_MAX};
use crate::document::path;
use crate::document::problem::{Problem, escaped, shown};
use crate::document::report::{Place, Report};
use crate::document::sources::{Dialect, SourceFile, Sources};
use crate::document::value::Span;

/// Stands for no file, wherever one is named.
const NO_FILE: &str = "/dev/null";

pub(crate) struct Context<'a> {
    pub sources: &'a Sources<'a>,
    pub env: &'a BTreeMap<String, String>,
    pub stack: &'a str,
    pub dialect: Dialect,
    /// The stack is a catalog entry. As in Rancher, keys can contain variables and the last of two equal keys is used.
    pub is_entry: bool,
    /// Variables are not replaced.
    pub is_literal: bool,
    /// Every file that is read as YAML, in the order of `Span::file`: those given, the Rancher file, those that files name.
    pub files: Vec<File>,
    /// Files that files name, by absolute path: the text, None when there is none, or why it cannot be read.
    named: HashMap<String, Result<Option<Rc<str>>, String>>,
    /// What further files may still hold, bytes.
    text_left_bytes: usize,
    /// Some value of a file is `!reset` or `!override`.
    pub has_tags: bool,
    pub report: Report,
    /// What may still be built from the files, bytes.
    pub bytes_left: usize,
    /// Ports the stack may still name.
    pub ports_left: usize,
    /// Services none of whose profiles is active.
    pub left_out: BTreeSet<String>,
    /// The profiles of the services in `left_out`.
    pub inactive_profiles: BTreeMap<String, Vec<String>>,
    /// Targets of the mounts of the service that is being read, with the lines they are at.
    pub mounted: HashMap<String, Span>,
    pub references: References,
    /// Of secrets and configs, still to be fetched.
    pub contents: Vec<Wanted>,
    pub inputs: RefCell<Inputs>,
}

/// One file of a stack.
#[derive(Clone)]
pub(crate) struct File {
    /// As messages name it.
    pub name: Rc<str>,
    pub text: Rc<str>,
    /// Where its relative paths begin.
    pub directory: Rc<str>,
    /// Variables that count where they are not set outside.
    pub defaults: Rc<BTreeMap<String, String>>,
}

/// Mentions of other things of the stack, to be looked up when everything is read.
#[derive(Default)]
pub(crate) struct References {
    /// Network names services attach to.
    pub networks: Vec<(String, Place)>,
    pub links: Vec<Link>,
    pub volumes: Vec<VolumeUse>,
    pub blobs: Vec<BlobUse>,
    pub taken: Vec<Taken>,
    pub sidekicks: Vec<Sidekick>,
    pub depends_on: Vec<Dependency>,
    pub published: Vec<Published>,
    pub targets: Vec<Target>,
    /// Services of this stack that a policy rule names.
    pub policy_peers: Vec<Target>,
    /// Services that set no restart policy.
    pub without_restart: BTreeSet<String>,
    /// Services by their `container_name`.
    pub container_names: HashMap<String, String>,
    /// Services that set `x-remuda.templates`.
    pub templates: HashMap<String, bool>,
    /// The different templates that were checked.
    pub template_texts: BTreeSet<String>,
    /// Absolute sources of bind mounts that were written relative to the project, and where.
    pub relative_binds: Vec<(String, Place)>,
    /// Services that set `x-remuda.ship_mounts`.
    pub shipping: HashMap<String, (Shipping, Place)>,
}

/// Which bind mounts with a relative source a service copies to its hosts.
pub(crate) enum Shipping {
    Nothing,
    All,
    /// These paths in the container, in addition to the read-only mounts.
    Targets(Vec<String>),
}

/// A service of this stack that a balancer leads to.
pub(crate) struct Target {
    pub service: String,
    pub place: Place,
}

/// A service wants another one, perhaps under a name of its own.
pub(crate) struct Link {
    pub from: String,
    pub to: dns::Link,
    /// Of `links`, which Compose takes for an order to start in; `external_links` are names alone.
    pub is_order: bool,
    pub place: Place,
}

/// A service mounts what another one does.
pub(crate) struct Taken {
    pub from: String,
    pub to: String,
    pub is_read_only: bool,
    pub place: Place,
}

/// Containers of a service stand beside those of another one.
pub(crate) struct Sidekick {
    pub name: String,
    pub primary: String,
    pub place: Place,
}

/// A service mounts a volume.
pub(crate) struct VolumeUse {
    pub name: String,
    /// Of Compose 1's `volume_driver`.
    pub driver: Option<String>,
    pub place: Place,
}

pub(crate) struct Dependency {
    pub from: String,
    pub to: String,
    /// `required: false` was not said.
    pub is_required: bool,
    pub place: Place,
}

pub(crate) struct Published {
    pub port: u16,
    pub protocol: Protocol,
    /// `None` is every address.
    pub host_ip: Option<IpAddr>,
    pub is_host_mode: bool,
    pub service: String,
    pub place: Place,
}

impl<'a> Context<'a> {
    pub(crate) fn new(sources: &'a Sources<'a>) -> Self {
        let given = sources.files.iter().chain(sources.rancher);
        let given_bytes = given.clone().map(|file| file.text.len()).sum();
        let (directory, defaults): (Rc<str>, Rc<BTreeMap<String, String>>) = (sources.directory.into(), Rc::default());
        let file = |file: &SourceFile| File {
            name: file.path.as_str().into(),
            // What is larger is refused, not read.
            text: if file.text.len() > FILE_MAX_BYTES { "".into() } else { file.text.as_str().into() },
            directory: directory.clone(),
            defaults: defaults.clone(),
        };
        Self {
            files: given.map(file).collect(),
            named: HashMap::new(),
            text_left_bytes: FILES_MAX_BYTES.saturating_sub(given_bytes),
            has_tags: false,
            is_entry: sources.rancher.is_some_and(|file| super::entry::catalog_block(&file.text).is_some()),
            is_literal: false,
            sources,
            env: sources.env,
            stack: sources.stack,
            dialect: Dialect::default(),
            report: Report::default(),
            bytes_left: EXPANDED_MAX_BYTES,
            ports_left: PORTS_MAX,
            left_out: BTreeSet::new(),
            inactive_profiles: BTreeMap::new(),
            mounted: HashMap::new(),
            references: References::default(),
            contents: Vec::new(),
            inputs: RefCell::default(),
        }
    }

    /// The text of a file that a file names at `field`; within, None when it does not exist. None when it cannot be read
    /// (reported).
    pub(crate) fn named_file(&mut self, path: &str, field: &Field) -> Option<Option<Rc<str>>> {
        let known = match self.named.get(path) {
            Some(known) => known.clone(),
            None => self.read_named(path),
        };
        if let Ok(Some(text)) = &known {
            self.inputs.get_mut().add_file(path, text);
        }
        known.map_err(|why| field.problem(why, &mut self.report)).ok()
    }

    /// True if the absolute `path` is in the project's folder or in one that was allowed.
    pub(crate) fn may_read(&self, path: &str) -> bool {
        let allowed = self.sources.folders.iter().map(String::as_str);
        std::iter::once(self.sources.directory).chain(allowed).any(|folder| path::is_below(path, folder))
    }

    fn read_named(&mut self, path: &str) -> Result<Option<Rc<str>>, String> {
        if path == NO_FILE {
            return Ok(Some("".into()));
        }
        if !self.may_read(path) {
            return Err(format!(
                "{} is outside the project directory {}: move it there, or allow its directory with `--allow-folder`",
                shown(path),
                shown(self.sources.directory)
            ));
        }
        if self.named.len() >= NAMED_FILES_MAX {
            return Err(format!("the stack refers to more than {NAMED_FILES_MAX} files: use fewer files"));
        }
        let read = match (self.sources.read)(path) {
            None => Ok(None),
            Some(Err(why)) => {
                let why: String = why.chars().flat_map(escaped).collect();
                Err(format!("cannot read {}: {why}", shown(path)))
            }
            Some(Ok(text)) if text.len() > FILE_MAX_BYTES => {
                Err(format!("{}: {}", shown(path), Problem::too_large(path).message))
            }
            Some(Ok(text)) => self.count_text(path, text.len()).map(|()| Some(text.into())),
        };
        self.named.insert(path.to_owned(), read.clone());
        read
    }

    /// Counts `len_bytes` of file `path` as read; errors when all files are too large together.
    pub(crate) fn count_text(&mut self, path: &str, len_bytes: usize) -> Result<(), String> {
        let left = self.text_left_bytes.checked_sub(len_bytes);
        self.text_left_bytes = left.unwrap_or(0);
        let too_large = || format!("{}: {}", shown(path), Problem::too_large_together(path).message);
        left.map(|_| ()).ok_or_else(too_large)
    }

    /// Is file `file` the Rancher file?
    pub(crate) fn is_rancher(&self, file: u32) -> bool {
        self.sources.rancher.is_some() && file as usize == self.sources.files.len()
    }

    /// The value of variable `name` for what is written at `span`.
    pub(crate) fn variable(&self, name: &str, span: Span) -> Option<&String> {
        self.recorded(name, self.secret_variable(name, span))
    }

    /// Like [`Context::variable`], without a record in the inputs.
    pub(crate) fn secret_variable(&self, name: &str, span: Span) -> Option<&String> {
        self.env.get(name).or_else(|| self.files.get(span.file as usize)?.defaults.get(name))
    }

    /// Records the result of a look-up in the inputs, and returns it.
    pub(crate) fn recorded<'v>(&self, name: &str, value: Option<&'v String>) -> Option<&'v String> {
        self.inputs.borrow_mut().add_variable(name, value);
        value
    }

    /// Where relative paths begin that are written at `span`.
    pub(crate) fn directory(&self, span: Span) -> Rc<str> {
        self.files.get(span.file as usize).map_or_else(|| self.sources.directory.into(), |file| file.directory.clone())
    }

    /// `line 7`, with the file where that is not the one of `seen_from`.
    pub(crate) fn line(&self, span: Span, seen_from: Span) -> String {
        match self.files.get(span.file as usize) {
            Some(file) if span.file != seen_from.file => format!("line {} of {}", span.line, shown(&file.name)),
            _ => format!("line {}", span.line),
        }
    }

    /// Reports a reference to something that the files do not define. `docker stack` finds it only when it deploys.
    pub(crate) fn undefined(&mut self, place: Place, message: String) {
        match self.dialect {
            Dialect::Compose => self.report.problem(place, message),
            Dialect::Swarm => self.report.deploy_problem(place, message),
        }
    }

    /// Takes `bytes` from the budget; false when it is spent.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.unwrap_or(0);
        left.is_some()
    }
}

/// A service finds a secret or config as a file.
pub(crate) struct BlobUse {
    pub kind: BlobKind,
    pub name: String,
    pub place: Place,
}

/// Where the content of a secret or config is, and where the file says so.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Wanted {
    pub kind: BlobKind,
    pub key: String,
    pub place: Place,
    pub source: Source,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Absolute path.
    File(String),
    /// None = it is not set.
    Variable { name: String, value: Option<Content> },
}

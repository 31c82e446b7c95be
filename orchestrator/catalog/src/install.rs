//! Turns a version of an entry and the answers to its questions into a stack spec.

use remuda_api::blob::Content;
use remuda_api::catalog::{CatalogInstall, CatalogQuestion};
use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
use remuda_compose::catalog::{check_answer, render};
use remuda_compose::{LocalFile, Problem, SourceFile, Sources};
use remuda_decide::state::CatalogOrigin;
use remuda_storage::catalogs::answers_label;
use remuda_storage::vault::Vault;

use crate::origin::{self, Answers};
use crate::snapshot::{Entry, Snapshot, Version};
use crate::{Error, is_secret_name, versions};

/// All answers of a stack. They are stored in its record, once for each origin.
const ANSWERS_MAX_BYTES: usize = 48 << 10;
/// A relative bind mount that is not copied refers to a directory of the stack below this one, on each host.
const HOST_DIRECTORY: &str = "/srv/remuda";

/// A request to install or upgrade a stack.
pub struct Job<'a> {
    pub snapshot: &'a Snapshot,
    pub entry: &'a Entry,
    pub stack: &'a str,
    pub request: &'a CatalogInstall,
    /// None for an installation.
    pub installed: Option<&'a CatalogOrigin>,
    /// See [`origin::undone`].
    pub undone: &'a [CatalogOrigin],
    pub vault: &'a Vault,
}

/// What to declare.
pub struct Prepared {
    pub spec: StackSpec,
    pub warnings: Vec<String>,
    pub origin: CatalogOrigin,
}

pub(crate) fn invalid(problems: Vec<Problem>) -> Error {
    let error = |problem: &Problem| FieldError { field: "entry".into(), message: problem.to_string() };
    Error::Invalid(problems.iter().map(error).collect())
}

impl<'a> Job<'a> {
    /// None if the request is for an upgrade and there is nothing to change.
    pub fn prepare(&self) -> Result<Option<Prepared>, Error> {
        let Some(version) = self.version()? else { return Ok(None) };
        let questions = self.snapshot.describe(self.entry, version)?.questions;
        let (compose, mut rancher) = self.snapshot.files(version);
        let mut files: Vec<SourceFile> = compose.into_iter().collect();
        let is_mentioned = |variable: &str| files.iter().chain(&rancher).any(|file| file.text.contains(variable));
        let answers = self.answers(&questions, &is_mentioned)?;
        let previous = self.installed.map_or("", |installed| &installed.version);
        render(&mut files, rancher.as_mut(), &answers, self.stack, previous).map_err(invalid)?;
        let (spec, mut warnings) = self.load(version, &files, rancher.as_ref(), &answers)?;
        warnings.extend(crate::passwords::exposed(&questions, &answers, &spec));
        let is_secret = |variable: &&String| {
            is_secret_name(variable)
                || self
                    .installed
                    .into_iter()
                    .chain(self.undone)
                    .any(|stored| stored.secret_variables.contains(variable))
                || questions
                    .iter()
                    .any(|asked| asked.variable == **variable && matches!(&*asked.kind, "password" | "multiline"))
        };
        let json = serde_json::to_vec(&answers).unwrap_or_default();
        let origin = CatalogOrigin {
            catalog: self.entry.summary.catalog.clone(),
            entry: self.entry.summary.name.clone(),
            version: version.label.clone(),
            directory: version.directory.clone(),
            encrypted_answers: Some(self.vault.seal_bytes(&answers_label(self.stack), &json)),
            secret_variables: answers.keys().filter(is_secret).cloned().collect(),
            ..CatalogOrigin::default()
        };
        Ok(Some(Prepared { spec, warnings, origin }))
    }

    fn version(&self) -> Result<Option<&'a Version>, Error> {
        let Some(installed) = self.installed else { return self.entry.version(&self.request.version).map(Some) };
        if self.request.version.is_empty() {
            return match self.entry.upgrades(installed).pop() {
                None if !self.request.answers.is_empty() || self.request.prune => {
                    self.entry.version(&installed.version).map(Some)
                }
                newest => Ok(newest),
            };
        }
        let version = self.entry.version(&self.request.version)?;
        if version.label != installed.version && !versions::satisfies(&installed.version, &version.upgrade_from) {
            let (to, range, from) = (&version.label, &version.upgrade_from, &installed.version);
            return Err(Error::field(
                "version",
                format!("{to} can replace only versions `{range}`, and {from} is installed"),
            ));
        }
        Ok(Some(version))
    }

    /// The request's answers, then the stored ones, then the defaults. Defaults are stored too, so that a new version
    /// cannot change a password or a volume driver unasked.
    fn answers(&self, questions: &[CatalogQuestion], is_mentioned: &dyn Fn(&str) -> bool) -> Result<Answers, Error> {
        let mut answers = Answers::new();
        if let Some(installed) = self.installed {
            match origin::answers(self.vault, self.stack, installed) {
                Some(stored) => answers.extend(stored.into_iter().filter(|(variable, _)| is_mentioned(variable))),
                None if questions.iter().all(|asked| self.request.answers.contains_key(&asked.variable)) => {}
                None => {
                    return Err(Error::field(
                        "answers",
                        "the stored answers cannot be decrypted: answer every question",
                    ));
                }
            }
        }
        // A service that a rollback left running keeps the answers that it was created with.
        let undone = self.undone.iter().filter_map(|undone| origin::answers(self.vault, self.stack, undone));
        for (variable, answer) in undone.flatten() {
            if questions.iter().any(|asked| asked.variable == variable) {
                answers.entry(variable).or_insert(answer);
            }
        }
        let mut errors = Vec::new();
        let mut reject =
            |variable: &str, message: String| errors.push(FieldError { field: format!("answers.{variable}"), message });
        for (variable, answer) in &self.request.answers {
            if variable.is_empty() || !is_mentioned(variable) {
                reject(variable, "this version has no such variable: list them with `remuda catalog show`".into());
            }
            answers.insert(variable.clone(), answer.clone());
        }
        for question in questions {
            let answer = answers.entry(question.variable.clone()).or_insert_with(|| question.default.clone());
            if question.kind == "boolean" && *answer != question.default {
                answer.make_ascii_lowercase();
            }
            if answer.is_empty() && question.required {
                let label = if question.label.is_empty() { "this question" } else { &question.label };
                reject(&question.variable, format!("{label} needs an answer"));
            } else if let Some(expected) = check_answer(question, answer) {
                reject(&question.variable, format!("expected {expected}"));
            }
        }
        if answers.iter().map(|(variable, answer)| variable.len() + answer.len()).sum::<usize>() > ANSWERS_MAX_BYTES {
            return Err(Error::field("answers", format!("are larger than {} KiB in total", ANSWERS_MAX_BYTES >> 10)));
        }
        if errors.is_empty() { Ok(answers) } else { Err(Error::Invalid(errors)) }
    }

    /// The loader sees the version's directory of the snapshot, and nothing of the server's files or environment.
    fn load(
        &self,
        version: &Version,
        files: &[SourceFile],
        rancher: Option<&SourceFile>,
        answers: &Answers,
    ) -> Result<(StackSpec, Vec<String>), Error> {
        let directory = format!("{HOST_DIRECTORY}/{}", self.stack);
        let own = self.snapshot.below(&version.path);
        let read = |path: &str| {
            let relative = path.strip_prefix(&directory)?.strip_prefix('/')?;
            own.iter().find(|(path, _)| *path == relative).map(|(_, text)| Ok::<_, String>((*text).to_owned()))
        };
        let read_tree = |root: &str| {
            let file = |(path, text): &(&str, &str)| {
                let full = format!("{directory}/{path}");
                let below = full.strip_prefix(root).filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
                let (path, content) = (below.trim_start_matches('/').to_owned(), Content(text.as_bytes().to_vec()));
                Some(LocalFile {
                    path,
                    content,
                    mode: if text.starts_with("#!") { 0o555 } else { 0o444 },
                    uid: 0,
                    gid: 0,
                })
            };
            let found: Vec<LocalFile> = own.iter().filter_map(file).collect();
            if found.is_empty() { Err("the catalog entry has no such text file".to_owned()) } else { Ok(found) }
        };
        let mut env = answers.clone();
        env.insert("COMPOSE_PROJECT_NAME".into(), self.stack.into());
        let sources = Sources { rancher, directory: &directory, read: &read, ..Sources::new(files, &env, self.stack) };
        let mut loaded = remuda_compose::load(&sources).map_err(invalid)?;
        let mut notices = loaded.ship(&read_tree).map_err(invalid)?;
        notices.append(&mut loaded.notices);
        let mut warnings: Vec<String> = notices.iter().map(ToString::to_string).collect();
        if !loaded.builds.is_empty() {
            warnings.push("`build` is ignored: the server builds no images, so they must exist already".into());
        }
        let spec = loaded.fill(&|path| read(path).map(|text| text.map(String::into_bytes))).map_err(invalid)?;
        Ok((spec, warnings))
    }
}

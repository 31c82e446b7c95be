//! Reads the Compose files of a stack and merges them in order.

use std::rc::Rc;

use super::{extends, include, merge};
use crate::document::context::{Context, File};
use crate::document::field::Field;
use crate::document::limits::{COPY_BYTES, FILES_MAX};
use crate::document::problem::shown;
use crate::document::report::Place;
use crate::document::sources::Dialect;
use crate::document::value::{Node, Value};
use crate::project::format::{self, Format};
use crate::yaml::parse;

pub(super) const TOO_MUCH: &str = "these files are too large to merge: use fewer files, or split the stack";

/// Everything the files say; each value keeps the place it was written at.
#[derive(Clone)]
pub(crate) struct Project {
    pub root: Rc<Node>,
    pub format: Format,
}

/// The first `count` files of the context, each over those before it, and what they include and extend; None when one of
/// them cannot be read (reported).
pub(crate) fn read(count: u32, context: &mut Context) -> Option<Project> {
    let mut loader = Loader { context, includes: include::Known::default(), extends: extends::Known::default() };
    loader.project(&(0..count).collect::<Vec<_>>())
}

pub(super) struct Loader<'c, 'a> {
    pub(super) context: &'c mut Context<'a>,
    pub(super) includes: include::Known,
    pub(super) extends: extends::Known,
}

impl Loader<'_, '_> {
    pub(super) fn project(&mut self, files: &[u32]) -> Option<Project> {
        // Each is read even if one before it was not: everything wrong is said at once.
        let parts: Vec<Option<Project>> = files.iter().map(|file| self.part(*file)).collect();
        let mut parts = parts.into_iter();
        let mut project = parts.next()??;
        for part in parts {
            let over = part?;
            if self.check_format(&project, &over) {
                let mut copied = 0;
                project.root = merge::files(&project.root, &over.root, project.format, &mut copied);
                if !self.context.spend(copied * COPY_BYTES) {
                    let place = Place::start_of(over.root.span.file);
                    self.context.report.problem(place, TOO_MUCH);
                    return None;
                }
            }
        }
        let root = if self.context.has_tags { merge::settled(&project.root) } else { project.root };
        Some(Project { root, ..project })
    }

    /// One file with what it includes and extends.
    fn part(&mut self, file: u32) -> Option<Project> {
        let Project { root, format } = self.alone(file)?;
        let root = if format == Format::Sections { self.with_included(&root)? } else { root };
        Some(Project { root: self.with_extended(&root, format), format })
    }

    pub(super) fn alone(&mut self, file: u32) -> Option<Project> {
        let mut documents = parse::documents(file, self.context)?.into_iter();
        let mut root = documents.next()?;
        let format = format::detect(&Field::root(&root), &mut self.context.report);
        // `docker compose` merges the documents of a file as it merges files. `docker stack` reads only the first.
        for over in documents {
            let (place, mut copied) = (Place { span: over.span, field: String::new() }, 0);
            if self.context.dialect == Dialect::Swarm {
                self.context
                    .report
                    .notice(place, "as in Swarm, only the first document of the file is read".to_owned());
                break;
            }
            root = merge::files(&root, &over, format, &mut copied);
            if !self.context.spend(copied * COPY_BYTES) {
                self.context.report.problem(place, TOO_MUCH);
                return None;
            }
        }
        Some(Project { root, format })
    }

    /// True if `over` can lie over `under`; reported if not.
    fn check_format(&mut self, under: &Project, over: &Project) -> bool {
        // What a file adds to services of Compose 1 need not look like services.
        let says_nothing = over.root.get("services").is_none() && over.root.get("version").is_none();
        let is_one =
            over.format == under.format || (under.format == Format::V1 && says_nothing) || is_empty(&over.root);
        if !is_one {
            let first = shown(&self.context.files[under.root.span.file as usize].name);
            let message = format!(
                "{first} and this file use different formats (Compose 1 and a later one): put the services of both \
                 under `services:`"
            );
            self.context.report.problem(Place::start_of(over.root.span.file), message);
        }
        is_one
    }

    /// The Compose file `path` that `field` names, as one more file of the context; None when there is none (reported).
    pub(super) fn add_file(&mut self, path: &str, field: &Field, like: impl FnOnce(Rc<str>) -> File) -> Option<u32> {
        let text = self.context.named_file(path, field)?;
        let added = match text {
            None => Err(format!("file {} does not exist: create it, or correct the path", shown(path))),
            Some(_) if self.context.files.len() >= FILES_MAX => {
                Err(format!("a stack can have at most {FILES_MAX} Compose files: combine some of them"))
            }
            // It is read once more, with other variables or from another folder.
            Some(text) if self.context.files.iter().any(|file| *file.name == *path) => {
                self.context.count_text(path, text.len()).map(|()| text)
            }
            Some(text) => Ok(text),
        };
        let text = added.map_err(|problem| field.problem(problem, &mut self.context.report)).ok()?;
        self.context.files.push(like(text));
        Some(self.context.files.len() as u32 - 1)
    }
}

fn is_empty(root: &Node) -> bool {
    match &root.value {
        Value::Null | Value::Broken => true,
        Value::Map(entries) => entries.is_empty(),
        Value::Text { .. } | Value::List(_) => false,
    }
}

//! The folder of a Compose file, and what may be read there: [`Project::read`].
//!
//! Files name other files, such as those of `env_file`, and what these say ends up in the fleet. So they are read only in
//! the project's folder and in folders that the user allowed, wherever links lead.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use super::{Error, cannot, is_stdin, variables};
use crate::{FILE_MAX_BYTES, SourceFile};

pub struct Project {
    /// Where relative paths begin; absolute.
    pub directory: String,
    /// Further folders; absolute.
    pub folders: Vec<String>,
    /// All of them, without links.
    real: Vec<PathBuf>,
    /// What was read, so that its lines can be shown.
    pub read: RefCell<Vec<SourceFile>>,
}

impl Project {
    /// The project of Compose file `first`, which may use files of `allowed` too.
    pub fn new(first: &Path, allowed: &[PathBuf]) -> Result<Self, Error> {
        let here = std::path::absolute(".").map_err(|error| cannot("determine the current directory", error, None))?;
        let text = |folder: &Path| here.join(folder).components().as_path().to_string_lossy().into_owned();
        let directory = text(first.parent().filter(|_| !is_stdin(first)).unwrap_or(Path::new("")));
        let folders: Vec<String> = allowed.iter().map(|folder| text(folder)).collect();
        let real = std::iter::once(&directory).chain(&folders);
        let real = real.map(|folder| {
            std::fs::canonicalize(folder).map_err(|error| cannot(format!("open directory {folder}"), error, None))
        });
        Ok(Self { real: real.collect::<Result<_, _>>()?, directory, folders, read: RefCell::default() })
    }

    /// The text of the file at the absolute `path`, or why it cannot be read; None when there is none.
    pub fn read(&self, path: &str) -> Option<Result<String, String>> {
        // Python keeps a folder of this name.
        if path.ends_with("/.env") && Path::new(path).is_dir() {
            return None;
        }
        match self.open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => Some(Err(error.to_string())),
            Ok(bytes) => Some(SourceFile::from_bytes(path, bytes).map_err(|problem| problem.message).map(|file| {
                self.read.borrow_mut().push(file.clone());
                file.text
            })),
        }
    }

    /// The same for what need not be text, and is never shown.
    pub fn read_bytes(&self, path: &str) -> Option<Result<Vec<u8>, String>> {
        match self.open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.map_err(|error| error.to_string())),
        }
    }

    /// Refuses a file outside of the project.
    pub fn must_hold(&self, path: &Path) -> Result<(), Error> {
        let real =
            std::fs::canonicalize(path).map_err(|error| cannot(format!("read {}", path.display()), error, None))?;
        if self.real.iter().any(|folder| real.starts_with(folder)) {
            return Ok(());
        }
        let message =
            format!("COMPOSE_FILE in .env refers to {}, which is outside the current directory", real.display());
        let advice = Some("specify the file with -f FILE, or allow its directory with --allow-folder");
        Err(Error::Failed { message, details: Vec::new(), advice })
    }

    /// One byte more than is allowed is enough to know that it is too much.
    fn open(&self, path: &str) -> io::Result<Vec<u8>> {
        let real = std::fs::canonicalize(path)?;
        if !self.real.iter().any(|folder| real.starts_with(folder)) {
            let message = format!(
                "it resolves to {}, which is outside the project directory: copy it into the project, or allow its directory with `--allow-folder`",
                real.display()
            );
            return Err(io::Error::other(message));
        }
        if !real.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let mut bytes = Vec::new();
        File::open(real)?.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// `env`, and what the `.env` file of the folder adds to it.
    pub fn with_dot_env(
        &self,
        env: BTreeMap<String, String>,
        log: fn(&str),
    ) -> Result<BTreeMap<String, String>, Error> {
        let path = format!("{}/.env", self.directory);
        let Some(text) = self.read(&path).transpose().map_err(|why| cannot(format!("read {path}"), why, None))? else {
            return Ok(env);
        };
        variables::with_files(&[SourceFile { path, text }], env, log)
    }
}

//! Which files a stack consists of: [`choose`]. Those that are named, else those that lie here under the usual names.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use super::{Error, Options, catalog};

/// Names looked for in this order where no `-f` is given, as Compose does.
const DEFAULT_FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
/// Names looked for beside a file found so; what is in there lies over it.
const OVERRIDE_FILES: [&str; 4] =
    ["compose.override.yaml", "compose.override.yml", "docker-compose.override.yaml", "docker-compose.override.yml"];
/// Names looked for beside the first file, as Rancher's command line does.
const RANCHER_FILES: [&str; 4] =
    ["rancher-compose.yml", "rancher-compose.yaml", "rancher-compose.yml.tpl", "rancher-compose.yaml.tpl"];
/// Go templates, which are used if the directory has none of [`DEFAULT_FILES`].
const TEMPLATE_FILES: [&str; 4] =
    ["compose.yaml.tpl", "compose.yml.tpl", "docker-compose.yaml.tpl", "docker-compose.yml.tpl"];
/// Files instead of `-f`, and what stands between them (`:` unless set).
const FILES_VARIABLE: &str = "COMPOSE_FILE";
const SEPARATOR_VARIABLE: &str = "COMPOSE_PATH_SEPARATOR";
/// Means standard input.
const STDIN: &str = "-";
/// Means no file.
const NONE: &str = "none";

#[derive(Debug, PartialEq, Eq)]
pub struct Chosen {
    /// Never empty.
    pub compose: Vec<PathBuf>,
    pub rancher: Option<PathBuf>,
    /// Some of them were found, not named: worth saying which.
    pub is_found: bool,
}

/// The Compose files, and the Rancher file if there is one; `env` is the environment with the `.env` file of this folder.
pub fn choose(args: &Options, env: &BTreeMap<String, String>) -> Result<Chosen, Error> {
    let mut compose = args.files.to_vec();
    // Rancher's own command line took it as a further `-f`.
    let as_file = compose.iter().skip(1).position(|path| is_rancher(path)).map(|at| compose.remove(at + 1));
    if compose.is_empty() {
        compose = by_variable(env);
    }
    if compose.is_empty() {
        compose = within(Path::new(""))?;
    } else if !args.files.is_empty() && compose[0].is_dir() {
        let found = within(&catalog::newest(&compose[0]).unwrap_or_else(|| compose[0].clone()))?;
        compose.splice(..1, found);
    }
    let rancher = match args.rancher_file.map(PathBuf::from).or(as_file) {
        Some(path) => Some(path).filter(|path| path.as_os_str() != NONE),
        None => beside(&compose[0]),
    };
    let is_found = rancher.is_some() || (args.files.is_empty() && compose.len() > 1);
    Ok(Chosen { compose, rancher, is_found })
}

pub fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == STDIN
}

fn by_variable(env: &BTreeMap<String, String>) -> Vec<PathBuf> {
    let separator = env.get(SEPARATOR_VARIABLE).map(String::as_str).filter(|separator| !separator.is_empty());
    let files = env.get(FILES_VARIABLE).map(String::as_str).unwrap_or_default();
    files.split(separator.unwrap_or(":")).filter(|path| !path.is_empty()).map(PathBuf::from).collect()
}

fn within(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let first = |names: &[&str]| names.iter().map(|name| folder.join(name)).find(|path| path.exists());
    let Some(file) = first(&DEFAULT_FILES).or_else(|| first(&TEMPLATE_FILES)) else {
        let place = if folder.as_os_str().is_empty() {
            "in the current directory".into()
        } else {
            format!("in {}", folder.display())
        };
        let message = format!("no Compose file found {place} (looked for {})", DEFAULT_FILES.join(", "));
        return Err(Error::Usage(message, "specify one with -f FILE"));
    };
    Ok(std::iter::once(file).chain(first(&OVERRIDE_FILES)).collect())
}

fn is_rancher(path: &Path) -> bool {
    path.file_name().is_some_and(|name| RANCHER_FILES.iter().any(|rancher| name == OsStr::new(rancher)))
}

/// The Rancher file that goes with Compose file `path`; none goes with standard input.
fn beside(path: &Path) -> Option<PathBuf> {
    if is_stdin(path) {
        return None;
    }
    RANCHER_FILES.iter().map(|name| path.with_file_name(name)).find(|rancher| rancher.exists() && rancher != path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(files: &[&str], env: &[(&str, &str)]) -> Vec<PathBuf> {
        let files: Vec<PathBuf> = files.iter().map(PathBuf::from).collect();
        let args = Options { files: &files, rancher_file: Some(Path::new(NONE)), ..Options::default() };
        let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        choose(&args, &env).map(|chosen| chosen.compose).expect("files")
    }

    #[test]
    fn files_come_from_the_command_line_or_else_from_a_variable() {
        let variable = ("COMPOSE_FILE", "a.yml:b.yml:");
        assert_eq!(chosen(&["c.yml"], &[variable]), [PathBuf::from("c.yml")]);
        assert_eq!(chosen(&[], &[variable]), [PathBuf::from("a.yml"), "b.yml".into()]);
        assert_eq!(
            chosen(&[], &[("COMPOSE_FILE", "a:1.yml;b.yml"), ("COMPOSE_PATH_SEPARATOR", ";")]),
            [PathBuf::from("a:1.yml"), "b.yml".into()]
        );
    }

    #[test]
    fn a_rancher_file_among_further_files_is_no_compose_file() {
        let args = Options { files: &["a.yml".into(), "x/rancher-compose.yml".into()], ..Options::default() };
        let chosen = choose(&args, &BTreeMap::new()).expect("files");
        assert_eq!((chosen.compose.len(), chosen.rancher), (1, Some("x/rancher-compose.yml".into())));
    }
}

//! Builds the web UI with npm, unless `REMUDA_UI_DIST` names one that is already built, and compresses its files.
//!
//! If that fails, the crate is built without the UI, unless `REMUDA_UI_REQUIRED` is 1.

mod npm;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

const DIST_ENV: &str = "REMUDA_UI_DIST";
const REQUIRED_ENV: &str = "REMUDA_UI_REQUIRED";

/// A path with `/` as its separator, and the content.
type File = (String, Vec<u8>);

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot build the web UI: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> io::Result<()> {
    let directory = |name| env::var_os(name).map(PathBuf::from).filter(|path| !path.as_os_str().is_empty());
    let unset = || io::Error::other("this program must be run by cargo");
    let (project, out_dir) = directory("CARGO_MANIFEST_DIR").zip(directory("OUT_DIR")).ok_or_else(unset)?;
    println!("cargo::rerun-if-env-changed={DIST_ENV}");
    if let Some(dist) = directory(DIST_ENV) {
        println!("cargo::rerun-if-changed={}", dist.display());
        let hint = |error| io::Error::other(format!("{error}; {DIST_ENV} must be the absolute path of a built UI"));
        return embed(&read_dist(&dist).map_err(hint)?, &out_dir);
    }
    let files = match npm::build(&project, &out_dir).and_then(|dist| read_dist(&dist)) {
        Ok(files) => files,
        Err(error) => {
            // Only a failed build depends on this variable, so setting it never repeats a successful one.
            println!("cargo::rerun-if-env-changed={REQUIRED_ENV}");
            if env::var_os(REQUIRED_ENV).is_some_and(|value| value == "1") {
                return Err(error);
            }
            eprintln!("{error}");
            let why = error.to_string();
            println!("cargo::warning=building without the web UI: {}", why.lines().next().unwrap_or_default());
            println!(
                "cargo::warning=to include it, install Node.js 26 or later and npm, and build with {REQUIRED_ENV}=1"
            );
            Vec::new()
        }
    };
    embed(&files, &out_dir)
}

fn read_dist(dist: &Path) -> io::Result<Vec<File>> {
    if !dist.join("index.html").is_file() {
        return Err(io::Error::other(format!("{} has no index.html", dist.display())));
    }
    let mut files = Vec::new();
    read_tree(dist, "", &mut files)?;
    files.retain(|(path, _)| !path.contains("/.") && !path.ends_with(".map"));
    Ok(files)
}

/// Appends the file at `path`, or all files below it in sorted order. `name` is the path under which it is listed.
fn read_tree(path: &Path, name: &str, files: &mut Vec<File>) -> io::Result<()> {
    if !path.is_dir() {
        files.push((name.to_owned(), fs::read(path)?));
        return Ok(());
    }
    entries(path)?.iter().try_for_each(|entry| read_tree(&path.join(entry), &format!("{name}/{entry}"), files))
}

fn entries(directory: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

fn digest(value: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Writes the compressed files, and the table that `rust/files.rs` includes.
fn embed(files: &[File], out_dir: &Path) -> io::Result<()> {
    let mut table = String::from("&[\n");
    for (index, (path, content)) in files.iter().enumerate() {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(content)?;
        let file = out_dir.join(format!("{index}.gz"));
        fs::write(&file, encoder.finish()?)?;
        let digest = digest(content);
        table += &format!("Embedded {{ path: {path:?}, digest: {digest:?}, gzip: include_bytes!({file:?}) }},\n");
    }
    fs::write(out_dir.join("files.rs"), table + "]\n")
}

//! Finds the static and dynamic configuration of a Traefik installation, and the files that it refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

use remuda_api::blob::Origin;
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_compose::FILE_MAX_BYTES;
use remuda_compose::disk::{Files, Options};

use super::tree::Tree;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure};

/// Where Traefik looks for its static configuration in its image, without the extension.
const STATIC_FILES: [&str; 3] = ["/etc/traefik/traefik", "/root/.config/traefik", "/traefik"];
const EXTENSIONS: [&str; 3] = ["toml", "yaml", "yml"];
const DYNAMIC_SECTIONS: [&str; 4] = ["http", "tcp", "udp", "tls"];
/// Ends a cycle of links in the file provider's directory.
const DEPTH_MAX: usize = 8;
const ADVICE: &str = "pass that file with another --from-traefik";

#[derive(Default)]
pub struct Installation {
    /// Traefik's own service, if a stack file was given.
    pub service: Option<ServiceSpec>,
    stack: StackSpec,
    /// That of the first file. A file that is not where Traefik has it is looked for here.
    directory: PathBuf,
    /// The files of the dynamic configuration that the user passed.
    given: Vec<PathBuf>,
}

/// Where a file of Traefik's container is on this machine.
enum Location {
    Disk(PathBuf),
    Inline(String),
}

fn read_file(path: &Path) -> std::io::Result<String> {
    let mut text = String::new();
    std::fs::File::open(path)?.take(FILE_MAX_BYTES as u64 + 1).read_to_string(&mut text)?;
    if text.len() > FILE_MAX_BYTES { Err(std::io::ErrorKind::FileTooLarge.into()) } else { Ok(text) }
}

fn is_traefik(service: &ServiceSpec) -> bool {
    let name =
        service.image.as_deref().and_then(|image| image.split('@').next()?.rsplit('/').next()?.split(':').next());
    name == Some("traefik")
}

fn is_stack(text: &str) -> bool {
    let is_json = || serde_json::from_str::<serde_json::Value>(text).is_ok_and(|file| file["services"].is_object());
    text.lines().any(|line| line.starts_with("services:")) || is_json()
}

impl Installation {
    /// Returns it with its static configuration and each file of its dynamic configuration. Adds a line to `missing`
    /// for each place where Traefik may have more files.
    pub fn read(
        paths: &[PathBuf],
        notes: &mut Vec<String>,
        missing: &mut Vec<String>,
    ) -> Result<(Installation, Tree, Vec<Tree>), Failure> {
        let directory = paths.first().and_then(|path| path.parent()).unwrap_or(Path::new("")).to_owned();
        let (mut found, mut others) = (Installation { directory, ..Installation::default() }, Vec::new());
        for path in paths {
            let text = read_file(path).cannot(format!("read {}", path.display()))?;
            match is_stack(&text) {
                true if found.service.is_some() => return Err(Failure::usage("--from-traefik takes one stack file")),
                true => found.load_stack(path)?,
                false => others.push((path.display().to_string(), text)),
            }
        }
        let (mut options, mut dynamic) = (None, Vec::new());
        for (name, text) in others {
            let tree = found.parse(&name, &text)?;
            if tree.is_empty() || DYNAMIC_SECTIONS.iter().any(|section| tree.has_section(section)) {
                dynamic.push(tree);
                found.given.push(name.into());
            } else if options.replace(tree).is_some() {
                return Err(Failure::usage("--from-traefik takes one static configuration"));
            }
        }
        let mut options = options.map_or_else(|| found.static_options(notes, missing), Ok)?;
        if !["entryPoints", "providers", "certificatesResolvers"].iter().any(|section| options.has_section(section)) {
            let message = "found no static configuration of Traefik 2 or 3, with entry points, providers or resolvers";
            return Err(Failure::new(message).advice(ADVICE));
        }
        if options.discard("defaultEntryPoints") || options.has_section("acme") || options.has_section("docker") {
            return Err(Failure::new("the configuration of Traefik 1 is not supported"));
        }
        let named = ["filename", "directory"].map(|key| options.take(&format!("providers.file.{key}")));
        options.discard("providers.file");
        for path in named.iter().flatten() {
            for tree in found.dynamic_files(path, missing)? {
                if !dynamic.contains(&tree) {
                    dynamic.push(tree);
                }
            }
        }
        Ok((found, options, dynamic))
    }

    fn load_stack(&mut self, path: &Path) -> Result<(), Failure> {
        let files = [path.to_owned()];
        let options = Options { files: &files, stack: Some("traefik"), ..Options::default() };
        self.stack = Files::find(&options, |line| errln!("{line}"))?.load_for_display()?;
        let mut services = self.stack.services.iter().filter(|(_, service)| is_traefik(service));
        match (services.next(), services.next()) {
            (Some((_, service)), None) => self.service = Some(service.clone()),
            (None, _) => return Err(Failure::new(format!("no service in {} has the image traefik", path.display()))),
            (Some((first, _)), Some((second, _))) => {
                let message = format!("both {first} and {second} in {} run Traefik", path.display());
                return Err(
                    Failure::new(message).advice("the ingress replaces one: remove the other from a copy of the file")
                );
            }
        }
        Ok(())
    }

    pub fn variables(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.service.as_ref().map_or(&NONE, |service| &service.environment)
    }

    /// Traefik uses only the first of these that exists: a file, flags, variables.
    fn static_options(&self, notes: &mut Vec<String>, missing: &mut Vec<String>) -> Result<Tree, Failure> {
        let Some(service) = &self.service else { return Ok(Tree::default()) };
        let arguments: Vec<String> = service.entrypoint.iter().chain(&service.command).flatten().cloned().collect();
        let mut flags = Tree::of_flags(&arguments);
        let named = flags.take("configFile");
        let usual = STATIC_FILES.iter().flat_map(|stem| EXTENSIONS.map(|extension| format!("{stem}.{extension}")));
        for path in named.iter().cloned().chain(usual) {
            let is_certain = named.as_ref() == Some(&path) || self.targets().any(|target| *target == path);
            // Flags are the better guess than a file beside the stack file that Traefik may not have.
            let may_guess =
                is_certain || (flags.is_empty() && self.targets().any(|target| Path::new(&path).starts_with(target)));
            let location = self.mounted(&path).or_else(|| self.beside(&path).filter(|_| may_guess));
            match location.map(|location| self.text(&path, location)).transpose()? {
                Some(text) if !is_stack(&text) => {
                    notes
                        .extend((!flags.is_empty()).then(|| format!("the flags, which Traefik ignores beside {path}")));
                    return self.parse(&path, &text);
                }
                _ if is_certain => {
                    return Err(Failure::new(format!("Traefik's {path} is not on this machine")).advice(ADVICE));
                }
                _ => {}
            }
        }
        let has_static_file = |target: &&String| STATIC_FILES.iter().any(|stem| Path::new(stem).starts_with(target));
        let absent = self.targets().filter(has_static_file).filter(|target| self.mounted(target).is_none());
        missing.extend(
            absent.map(|target| format!("{target} is not on this machine, and can have the static configuration")),
        );
        Ok(if flags.is_empty() { Tree::of_variables(&service.environment) } else { flags })
    }

    /// The paths in Traefik's container at which something is mounted.
    fn targets(&self) -> impl Iterator<Item = &String> {
        self.service.iter().flat_map(|service| {
            let files = service.configs.iter().chain(&service.secrets).map(|file| &file.target);
            files.chain(service.engine.mounts.iter().map(|mount| &mount.target))
        })
    }

    fn mounted(&self, path: &str) -> Option<Location> {
        let (service, path) = (self.service.as_ref()?, Path::new("/").join(path));
        for (files, blobs) in [(&service.configs, &self.stack.configs), (&service.secrets, &self.stack.secrets)] {
            if let Some(file) = files.iter().find(|file| Path::new(&file.target) == path) {
                let blob = blobs.get(&file.source)?;
                return match (&blob.content, &blob.origin) {
                    (Some(content), _) => Some(Location::Inline(String::from_utf8_lossy(&content.0).into_owned())),
                    (_, Some(Origin::File(source))) => {
                        Path::new(source).exists().then(|| Location::Disk(source.into()))
                    }
                    (_, Some(Origin::Variable(name))) => std::env::var(name).ok().map(Location::Inline),
                    _ => None,
                };
            }
        }
        let mounts = service.engine.mounts.iter().filter(|mount| path.starts_with(&mount.target));
        let mount = mounts.max_by_key(|mount| mount.target.len()).filter(|mount| mount.kind == "bind")?;
        let source: PathBuf = Path::new(&mount.source).iter().chain(path.strip_prefix(&mount.target).ok()?).collect();
        source.exists().then_some(Location::Disk(source))
    }

    fn beside(&self, path: &str) -> Option<Location> {
        let local = self.directory.join(Path::new(path).file_name()?);
        local.exists().then_some(Location::Disk(local))
    }

    fn locate(&self, path: &str) -> Option<Location> {
        // Without a stack file, Traefik may run directly on this machine.
        let direct = || Some(self.directory.join(path)).filter(|path| self.service.is_none() && path.exists());
        self.mounted(path).or_else(|| self.beside(path)).or_else(|| direct().map(Location::Disk))
    }

    fn text(&self, path: &str, location: Location) -> Result<String, Failure> {
        match location {
            Location::Inline(text) => Ok(text),
            Location::Disk(local) => {
                errln!("reading {} as Traefik's {path}", local.display());
                read_file(&local).cannot(format!("read {}", local.display()))
            }
        }
    }

    /// The content of a file that Traefik's configuration names.
    pub fn file(&self, path: &str) -> Option<String> {
        self.text(path, self.locate(path)?).ok()
    }

    /// The file at `path`, or all files below it. A file that the user passed stands for one of the same name.
    fn dynamic_files(&self, path: &str, missing: &mut Vec<String>) -> Result<Vec<Tree>, Failure> {
        let mut places: BTreeSet<&Path> = self.targets().map(Path::new).filter(|one| one.starts_with(path)).collect();
        // A directory in which only single files are mounted has no others.
        let is_mounted = self.targets().any(|target| Path::new(path).starts_with(target));
        if places.is_empty() || is_mounted || self.locate(path).is_some() {
            places.insert(Path::new(path));
        }
        let (mut open, count) = (Vec::new(), missing.len());
        let is_given = |place: &Path| self.given.iter().any(|given| given.file_name() == place.file_name());
        let is_complete = places.iter().all(|place| is_given(place));
        for place in places {
            let name = place.display().to_string();
            match self.locate(&name) {
                Some(location) => open.push((name, location, 0)),
                None if is_given(place) => {}
                None => missing.push(format!("the file provider's {name} is not on this machine")),
            }
        }
        let mut files = BTreeMap::new();
        while let Some((path, location, depth)) = open.pop() {
            match location {
                Location::Disk(local) if local.is_dir() && depth < DEPTH_MAX => {
                    for entry in std::fs::read_dir(&local).cannot(format!("read {}", local.display()))?.flatten() {
                        let inner = Path::new(&path).join(entry.file_name()).display().to_string();
                        open.push((inner, Location::Disk(entry.path()), depth + 1));
                    }
                }
                _ if EXTENSIONS.iter().any(|extension| path.ends_with(&format!(".{extension}"))) => {
                    let text = self.text(&path, location)?;
                    if !is_stack(&text) {
                        files.insert(path.clone(), self.parse(&path, &text)?);
                    }
                }
                _ => {}
            }
        }
        if files.values().all(Tree::is_empty) && !is_complete && missing.len() == count {
            missing.push(format!("the file provider's {path} is empty on this machine"));
        }
        Ok(files.into_values().collect())
    }

    /// Of Go's templates, only `{{ env "NAME" }}` is expanded. Any other fails, unless it is in a comment or in
    /// `defaultRule`, which Traefik expands later.
    fn parse(&self, name: &str, text: &str) -> Result<Tree, Failure> {
        let failure = |error: String| Failure::multiline(&format!("cannot read {name}: {error}"));
        let mut expanded = String::new();
        for (index, mut line) in text.split_inclusive('\n').enumerate() {
            let is_literal = line.trim_start().starts_with('#') || line.to_ascii_lowercase().contains("defaultrule");
            while let Some((before, rest)) = line.split_once("{{").filter(|_| !is_literal) {
                let Some((action, after)) = rest.split_once("}}") else { break };
                let variable = action.trim().strip_prefix("env ").map(|name| name.trim().trim_matches(['"', '`']));
                let own = |name: &str| {
                    self.variables()
                        .get(name)
                        .cloned()
                        .or_else(|| std::env::var(name).ok().filter(|_| self.service.is_none()))
                };
                let error =
                    || failure(format!("line {}: a template can only be `env` with a variable that is set", index + 1));
                expanded.extend([before, variable.and_then(own).ok_or_else(error)?.as_str()]);
                line = after;
            }
            expanded.push_str(line);
        }
        Tree::parse(name, &expanded).map_err(failure)
    }
}

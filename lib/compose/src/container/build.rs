//! `build`: the instructions for building a service's image. The loader only reads them, and the caller runs the build.

use remuda_api::spec::ServiceSpec;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::path;
use crate::document::value::Value;
use crate::keys;
use crate::variables::environment;

/// Keys whose value is one word, and the options of `docker build` that take it.
const WORDS: [(&str, &str); 3] = [("target", "--target"), ("network", "--network"), ("shm_size", "--shm-size")];
/// Keys whose value is a list, and the options that take each item.
const LISTS: [(&str, &str); 4] =
    [("cache_from", "--cache-from"), ("cache_to", "--cache-to"), ("tags", "--tag"), ("entitlements", "--allow")];

/// How to build the image of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    pub service: String,
    /// The image that the service runs.
    pub image: String,
    /// Whether the file has no `image:`, so that no registry has the image.
    pub has_generated_name: bool,
    /// Whether every deployment should build the image (`pull_policy: build`).
    pub is_always: bool,
    /// An absolute directory, or the URL of a Git repository or archive.
    pub context: String,
    /// A Dockerfile for the standard input of `docker build`.
    pub dockerfile_inline: Option<String>,
    /// Options of `docker build`, each as one argument.
    pub options: Vec<String>,
}

impl Build {
    /// The arguments of the `docker` command that builds the image.
    pub fn arguments(&self) -> Vec<String> {
        let start = ["build".to_owned(), format!("--tag={}", self.image)];
        [&start[..], &self.options, &["--".to_owned(), self.context.clone()]].concat()
    }
}

/// Reads `build` of the service at `whole`. A service without an image gets the name that `docker compose build` uses.
pub(crate) fn read(field: &Field, whole: &Field, service: &mut ServiceSpec, context: &mut Context) -> Build {
    let has_generated_name = service.image.is_none();
    if has_generated_name {
        // An image of this name in a public registry would be an unrelated one.
        service.engine.pull = "never".to_owned();
    }
    let name = whole.key();
    let image = service.image.get_or_insert_with(|| format!("{}-{name}", context.stack).to_ascii_lowercase());
    let policy = whole.node.get("pull_policy").map(|policy| &policy.value);
    let is_always = matches!(policy, Some(Value::Text { text, .. }) if &**text == "build");
    let mut build =
        Build { service: name.to_owned(), image: image.clone(), has_generated_name, is_always, ..Build::default() };
    let is_long = matches!(field.node.value, Value::Map(_));
    let entries = if is_long { keys::acted(field, &keys::BUILD, &mut context.report) } else { Vec::new() };
    let find = |key: &str| entries.iter().find(|entry| entry.key() == key && is_given(entry)).copied();
    build.context = match if is_long { find("context") } else { Some(*field).filter(is_given) } {
        Some(entry) => read_location(&entry, context).unwrap_or_default(),
        None => context.directory(field.node.span).to_string(),
    };
    // Compose 1 has `dockerfile` beside `build`.
    if let Some(entry) = find("dockerfile").or_else(|| whole.entry("dockerfile")) {
        let file = entry.line("the path of a Dockerfile", &mut context.report).unwrap_or_default();
        let is_below = !file.starts_with('/') && !is_remote(&build.context);
        build.options.push(if is_below {
            format!("--file={}/{file}", build.context)
        } else {
            format!("--file={file}")
        });
        if let Some(inline) = find("dockerfile_inline") {
            inline.problem_at_key("cannot be combined with `dockerfile`: keep one of them", &mut context.report);
        }
    }
    for entry in entries.iter().filter(|entry| is_given(entry)) {
        read_option(entry, &mut build, context);
    }
    if find("platforms").is_none() && !service.engine.platform.is_empty() {
        build.options.push(format!("--platform={}", service.engine.platform));
    }
    build
}

fn is_given(field: &Field) -> bool {
    !field.node.is_blank() && !matches!(field.node.value, Value::Null)
}

fn is_remote(location: &str) -> bool {
    location.contains("://") || location.starts_with("git@") || location.starts_with("github.com/")
}

fn read_location(field: &Field, context: &mut Context) -> Option<String> {
    let text = field.line("a directory or a Git URL", &mut context.report)?;
    if is_remote(text) { Some(text.to_owned()) } else { path::on_host(text, field, context) }
}

fn read_option(entry: &Field, build: &mut Build, context: &mut Context) {
    let flag = |table: &[(&str, &'static str)]| table.iter().find(|(key, _)| *key == entry.key()).map(|found| found.1);
    let options = &mut build.options;
    let mut add = |flag: &str, value: &str| options.push(format!("{flag}={value}"));
    if let Some(flag) = flag(&WORDS) {
        entry.line("a name or size", &mut context.report).into_iter().for_each(|word| add(flag, word));
    } else if let Some(flag) = flag(&LISTS) {
        words(entry, context).iter().for_each(|word| add(flag, word));
    }
    match entry.key() {
        "args" => {
            let arguments = environment::read_variables(entry, context);
            arguments.iter().for_each(|(name, value)| add("--build-arg", &format!("{name}={value}")));
        }
        "labels" => {
            let labels = environment::read_labels(entry, context);
            labels.iter().for_each(|(name, value)| add("--label", &format!("{name}={value}")));
        }
        "ssh" => {
            for (id, key) in environment::read_labels(entry, context) {
                let key = if key.is_empty() { None } else { path::on_host(&key, entry, context) };
                add("--ssh", &key.map_or(id.clone(), |key| format!("{id}={key}")));
            }
        }
        "additional_contexts" => {
            for (name, location) in environment::read_labels(entry, context) {
                let location = match location.strip_prefix("service:") {
                    Some(other) => Some(format!("docker-image://{}-{other}", context.stack).to_ascii_lowercase()),
                    None if is_remote(&location) => Some(location.clone()),
                    None => path::on_host(&location, entry, context),
                };
                location.iter().for_each(|location| add("--build-context", &format!("{name}={location}")));
            }
        }
        "extra_hosts" => {
            super::engine::host_name::read(entry, &mut context.report).iter().for_each(|line| add("--add-host", line));
        }
        "platforms" => {
            let platforms = words(entry, context).join(",");
            Some(platforms).iter().filter(|all| !all.is_empty()).for_each(|all| add("--platform", all));
        }
        "no_cache" => add("--no-cache", &entry.boolean(&mut context.report).unwrap_or(false).to_string()),
        "pull" => add("--pull", &entry.boolean(&mut context.report).unwrap_or(false).to_string()),
        "dockerfile_inline" => {
            build.dockerfile_inline = entry.text("the text of a Dockerfile", &mut context.report).map(str::to_owned);
            add("--file", "-");
        }
        _ => {}
    }
}

fn words(field: &Field, context: &mut Context) -> Vec<String> {
    let items = field.given_items("a list", &mut context.report);
    items.iter().filter_map(|item| item.line("one line of text", &mut context.report).map(str::to_owned)).collect()
}

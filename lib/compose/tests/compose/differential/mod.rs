//! Generated files load with the values that `docker compose config` and `docker stack config` print.
//!
//! The tools come from `PATH`. Neither needs a Docker daemon, and both are pointed at a socket that does not exist.

mod generate;
mod public_files;
mod values;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use remuda_compose::{Dialect, SourceFile, Sources, load_as};
use serde_json::Value;

const VARIABLES: [(&str, &str); 3] = [("SET", "v 1"), ("EMPTY", ""), ("NUMBER", "3")];

#[test]
fn generated_files_load_as_in_docker_compose() {
    compare(Dialect::Compose, 0..1);
}

#[test]
fn generated_files_load_as_in_docker_stack() {
    compare(Dialect::Swarm, 0..1);
}

#[test]
#[ignore = "needs --full"]
fn many_generated_files_load_as_in_both_tools() {
    compare(Dialect::Compose, 1..40);
    compare(Dialect::Swarm, 1..40);
}

fn compare(dialect: Dialect, seeds: Range<u8>) {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = &directory.path().canonicalize().expect("a directory");
    let Some(tool) = find_tool(dialect, directory) else {
        let tool = if dialect == Dialect::Compose { "docker compose" } else { "docker stack config" };
        return remuda_lab::skip(&format!("`{tool}` is not installed"));
    };
    for seed in seeds {
        let (text, named) = generate::project(seed, dialect);
        for (name, content) in named.iter().chain([(&"compose.yaml".to_owned(), &text)]) {
            std::fs::write(directory.join(name), content).expect("a file");
        }
        let theirs = docker_config(tool, dialect, directory);
        let files = [SourceFile { path: "compose.yaml".into(), text: text.clone() }];
        let env = BTreeMap::from(VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let read = |path: &str| std::fs::read_to_string(path).ok().map(Ok);
        let sources =
            Sources { directory: &directory.to_string_lossy(), read: &read, ..Sources::new(&files, &env, "shop") };
        let ours = load_as(&sources, dialect).unwrap_or_else(|problems| panic!("seed {seed}: {problems:#?}")).spec;
        assert_eq!(ours.services.len(), generate::SERVICES);
        let mut differences = Vec::new();
        for (name, service) in &ours.services {
            let expected = values::of_docker(&theirs["services"][name], dialect);
            for (key, found) in
                values::of_spec(service, dialect).iter().filter(|(key, found)| expected[*key] != **found)
            {
                differences.push(format!("{name}.{key}:\n  Docker {}\n  Remuda {found}", expected[key]));
            }
        }
        assert!(differences.is_empty(), "{text}\n{dialect:?}, seed {seed}:\n{}", differences.join("\n"));
    }
}

fn command(words: &[&str], directory: &Path) -> Command {
    let mut command = Command::new(words[0]);
    // HOME is where Docker finds the user's plugins.
    let inherited = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME");
    command.args(&words[1..]).current_dir(directory).env_clear().envs(inherited).envs(VARIABLES);
    command.env("DOCKER_HOST", format!("unix://{}/none.sock", directory.display()));
    command
}

fn find_tool(dialect: Dialect, directory: &Path) -> Option<&'static [&'static str]> {
    // A tool that is too old, or a missing plugin, prints a help text without this option.
    let (tools, option): (&[&[&str]], _) = match dialect {
        Dialect::Compose => {
            (&[&["docker", "compose", "config"], &["docker-compose", "config"]], "--no-path-resolution")
        }
        Dialect::Swarm => (&[&["docker", "stack", "config"]], "--skip-interpolation"),
    };
    tools.iter().copied().find(|tool| {
        let help = command(tool, directory).arg("--help").output();
        help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains(option))
    })
}

fn docker_config(tool: &[&str], dialect: Dialect, directory: &Path) -> Value {
    let mut command = command(tool, directory);
    match dialect {
        Dialect::Compose => command.args(["--format", "json"]).env("COMPOSE_PROJECT_NAME", "shop"),
        Dialect::Swarm => command.args(["--compose-file", "compose.yaml"]),
    };
    let output = command.output().expect("the tool runs");
    assert!(output.status.success(), "{tool:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    match dialect {
        // It prints `$` doubled, so that its output can be read again.
        Dialect::Compose => serde_json::from_str(&text.replace("$$", "$")).expect("JSON"),
        Dialect::Swarm => serde_saphyr::from_str(&text).expect("YAML"),
    }
}

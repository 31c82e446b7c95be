//! The commands that a user of `docker compose` types in the directory of a project.

use std::process::{Command, Stdio};

use super::{Fleet, prompts};
use crate::common::terminal::{QUESTION, run_on_terminal};
use crate::common::{Folder, Said, said};

/// A fleet without hosts, and a directory with the Compose file of the stack `shop`.
struct Project {
    fleet: Fleet,
    directory: Folder,
}

impl Project {
    fn new() -> Self {
        let project = Self { fleet: Fleet::new(), directory: Folder::new() };
        project.write("one");
        project
    }

    /// Every service gets `version` as its argument.
    fn write(&self, version: &str) {
        let text = format!(
            "name: shop
services:
  db: {{command: [db, {version}]}}
  debug: {{command: [debug, {version}], profiles: [tools], depends_on: {{trace: {{condition: service_started, required: false}}}}}}
  trace: {{command: [trace, {version}], profiles: [tracing]}}
  web: {{command: [web, {version}], depends_on: [db]}}
  worker: {{command: [worker, {version}]}}
"
        );
        self.directory.file("compose.yaml", text);
    }

    fn command(&self, line: &str) -> Command {
        let mut command = prompts::command(&self.fleet, &line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.directory.path());
        command
    }

    fn run(&self, line: &str) -> Said {
        said(self.command(line).stdin(Stdio::null()).output().expect("remuda starts"))
    }

    /// The output of a command that must succeed.
    fn out(&self, line: &str) -> String {
        let said = self.run(line);
        assert_eq!(said.code, 0, "{line}: {}", said.err);
        said.out
    }

    fn assert_fails(&self, line: &str, code: i32, message: &str) {
        let said = self.run(line);
        assert!(said.code == code && said.err.contains(message), "{line}: {said:?}");
    }
}

#[test]
fn up_deploys_the_named_services_and_their_dependencies_and_leaves_the_others() {
    let project = Project::new();
    assert_eq!(project.out("up -d web"), "db: created\nweb: created\n");
    assert_eq!(project.out("up -d"), "worker: created\n");
    let stored = project.out("stack source show shop");
    project.write("two");
    assert_eq!(project.run("up --plan db").code, 2);
    let said = project.run("up -d db");
    assert!(said.out == "db: containers replaced\n" && !said.err.contains("--prune"), "{said:?}");
    assert_eq!(project.out("up -d web"), "web: containers replaced\n");
    assert_eq!(project.out("up -d --force-recreate web"), "web: containers replaced\n");
    assert_eq!(project.out("up -d debug"), "debug: created\n");

    project.assert_fails("up -d wbe", 1, "has no service `wbe`");
    project.assert_fails("up -d -p web", 2, "use --project-name");
    project.assert_fails("up -d -p -s shop wbe", 1, "has no service `wbe`");
    project.assert_fails("up -d --prune web", 2, "cannot be used with");
    project.assert_fails("up -d --force-upgrade web", 2, "also forced on db");
    project.assert_fails("up -c wbe", 1, "there is no service `wbe`");
    assert_eq!(project.out("stack source show shop"), stored);
    assert_eq!(project.out("up -d"), "worker: containers replaced\n");
    assert_eq!(project.out("services -q"), "shop/db\nshop/debug\nshop/web\nshop/worker\n");
}

#[test]
fn a_bare_name_is_a_service_of_the_project_unless_it_selects_something_else() {
    let project = Project::new();
    project.out("up -d --project-name shop-staging");
    project.assert_fails("ps web", 1, "there is no stack `web`");
    project.assert_fails("logs", 1, "there is no stack `shop`");
    project.out("up -d");
    project.out("--project-name worker up -d db");
    for (line, expected) in [
        ("ps -q web", "shop-web-1\n"),
        ("ps -q --project-name shop-staging web", "shop-staging-web-1\n"),
        ("--project-name worker ps -q", "worker-db-1\n"),
        ("ps -q worker", "worker-db-1\n"),
    ] {
        assert_eq!(project.out(line), expected, "{line}");
    }
    for (line, full) in [("logs web", "logs shop/web"), ("logs", "logs shop")] {
        assert_eq!(format!("{:?}", project.run(line)), format!("{:?}", project.run(full)));
    }
    project.assert_fails("logs wbe", 1, "there is no container or service `wbe`");
    assert_eq!(project.fleet.remuda(&["logs", "web"]).code, 1, "outside the directory");
    project.assert_fails("--project-name shop hosts", 2, "applies only to");
}

#[test]
fn down_removes_the_stack_of_the_project_only_after_a_confirmation() {
    let project = Project::new();
    project.assert_fails("down -f compose.yaml --yes", 1, "`shop`");
    project.out("up -d");
    project.assert_fails("down --yes", 2, "name the stack");
    project.assert_fails("down -f compose.yaml", 1, "confirm with --yes");
    for (name, code) in [("", 2), ("shop", 1)] {
        let output = project.command("down").env("COMPOSE_PROJECT_NAME", name).stdin(Stdio::null()).output();
        assert_eq!(said(output.expect("remuda starts")).code, code, "{name}");
    }
    project.assert_fails("down --project-name shop web", 2, "named twice");
    project.assert_fails("--project-name shop down web", 2, "named twice");
    project.assert_fails("down -f compose.yaml shop", 2, "cannot be used with");
    let outside = project.fleet.remuda(&["down", "--yes"]);
    assert!(outside.code == 2 && outside.err.contains("name the stack"), "{outside:?}");
    let (code, output) = run_on_terminal(project.command("down"), "n\n");
    assert!(code == 1 && output.contains(&format!("Remove shop? {QUESTION}")), "{output}");
    assert_eq!(project.out("stacks -q"), "shop\n");

    assert_eq!(run_on_terminal(project.command("down"), "y\n").0, 0);
    for line in ["down -f compose.yaml --yes", "down --project-name shop"] {
        assert_eq!(project.out("stacks -q"), "");
        project.out("up -d");
        project.out(line);
    }
    assert_eq!(project.out("stacks -q"), "");
}

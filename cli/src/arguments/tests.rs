//! Tests of the command line as a whole: its help, its generated pages and its compatibility with earlier releases.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Command;

use super::groups::GROUPS;
use super::reference;
use crate::command::tool::man;

/// Everything that a user can type, one line each, in the format of `tests/released-commands.txt`.
fn spellings(command: &Command, path: &str, lines: &mut BTreeSet<String>) {
    lines.insert(path.to_owned());
    lines.extend(command.get_all_aliases().map(|alias| format!("{path} alias {alias}")));
    for arg in command.get_arguments() {
        let long = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        let short = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
        let names: Vec<String> =
            long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}"))).collect();
        lines.extend(names.iter().map(|name| format!("{path} {name}")));
        let name = names.first().map_or("ARG", String::as_str);
        lines.extend(arg.get_env().map(|variable| format!("{path} {name} env {}", variable.display())));
        for value in arg.get_possible_values().iter().filter(|_| arg.get_action().takes_values()) {
            lines.extend(value.get_name_and_aliases().map(|value| format!("{path} {name} = {value}")));
        }
    }
    for child in command.get_subcommands() {
        for name in child.get_name_and_visible_aliases().into_iter().chain(child.get_aliases()) {
            spellings(child, &format!("{path} {name}"), lines);
        }
    }
}

#[test]
fn the_definition_is_consistent() {
    super::command().debug_assert();
}

#[test]
fn no_released_command_alias_or_flag_is_removed() {
    let mut current = BTreeSet::new();
    spellings(&super::command(), "remuda", &mut current);
    if let Some(path) = std::env::var_os("REMUDA_COMMANDS_FILE") {
        std::fs::write(path, current.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    let released = include_str!("../../tests/released-commands.txt").lines().filter(|line| !line.starts_with('#'));
    let missing: Vec<&str> = released.filter(|line| !current.contains(*line)).collect();
    assert!(missing.is_empty(), "scripts rely on these; keep them as aliases: {missing:#?}");
}

#[test]
fn every_visible_command_is_under_exactly_one_heading() {
    let root = super::command();
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
    let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, visible);
}

#[test]
fn init_and_join_take_the_flags_of_server_and_agent() {
    let root = super::command();
    let flags = |name| -> BTreeSet<&str> {
        root.find_subcommand(name).unwrap().get_arguments().filter_map(clap::Arg::get_long).collect()
    };
    assert!(flags("server").is_subset(&flags("init")));
    // `join` takes the server as a positional argument. The other flags run an agent that is not a fleet's host.
    let kubernetes = "kubernetes api-server node-name cluster-cidr service-cidr cluster-dns cluster-domain encryption";
    let traffic = "routed-clients published-policy dns-egress service-translation routing dsr \
                   load-balancer-pool load-balancer-class dual-stack service-cidr6";
    let agent_only: BTreeSet<&str> =
        kubernetes.split(' ').chain(traffic.split(' ')).chain(["assignment", "hollow", "server"]).collect();
    assert_eq!(&flags("agent") - &flags("join"), agent_only);
}

#[test]
fn the_reference_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
    let page = reference::page(super::command());
    if std::env::var_os("REMUDA_BLESS").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(&path).is_ok_and(|stored| stored == page);
    assert!(is_current, "docs/reference/cli.md is stale; run this test with REMUDA_BLESS=1");
}

#[test]
fn every_command_has_a_page_with_its_examples_and_its_commands() {
    let pages = man::pages(super::command());
    assert_eq!(pages.first().map(|page| page.file.as_str()), Some("remuda.1"));
    for page in &pages {
        assert!(page.text.contains(".SH EXAMPLES\n.nf\n"), "{} has no examples", page.file);
    }
    let text = |file: &str| &pages.iter().find(|page| page.file == file).expect(file).text;
    assert!(text("remuda-stack.1").contains("\\fBremuda\\-stack\\-deploy\\fR(1)\nDeploy or update a stack"));
    assert!(text("remuda-stack-deploy.1").contains("remuda stack deploy \\-c docker\\-compose.yml shop\n"));
    assert!(pages.iter().all(|page| page.file != "remuda-hold.1"), "nobody types it");
}

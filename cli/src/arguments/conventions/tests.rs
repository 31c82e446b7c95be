//! Walks the command tree and checks that every command follows the conventions, or is exempt for a reason.

use std::collections::BTreeSet;

use clap::Command;

use super::{CREATION_VERBS, LISTING_VERBS, is_called, is_listing};

/// A reason, and the commands to which it applies, separated by commas.
type Exemptions = &'static [(&'static str, &'static str)];

const WITHOUT_JSON: Exemptions = &[
    (
        "it removes something, and the exit code is its whole result",
        "down, rm, address rm, catalog rm, cert rm, config rm, context rm, env rm, hook rm, host rm, image rm, key rm, \
         member rm, network rm, node rm, notify rm, provider rm, quota rm, registry logout, secret rm, servers rm, \
         service rm, stack rm, stack source rm, user revoke, user rm, volume abandon, volume rm, volume target rm",
    ),
    (
        "it gives an order or waits, and the exit code is its whole result",
        "wait, host reset-tunnels, ingress disable, node demote, node promote, resync accept, resync finish, \
         resync keep, resync release, resync remove, user passwd",
    ),
    ("it passes a stream through", "logs, service logs, exec, port-forward"),
    ("it runs until it is stopped", "server, agent, docker-api"),
    (
        "it sets up this host and reports its progress",
        "init, join, leave, reconnect, cni uninstall, recover admin-key, recover new-fleet, recover quorum, \
         recover secrets-key",
    ),
    ("it changes only this client's settings", "login, logout, context add, context use"),
    ("its output is a file in another format", "completion, man, support-bundle"),
];

const WITHOUT_SHORT_OUTPUT: Exemptions = &[("`-o` is `--opt`, as in Docker", "network create, volume create")];

const WITHOUT_QUIET: Exemptions = &[("a connection has no name", "flows, policy connections")];

const WITHOUT_LS: Exemptions = &[
    ("`ps` is Docker's verb for listing containers", "ps, node ps, service ps, stack ps"),
    ("it takes `ls` in place of the stack, which needs a server to test", "services, routes"),
    (
        "its argument can be an object named `ls`",
        "cron history, rollout history, policy connections, stack services, volume operations, volume snapshots",
    ),
];

/// The visible commands that can be run, with their paths.
fn runnable<'a>(parent: &'a Command, prefix: &str, found: &mut Vec<(String, &'a Command)>) {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let path = format!("{prefix}{}", command.get_name());
        runnable(command, &format!("{path} "), found);
        // `provider set` is not run by itself, but has an alias to check.
        if !command.is_subcommand_required_set() || CREATION_VERBS.iter().any(|verb| is_called(command, verb)) {
            found.push((path, command));
        }
    }
}

/// The commands that break the rule must be exactly the exempt ones, so an exemption cannot outlive its reason.
fn assert_rule(rule: &str, exemptions: Exemptions, holds: impl Fn(&Command) -> bool) {
    let (root, mut commands) = (crate::arguments::command(), Vec::new());
    runnable(&root, "", &mut commands);
    let broken: BTreeSet<&str> =
        commands.iter().filter(|(_, command)| !holds(command)).map(|(path, _)| path.as_str()).collect();
    let exempt: BTreeSet<&str> = exemptions.iter().flat_map(|(_, paths)| paths.split(", ")).collect();
    let (new, stale) = (&broken - &exempt, &exempt - &broken);
    assert!(new.is_empty() && stale.is_empty(), "{rule}: broken by {new:?}; needless exemptions: {stale:?}");
}

fn flag<'a>(command: &'a Command, long: &str) -> Option<&'a clap::Arg> {
    command.get_arguments().find(|arg| arg.get_long() == Some(long))
}

#[test]
fn every_command_follows_the_conventions() {
    assert_rule("`add` and `create` are aliases", &[], |command| {
        is_called(command, CREATION_VERBS[0]) == is_called(command, CREATION_VERBS[1])
    });
    assert_rule("a listing has `ls` and `list`", WITHOUT_LS, |command| {
        let has_verbs = |command: &Command| LISTING_VERBS.iter().all(|verb| is_called(command, verb));
        let takes_verb = command.get_positionals().any(|arg| arg.get_id() == "ls");
        !is_listing(command) || has_verbs(command) || command.get_subcommands().any(has_verbs) || takes_verb
    });
    assert_rule("a listing has `-q`", WITHOUT_QUIET, |command| {
        !is_listing(command) || flag(command, "quiet").is_some_and(|quiet| quiet.get_short() == Some('q'))
    });
    assert_rule("a command has `--output json`", WITHOUT_JSON, |command| {
        let values = flag(command, "output").map(clap::Arg::get_possible_values).unwrap_or_default();
        command.is_subcommand_required_set() || values.iter().any(|value| value.get_name() == "json")
    });
    assert_rule("`-o` is `--output`", WITHOUT_SHORT_OUTPUT, |command| {
        flag(command, "output").is_none_or(|output| output.get_short() == Some('o'))
    });
}

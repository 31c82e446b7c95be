//! The headings under which `remuda --help` lists the commands.

use clap::Command;

/// Headings and their commands, everyday ones first.
pub const GROUPS: [(&str, &[&str]); 12] = [
    ("Common commands", &["up", "status", "ps", "logs", "exec", "scale", "rollout", "down", "ui"]),
    ("Set up a host", &["init", "join", "leave", "doctor", "server", "agent", "cni"]),
    (
        "Manage stacks and services",
        &["stacks", "services", "catalog", "run", "start", "stop", "restart", "rm", "wait", "export", "cron", "hook"],
    ),
    ("Manage configuration and data", &["config", "secret", "volume", "network", "policy", "image", "registry"]),
    ("Manage incoming traffic", &["ingress", "routes", "cert", "block"]),
    (
        "Manage the fleet",
        &["hosts", "host", "servers", "rebalance", "token", "ca", "env", "encryption", "address", "notify"],
    ),
    ("Control access", &["login", "logout", "whoami", "user", "member", "provider", "key", "quota", "audit"]),
    ("Back up and recover", &["backup", "restore", "reconnect", "resync", "recover"]),
    ("Troubleshoot containers", &["why", "inspect", "events", "stats", "port-forward", "support-bundle"]),
    ("Troubleshoot the network", &["dns", "trace", "flows", "drops", "top"]),
    ("Docker Swarm equivalents", &["stack", "service", "node", "swarm", "docker-api"]),
    ("Client", &["context", "version", "completion", "man"]),
];

/// The visible commands of `root` among `names`.
pub fn members<'a>(root: &'a Command, names: &[&str]) -> Vec<&'a Command> {
    names.iter().filter_map(|name| root.find_subcommand(name)).filter(|command| !command.is_hide_set()).collect()
}

/// Replaces clap's flat list of commands, because clap has headings only for flags.
pub fn with_grouped_help(root: Command) -> Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let commands = members(&root, names);
        if !commands.is_empty() {
            template.push_str(&format!("\n{header}{heading}:{header:#}\n"));
        }
        for command in commands {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            template.push_str(&format!("  {literal}{name:width$}{literal:#}  {about}\n"));
        }
    }
    template.push_str(&format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    root.help_template(template)
}

//! Runs the commands of the guides for Swarm and Rancher users: their code blocks, and then their tables.

use crate::manual::follow_on;
use crate::site::Site;
use std::fs;

const SWARM_STACK: &str = r#"
version: "3.8"
services:
  hello:
    image: localhost/nginx:1.27
    ports: ["8000:80"]
    deploy: {replicas: 2, update_config: {monitor: 0s, parallelism: 0}, rollback_config: {monitor: 0s, parallelism: 0}}
"#;
const RANCHER_STACK: &str = "version: '2'\nservices:\n  web: {image: 'localhost/nginx:1.27', ports: ['8001:80']}\n";
const RANCHER_FILE: &str = "version: '2'\nservices:\n  web: {scale: 2, health_check: {port: 80, interval: 500}}\n";

/// Ends the commands that follow output, gives `exec -it` a terminal, and accepts a plan that has changes.
const WRAPPER: &str = r#"remuda() {
    case "$*" in
    *"logs -f "* | "events -f" | "events --follow") timeout 1 remuda "$@" || [ $? = 124 ] ;;
    "exec -it "*) echo exit | script -qec "remuda $*" /dev/null ;;
    *--plan) command remuda "$@" || [ $? = 2 ] ;;
    *) command remuda "$@" ;;
    esac
}"#;
const PLACEHOLDERS: [(&str, &str); 4] =
    [("FILE", "docker-compose.yml"), ("IMAGE", "localhost/nginx:1.28"), ("DIR", "exported"), ("NAME", "ci")];
/// These change the fleet's members or certificates, or need a registry or a catalog. Other tests run them.
const SKIPPED: [&str; 12] = [
    "init",
    "join",
    "leave",
    "recover quorum",
    "ca rotate",
    "node promote",
    "node demote",
    "node rm",
    "servers rm",
    "host rm",
    "registry login",
    "catalog install",
];

/// A command with one of these words changes nothing, so the next one needs no new deployment.
const READ_ONLY: [&str; 13] = [
    "ls", "ps", "inspect", "logs", "events", "exec", "config", "hosts", "stacks", "services", "cert", "wait", "export",
];

/// The commands in the table below the heading "Commands", without `remuda`.
fn table_commands(page: &str) -> Vec<&str> {
    let (_, section) = page.split_once("\n## Commands\n").expect("the section on commands");
    let rows = section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let quoted = rows.flat_map(|row| row.split('`').skip(1).step_by(2));
    // `up` without arguments stands for any deployment.
    quoted.filter_map(|text| text.strip_prefix("remuda ")).filter(|command| *command != "up").collect()
}

/// Follows a guide until its stack answers on `port`. Each command of its table then starts from that deployment.
fn migrate(site: &Site, guide: &str, stack: &str, port: u16) -> usize {
    let page = fs::read_to_string(crate::repository("docs/guides/migrate").join(guide)).unwrap();
    follow_on(site, &page, WRAPPER);
    assert_eq!(site.list(&format!("ps {stack}")).unwrap().len(), 2);
    for host in &site.hosts {
        assert!(site.get(&format!("http://{}:{port}/", host.ip)).unwrap().contains("Welcome to nginx"));
    }
    let mut commands = table_commands(&page);
    commands.retain(|command| !SKIPPED.iter().any(|skipped| command.starts_with(skipped)));
    let mut is_changed = false;
    for command in &commands {
        let prepare = match command.contains("--name app/hello") {
            true => "remuda rm app/hello".to_owned(),
            false if is_changed => format!("remuda host activate h2; remuda up -s {stack}"),
            false => String::new(),
        };
        is_changed = !command.split(' ').any(|word| READ_ONLY.contains(&word));
        let command = PLACEHOLDERS.iter().fold((*command).to_owned(), |text, (word, value)| text.replace(word, value));
        site.hosts[0].sh(&format!("{WRAPPER}\n{prepare}\nremuda {command}")).unwrap();
    }
    commands.len()
}

/// One test follows both guides, because starting the fleet takes much of its time.
#[test]
fn the_guides_for_swarm_and_rancher_users_deploy_a_stack_and_their_commands_run() {
    let site = Site::fleet(2).unwrap();
    site.wait_ready(2).unwrap();
    let h1 = &site.hosts[0];
    h1.write("docker-compose.yml", SWARM_STACK.as_bytes()).unwrap();
    assert!(migrate(&site, "from-swarm.md", "app", 8000) > 60);
    h1.write("docker-compose.yml", RANCHER_STACK.as_bytes()).unwrap();
    h1.write("rancher-compose.yml", RANCHER_FILE.as_bytes()).unwrap();
    assert!(migrate(&site, "from-rancher.md", "shop", 8001) > 20);
}

//! Runs the commands of the README and the tutorial.
//!
//! A comment before a code block says what to do with it: `<!-- run on h1 h2 -->` runs its `$ ` lines on each host,
//! `<!-- retry on h1 -->` repeats each line until it succeeds, and `<!-- file on h1: NAME -->` saves the block.
//! `<!-- power off h3 -->` and `<!-- copy NAME from h1 to h2 -->` stand alone. `TOKEN` is replaced by the join token
//! that a command printed last, and images are taken from `localhost/`.

use crate::machine::Machine;
use crate::site::Site;
use std::fs;

enum Step<'a> {
    Run { host: &'a str, command: &'a str, is_retried: bool },
    Save { host: &'a str, path: &'a str, text: String },
    Transfer { path: &'a str, from: &'a str, to: &'a str },
    PowerOff { host: &'a str },
}

fn steps(page: &str) -> Vec<Step<'_>> {
    let (mut steps, mut lines) = (Vec::new(), page.lines());
    while let Some(line) = lines.next() {
        let Some(comment) = line.strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->")) else { continue };
        if let Some(host) = comment.strip_prefix("power off ") {
            steps.push(Step::PowerOff { host });
            continue;
        }
        if let Some((path, hosts)) = comment.strip_prefix("copy ").and_then(|rest| rest.split_once(" from ")) {
            let (from, to) = hosts.split_once(" to ").expect(line);
            steps.push(Step::Transfer { path, from, to });
            continue;
        }
        let block = lines.by_ref().skip(1).take_while(|line| *line != "```");
        if let Some(hosts) = comment.strip_prefix("run on ").or_else(|| comment.strip_prefix("retry on ")) {
            let is_retried = comment.starts_with("retry ");
            for command in block.filter_map(|line| line.strip_prefix("$ ")) {
                steps.extend(hosts.split(' ').map(|host| Step::Run { host, command, is_retried }));
            }
        } else if let Some((host, path)) = comment.strip_prefix("file on ").and_then(|rest| rest.split_once(": ")) {
            let text = block.map(|line| line.replace("image: ", "image: localhost/") + "\n").collect();
            steps.push(Step::Save { host, path, text });
        } else {
            panic!("unknown instruction: {line}");
        }
    }
    steps
}

/// Follows a page on new hosts and returns everything that its commands printed.
fn follow(page: &str, host_count: usize) -> (Site, String) {
    let page = fs::read_to_string(crate::repository(page)).unwrap();
    let site = Site::boot(host_count).unwrap();
    site.load_images().unwrap();
    let transcript = follow_on(&site, &page, "");
    (site, transcript)
}

/// Follows the text of a page on `site` and returns everything that its commands printed. The shell runs `prelude`
/// before each command.
pub fn follow_on(site: &Site, page: &str, prelude: &str) -> String {
    let machine = |name: &str| -> &Machine { site.hosts.iter().find(|host| host.name == name).expect(name) };
    let (mut transcript, mut token) = (String::new(), String::new());
    for step in steps(page) {
        match step {
            Step::Run { host, command, is_retried } => {
                let script = format!("exec 2>&1\n{prelude}\n{}", command.replace("TOKEN", &token));
                let output = if is_retried { machine(host).retry(&script) } else { machine(host).sh(&script) };
                let output = output.unwrap_or_else(|error| panic!("{transcript}{error:#}"));
                if let Some((before, _)) = output.split_once(" | remuda join") {
                    token = before.split_whitespace().last().unwrap().to_owned();
                }
                transcript += &format!("{host}$ {command}\n{output}");
            }
            Step::Save { host, path, text } => machine(host).write(path, text.as_bytes()).unwrap(),
            Step::Transfer { path, from, to } => {
                let content = machine(from).run(&format!("cat '{path}'"), &[]).unwrap().stdout;
                machine(to).write(path, &content).unwrap();
            }
            Step::PowerOff { host } => machine(host).power_off().unwrap(),
        }
    }
    if std::env::var_os("REMUDA_TRANSCRIPT").is_some() {
        std::io::Write::write_all(&mut std::io::stderr(), transcript.as_bytes()).unwrap();
    }
    transcript
}

#[test]
fn the_readme_leads_to_nginx_answering_on_both_hosts_with_the_clients_address() {
    let (site, _) = follow("README.md", 2);
    let h1 = &site.hosts[0];
    for host in &site.hosts {
        assert!(site.get(&format!("http://{}:8000/?via={}", host.ip, host.name)).unwrap().contains("Welcome to nginx"));
        let logged = format!("{} .*via={}", crate::site::CLIENT_IP, host.name);
        h1.retry(&format!("remuda logs hello/web | grep '{logged}'")).unwrap();
    }
    for name in ["web.hello", "vip.web.hello"] {
        let page = h1.sh(&format!("remuda exec hello-web-1 -- curl -fsS http://{name}/")).unwrap();
        assert!(page.contains("Welcome to nginx"), "{name}: {page}");
    }
}

#[test]
fn the_tutorial_runs_to_its_end_and_keeps_the_data() {
    let (site, transcript) = follow("docs/getting-started/tutorial.md", 3);
    assert!(transcript.contains("redis-cli get greeting\nhello\n"), "{transcript}");
    assert!(transcript.contains("pending"), "{transcript}");
    let states: Vec<_> = site.list("hosts").unwrap().iter().map(|host| host["state"] == "ready").collect();
    assert_eq!(states, [true, true, false]);
}

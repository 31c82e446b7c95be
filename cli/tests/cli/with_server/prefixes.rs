//! Commands that change an object which was named by a prefix.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

use remuda_orchestrator::{ServerOptions, start};

use super::Fleet;
use crate::common::terminal::{QUESTION, run_on_terminal};

fn deploy(fleet: &Fleet, stack: &str, service: &str) {
    let file = fleet.folder.file("stack.yaml", format!("services: {{{service}: {{command: [sleep, '1']}}}}"));
    fleet.done(&["up", "-d", "-f", &file, "-s", stack]);
}

fn command(fleet: &Fleet, words: &[&str]) -> Command {
    let ready = &fleet.server.as_ref().expect("it runs").ready;
    let mut command = Command::new(env!("CARGO_BIN_EXE_remuda"));
    command.args(words).env_clear().env("REMUDA_API", format!("https://{}", ready.listen));
    command.env("REMUDA_CA", &ready.ca_path).env("REMUDA_KEY_FILE", &ready.key_path);
    command
}

#[test]
fn a_prefix_asks_on_a_terminal_warns_in_a_script_and_fails_in_dockers_commands() {
    let fleet = Fleet::new();
    deploy(&fleet, "shop", "webhooks");
    let replicas = || fleet.list(&["services"])[0]["desired"].as_u64();
    let docker: [&[&str]; 3] = [
        &["service", "update", "-d", "--replicas", "2", "shop_web"],
        &["service", "scale", "-d", "shop_web=2"],
        &["service", "rollback", "-d", "shop_web"],
    ];
    for words in docker {
        let said = fleet.remuda(words);
        assert!(said.code == 1 && said.err.contains("there is no service `shop_web`"), "{words:?}: {}", said.err);
    }
    let scale = || command(&fleet, &["scale", "-d", "shop/web=2"]);
    assert_eq!(scale().env("REMUDA_EXACT_NAMES", "1").output().unwrap().status.code(), Some(1));
    let (code, output) = run_on_terminal(scale(), "n\n");
    assert!(code == 1 && output.contains(QUESTION) && output.contains("shop/webhooks"), "{output}");
    assert_eq!(replicas(), Some(1));
    assert_eq!((run_on_terminal(scale(), "y\n").0, replicas()), (0, Some(2)));
    assert!(!fleet.done(&["scale", "-d", "shop_webhooks=3"]).err.contains("prefix"));
    for words in [["scale", "-d", "shop/web=4"], ["restart", "-d", "shop_web"], ["stop", "-d", "shop/web"]] {
        let warning = fleet.done(&words).err;
        assert!(warning.contains("prefix of `shop/webhooks`"), "{words:?}: {warning}");
    }
}

#[test]
fn a_former_name_is_no_prefix_even_after_a_restart() {
    let mut fleet = Fleet::new();
    deploy(&fleet, "blog", "db");
    deploy(&fleet, "blog-prod", "db");
    fleet.done(&["stack", "rm", "blog"]);
    let server = fleet.server.take().expect("it runs");
    fleet.runtime.block_on(server.stop());
    let options = ServerOptions {
        listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        ..ServerOptions::new(fleet.folder.path().join("server"), Ipv4Addr::LOCALHOST)
    };
    fleet.server = Some(fleet.runtime.block_on(start(options)).expect("a server"));
    for words in [["stop", "-d", "blog"], ["restart", "-d", "blog"]] {
        let said = fleet.remuda(&words);
        assert!(said.code == 1 && said.err.contains("`blog` no longer exists"), "{words:?}: {}", said.err);
    }
    assert_eq!(fleet.list(&["services"])[0]["desired"], 1);
    fleet.done(&["stop", "-d", "blog-p"]);
}

#[test]
fn wait_warns_of_a_prefix() {
    let fleet = Fleet::new();
    deploy(&fleet, "shop", "webhooks");
    fleet.done(&["stop", "-d", "shop"]);
    for (name, warns) in
        [("shop/web", true), ("sho/webhooks", true), ("sho", true), ("Shop", false), ("shop_webhooks", false)]
    {
        let err = fleet.remuda(&["wait", name, "--timeout", "1s"]).err;
        assert_eq!(err.contains("prefix of `shop"), warns, "{name}: {err}");
    }
}

//! Blocks, block lists and `client_rate`, as outside clients see them. All steps share one fleet, to save time.

mod fail2ban;

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::underlay::BEYOND;
use remuda_lab::{image, netns, wait_for, wait_until};
use remuda_tests::stack::Fleet;
use remuda_tests::talk::{Mirror, ask_tcp};
use serde_json::Value;

use crate::diagnosis::Diagnosis;

const LIMIT: Duration = Duration::from_secs(45);
/// How long a client waits for a reply that must not come.
const SILENCE: Duration = Duration::from_millis(300);
const HOSTS: [&str; 2] = ["h1", "h2"];
const WEB_PORT: u16 = 8080;
const LIMITED_PORT: u16 = 8081;
/// A client that exists only in `X-Forwarded-For` and in traces.
const VISITOR: &str = "198.51.100.77";

fn stack() -> String {
    let program = image::whoami();
    format!(
        "services:
  web:
    command: [{program:?}, '8000']
    ports: ['{WEB_PORT}:8000']
    deploy: {{placement: {{constraints: [node.hostname == h1]}}}}
    x-remuda: {{http: [{{host: shop.test, tls: false, port: 8000}}]}}
  limited:
    command: [{program:?}, '8000']
    ports: ['{LIMITED_PORT}:8000']
    x-remuda: {{client_rate: 2}}
"
    )
}

#[test]
fn clients_are_blocked_and_limited_on_every_host() {
    let mut fleet = Diagnosis(Fleet::up("blocks", HOSTS.len()).unwrap());
    let client = fleet.lab.state.client.ip.clone();
    fleet.deploy("shop", &stack()).unwrap();
    fleet.remuda(&["ingress", "enable", "--no-acme", "--trusted-proxy", &client]).unwrap();

    a_block_covers_published_ports_and_nothing_else(&fleet, &client).unwrap();
    a_block_covers_a_client_behind_a_trusted_proxy(&fleet, &client).unwrap();
    an_import_replaces_a_list(&fleet, &client).unwrap();
    client_rate_limits_only_the_heavy_client(&fleet, &client).unwrap();
    fail2ban::bans_and_unbans(&fleet, &client).unwrap();
    the_web_ui_blocks_a_connected_client(&fleet, &client).unwrap();
    a_restarted_agent_keeps_blocks_and_catches_up(&mut fleet, &client).unwrap();
    a_block_expires_without_the_server(&mut fleet, &client).unwrap();
}

fn a_block_covers_published_ports_and_nothing_else(fleet: &Fleet, client: &str) -> Result<()> {
    for host in HOSTS {
        wait_until_served(fleet, client, host, WEB_PORT)?;
        wait_until_served(fleet, client, host, 80)?;
    }
    let mut open = BufReader::new(connect(fleet, address(fleet, "h2", WEB_PORT)?, LIMIT)??);
    ensure!(exchange(&mut open, LIMIT)?.contains(client));

    fleet.remuda(&["block", "add", client, "--reason", "too curious"])?;
    wait_until_dropped(fleet, client)?;
    ensure!(exchange(&mut open, SILENCE).is_err(), "the open connection still works");
    let external = fleet.lab.state.external_ip.as_deref().unwrap_or_default();
    ensure!(connect(fleet, format!("{external}:{WEB_PORT}").parse()?, SILENCE)?.is_err(), "the external address");
    for host in HOSTS {
        ensure!(connect(fleet, address(fleet, host, 80)?, SILENCE)?.is_err(), "the ingress at {host}");
        wait_until_served(fleet, BEYOND, host, WEB_PORT)?;
    }

    let api = fleet.lab.state.api.as_deref().unwrap_or_default().trim_start_matches("https://");
    connect(fleet, api.parse()?, LIMIT)??;
    let ssh = address(fleet, "h2", 22)?;
    let _sshd = Mirror::start(&fleet.lab.netns("h2")?, "sshd", ssh)?;
    ask_tcp(&fleet.lab.netns("client")?, &ssh.to_string())?;

    wait_for_row(fleet, &["block", "ls"], |row| row["reason"] == "too curious" && row["hits"].as_u64() > Some(0))?;
    wait_for_row(fleet, &["top", "--clients", "--once"], |row| is_about(row, client) && row["is_blocked"] == true)?;
    let drop = wait_for_row(fleet, &["drops"], |row| row["reason"] == "blocked")?;
    ensure!(drop["samples"].to_string().contains(client), "{drop}");
    for command in [&["block", "ls"][..], &["top", "--clients", "--once"], &["drops", "-o", "wide"]] {
        println!("{}", fleet.remuda(command)?);
    }
    println!("{}", trace(fleet, client, "h2")?);

    fleet.remuda(&["block", "rm", client])?;
    HOSTS.iter().try_for_each(|host| wait_until_served(fleet, client, host, WEB_PORT))
}

fn a_block_covers_a_client_behind_a_trusted_proxy(fleet: &Fleet, proxy: &str) -> Result<()> {
    let wait_for_status = |host: &str, visitor: &str, expected: &str| {
        let header = format!("X-Forwarded-For: {visitor}");
        wait_for(&format!("{visitor} gets {expected} at {host}"), LIMIT, || {
            // A request that timed out would be repeated, and count twice.
            let status = http_status(fleet, proxy, host, 80, &["-H", &header, "-m", "30"])?;
            ensure!(status == expected, "{status}");
            Ok(Some(()))
        })
    };
    let _open = connect(fleet, address(fleet, "h2", 80)?, LIMIT)??;
    wait_for_row(fleet, &["top", "--clients", "--once"], |row| is_about(row, proxy) && row["port"] == "80/tcp")?;
    fleet.remuda(&["block", "add", VISITOR])?;
    for host in HOSTS {
        wait_for_status(host, VISITOR, "403")?;
        wait_for_status(host, "198.51.100.78", "200")?;
    }
    // Each wait ended with its first 403.
    let wait_for_hits = |hits: usize| wait_for_row(fleet, &["block", "ls"], |row| row["hits"] == hits);
    wait_for_hits(HOSTS.len())?;
    wait_for_status("h1", VISITOR, "403")?;
    wait_for_hits(HOSTS.len() + 1)?;

    fleet.remuda(&["block", "rm", VISITOR])?;
    HOSTS.iter().try_for_each(|host| wait_for_status(host, VISITOR, "200"))?;
    fleet.remuda(&["block", "add", VISITOR])?;
    wait_for_hits(0)?;
    fleet.remuda(&["block", "rm", VISITOR]).map(drop)
}

fn an_import_replaces_a_list(fleet: &Fleet, client: &str) -> Result<()> {
    let import = |line: &str| {
        let others: String = (0..2000).map(|n| format!("198.18.{}.{}\r\n", n / 250, n % 250)).collect();
        let file = fleet.file("list.txt", &format!("; a published list\r\n\r\n{others}2001:db8:bad::/48\r\n{line}"))?;
        fleet.remuda(&["block", "import", &file.display().to_string(), "--list", "drop"])
    };
    // This range also contains the hosts, which must keep working.
    import(&format!("{client}/24 ; SBL1\r\n"))?;
    wait_until_dropped(fleet, client)?;
    wait_until_served(fleet, BEYOND, "h2", WEB_PORT)?;
    let from_host = format!("http://{}/", address(fleet, "h2", WEB_PORT)?);
    fleet.lab.output("h1", &["curl", "-fsS", "-m", "30", "--noproxy", "*", &from_host])?;
    wait_for_row(fleet, &["block", "ls"], |row| row["networks"] == 2002 && row["hits"].as_u64() > Some(0))?;

    import(BEYOND)?;
    wait_until_traced_as_blocked(fleet, BEYOND)?;
    wait_until_served(fleet, client, "h2", WEB_PORT)?;
    fleet.remuda(&["block", "rm", "--list", "drop"])?;
    HOSTS.iter().try_for_each(|host| wait_until_served(fleet, BEYOND, host, WEB_PORT))
}

fn client_rate_limits_only_the_heavy_client(fleet: &Fleet, client: &str) -> Result<()> {
    let limited = address(fleet, "h2", LIMITED_PORT)?;
    wait_until_served(fleet, client, "h2", LIMITED_PORT)?;
    wait_for("the client is over its rate", LIMIT, || {
        for _ in 0..20 {
            drop(connect(fleet, limited, Duration::from_millis(10))?);
        }
        let is_limited = |row: &Value| {
            is_about(row, client) && row["service"] == "shop/limited" && row["rejected"].as_u64() > Some(0)
        };
        Ok(fleet.list(&["top", "--clients", "--once"])?.into_iter().find(is_limited))
    })?;
    wait_until_served(fleet, BEYOND, "h2", LIMITED_PORT)?;
    let rows = fleet.list(&["top", "--clients", "--once"])?;
    ensure!(!rows.iter().any(|row| is_about(row, BEYOND) && row["service"] == "shop/limited" && row["rejected"] != 0));
    wait_for_row(fleet, &["drops", "--host", "h2"], |row| row["reason"] == "client_rate")?;
    println!("{}{}", fleet.remuda(&["top", "--clients", "--once"])?, fleet.remuda(&["drops"])?);
    Ok(())
}

fn the_web_ui_blocks_a_connected_client(fleet: &Fleet, client: &str) -> Result<()> {
    let mut open = BufReader::new(connect(fleet, address(fleet, "h2", WEB_PORT)?, LIMIT)??);
    exchange(&mut open, LIMIT)?;
    crate::web_ui::browse("clients.js", &fleet.remuda(&["ui", "--print-url"])?, client);
    ensure!(fleet.list(&["block", "ls"])?.is_empty());
    Ok(())
}

fn a_restarted_agent_keeps_blocks_and_catches_up(fleet: &mut Fleet, client: &str) -> Result<()> {
    fleet.remuda(&["block", "add", client, BEYOND])?;
    wait_until_traced_as_blocked(fleet, client)?;
    wait_until_traced_as_blocked(fleet, BEYOND)?;
    let web = address(fleet, "h2", WEB_PORT)?;
    fleet.lab.kill("h2")?;
    fleet.remuda(&["block", "rm", BEYOND])?;
    ensure!(connect(fleet, web, SILENCE)?.is_err(), "the block ended with the agent");
    fleet.lab.start("h2")?;
    wait_until_served(fleet, BEYOND, "h2", WEB_PORT)?;
    ensure!(connect(fleet, web, SILENCE)?.is_err(), "the new agent removed the block");
    Ok(())
}

/// `client` has a block without an expiry.
fn a_block_expires_without_the_server(fleet: &mut Fleet, client: &str) -> Result<()> {
    fleet.remuda(&["block", "add", client, "--for", "3s"])?;
    // A host that has this later block also has the expiry.
    fleet.remuda(&["block", "add", BEYOND])?;
    wait_until_traced_as_blocked(fleet, BEYOND)?;
    fleet.lab.kill("server")?;
    HOSTS.iter().try_for_each(|host| wait_until_served(fleet, client, host, WEB_PORT))?;
    ensure!(http_status(fleet, BEYOND, "h2", WEB_PORT, &["-m", "0.3"]).is_err(), "the other block ended too");
    Ok(())
}

fn address(fleet: &Fleet, host: &str, port: u16) -> Result<SocketAddr> {
    Ok(SocketAddr::new(fleet.lab.host(host)?.underlay_ip.parse()?, port))
}

/// Connects from the lab's client. The outer error is that of entering its namespace.
fn connect(fleet: &Fleet, to: SocketAddr, limit: Duration) -> Result<std::io::Result<TcpStream>> {
    netns::inside(&fleet.lab.netns("client")?, || TcpStream::connect_timeout(&to, limit))
}

/// Sends a line to `whoami` and returns its reply.
fn exchange(stream: &mut BufReader<TcpStream>, limit: Duration) -> std::io::Result<String> {
    stream.get_mut().set_read_timeout(Some(limit))?;
    stream.get_mut().write_all(b"hello\n")?;
    let mut line = String::new();
    stream.read_line(&mut line).map(|_| line)
}

/// `source` is one of the two addresses of the lab's client.
fn http_status(fleet: &Fleet, source: &str, host: &str, port: u16, flags: &[&str]) -> Result<String> {
    let url = format!("http://{}/", address(fleet, host, port)?);
    let curl = ["curl", "-sS", "-m", "2", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"];
    fleet.lab.output("client", &[&curl[..], &["--interface", source, "-H", "Host: shop.test", &url], flags].concat())
}

fn wait_until_served(fleet: &Fleet, source: &str, host: &str, port: u16) -> Result<()> {
    wait_for(&format!("{host}:{port} serves {source}"), LIMIT, || {
        Ok((http_status(fleet, source, host, port, &[])? == "200").then_some(()))
    })
}

fn trace(fleet: &Fleet, source: &str, host: &str) -> Result<String> {
    let (from, to) = (format!("outside:{source}"), format!(":{WEB_PORT}"));
    let output = fleet.lab.remuda(&["trace", "--from", &from, "--at", host, "--to", &to])?;
    Ok(String::from_utf8(output.stdout)?)
}

fn wait_until_traced_as_blocked(fleet: &Fleet, source: &str) -> Result<()> {
    HOSTS.iter().try_for_each(|host| {
        let is_blocked = || trace(fleet, source, host).is_ok_and(|text| text.contains("(blocked)"));
        wait_until(&format!("{host} blocks {source}"), LIMIT, is_blocked)
    })
}

/// Waits for the trace first, because a busy machine can also make a connection time out.
fn wait_until_dropped(fleet: &Fleet, client: &str) -> Result<()> {
    wait_until_traced_as_blocked(fleet, client)?;
    for host in HOSTS {
        ensure!(connect(fleet, address(fleet, host, WEB_PORT)?, SILENCE)?.is_err(), "{host} still accepts {client}");
    }
    Ok(())
}

fn wait_for_row(fleet: &Fleet, command: &[&str], is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    wait_for(&format!("a row of `remuda {}`", command.join(" ")), LIMIT, || {
        let rows = fleet.list(command)?;
        ensure!(rows.iter().any(&is_wanted), "{rows:?}");
        Ok(rows.into_iter().find(&is_wanted))
    })
}

fn is_about(client_row: &Value, address: &str) -> bool {
    client_row["address"] == address
}

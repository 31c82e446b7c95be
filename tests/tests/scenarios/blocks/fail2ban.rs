//! Debian's fail2ban with the shipped action. Its configuration, socket and log are in the lab's directory.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;

use super::{LIMIT, VISITOR, WEB_PORT, wait_for_row, wait_until_dropped, wait_until_served};

const ACTION: &str = include_str!("../../../../deploy/fail2ban/remuda.conf");

struct Fail2ban {
    dir: PathBuf,
    server: Child,
}

impl Fail2ban {
    /// The jail `shop` bans after two failures in `app.log`.
    fn start(fleet: &Fleet, key_file: &Path) -> Result<Self> {
        let (dir, state) = (fleet.lab.dir().join("fail2ban"), &fleet.lab.state);
        let (api, ca) = state.api.as_ref().zip(state.ca.as_ref()).context("the lab has no server")?;
        let (at, key_file, ca, program) = (dir.display(), key_file.display(), ca.display(), &state.hosts[0].argv[0]);
        let settings = format!(
            "[Definition]\nloglevel = INFO\nlogtarget = {at}/fail2ban.log\nsyslogsocket = auto\nallowipv6 = auto\n\
             socket = {at}/socket\npidfile = {at}/pid\ndbfile = None\ndbpurgeage = 1d\n"
        );
        let jail = format!(
            "[shop]\nenabled = true\nbackend = polling\nusedns = no\nignoreself = false\nlogpath = {at}/app.log\n\
             filter =\nfailregex = ^login failed from <ADDR>$\ndatepattern = {{NONE}}\nmaxretry = 2\nbantime = 1h\n\
             action = remuda[program=\"{program}\", keyfile=\"{key_file}\", options=\"--api {api} --ca {ca}\"]\n"
        );
        fs::create_dir_all(dir.join("action.d"))?;
        for (name, text) in
            [("fail2ban.conf", &*settings), ("jail.conf", &jail), ("action.d/remuda.conf", ACTION), ("app.log", "")]
        {
            fs::write(dir.join(name), text)?;
        }
        let server = Self::command("fail2ban-server", &dir).args(["-f", "start"]).spawn().context("fail2ban-server")?;
        let fail2ban = Self { dir, server };
        wait_for("the jail runs", LIMIT, || fail2ban.client(&["status", "shop"]).map(Some))?;
        Ok(fail2ban)
    }

    fn command(program: &str, dir: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg("-c").arg(dir).arg("-s").arg(dir.join("socket")).arg("-p").arg(dir.join("pid"));
        command
    }

    fn client(&self, words: &[&str]) -> Result<()> {
        let output = Self::command("fail2ban-client", &self.dir).args(words).output()?;
        ensure!(output.status.success(), "fail2ban-client {words:?}: {output:?}");
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.join("fail2ban.log")).unwrap_or_default()
    }
}

impl Drop for Fail2ban {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
        println!("{}", self.log());
    }
}

pub fn bans_and_unbans(fleet: &Fleet, client: &str) -> Result<()> {
    let key = fleet.remuda(&["key", "create", "fail2ban", "--role", "blocker"])?;
    let fail2ban = Fail2ban::start(fleet, &fleet.file("fail2ban.key", &key)?)?;

    let mut log = File::options().append(true).open(fail2ban.dir.join("app.log"))?;
    log.write_all(format!("login failed from {client}\n").repeat(2).as_bytes())?;
    wait_for_row(fleet, &["block", "ls"], |row| row["reason"] == "fail2ban: shop" && row["expires"].is_string())?;
    wait_until_dropped(fleet, client)?;
    fail2ban.client(&["set", "shop", "unbanip", client])?;
    wait_until_served(fleet, client, "h2", WEB_PORT)?;

    // An operator's longer block outlasts a ban.
    fleet.remuda(&["block", "add", VISITOR, "--reason", "by hand"])?;
    fail2ban.client(&["set", "shop", "banip", VISITOR])?;
    fail2ban.client(&["set", "shop", "unbanip", VISITOR])?;
    fleet.remuda(&["block", "rm", VISITOR, "--reason", "by hand"])?;

    // A permanent ban has no expiry, and a block that is already gone is no error.
    let permanent = "2001:db8:bad::1";
    fail2ban.client(&["set", "shop", "bantime", "-1"])?;
    fail2ban.client(&["set", "shop", "banip", permanent])?;
    wait_for_row(fleet, &["block", "ls"], |row| row["reason"] == "fail2ban: shop" && row["expires"].is_null())?;
    fleet.remuda(&["block", "rm", permanent])?;
    fail2ban.client(&["set", "shop", "unbanip", permanent])?;
    ensure!(!fail2ban.log().contains("ERROR"), "fail2ban logged an error");
    Ok(())
}

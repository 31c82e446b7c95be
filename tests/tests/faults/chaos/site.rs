//! The fleet of a run, with every feature on, and the stacks that it serves.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{Lab, Options, debian};
use remuda_tests::share::Share;
use remuda_tests::stack::{Fleet, text};
use serde_json::json;

use super::schedule::HOSTS;

const OVERLAY_PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd52, 0x454d, 0x5544, 0, 0, 0, 0, 0);
pub const CLIENT_IPV6: Ipv6Addr = underlay_ipv6(250);
pub const FLOATING_IPV6: Ipv6Addr = underlay_ipv6(200);
pub const DISK_BYTES: u64 = 8 << 30;
/// The database starts on the first, and can move to the second.
pub const DATABASE_HOSTS: [&str; 2] = ["h3", "h2"];
pub const DATABASE_IMAGE: &str = "localhost/db:1";
pub const POSTGRES_BIN: &str = "/usr/lib/postgresql/15/bin";
/// Three quarters of the tree are not needed to run the server.
const UNUSED_BY_POSTGRES: [&str; 10] = [
    "./usr/share/doc",
    "./usr/share/locale",
    "./usr/share/man",
    "./usr/share/i18n",
    "./var/cache",
    "./var/lib/apt",
    "./var/lib/postgresql/*",
    "*/bitcode",
    "*/libLLVM*",
    "*/libz3*",
];

const fn underlay_ipv6(last: u16) -> Ipv6Addr {
    Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, last)
}

pub struct Site {
    pub fleet: Fleet,
    pub options: Options,
    pub cli: Cli,
    pub floating_ip: Ipv4Addr,
    /// In the last file that was deployed, or tried.
    pub web_version: u32,
    pub api_version: u32,
    /// How many were tried during faults.
    pub bad_releases: usize,
    /// Whether the database's volume asks for a standby copy.
    pub has_standby: bool,
    /// The directory of the backup target.
    pub share: Share,
}

/// The command-line client, with the addresses of all servers.
#[derive(Clone)]
pub struct Cli {
    program: PathBuf,
    env: Vec<(&'static str, String)>,
}

impl Cli {
    pub fn output(&self, args: &[&str]) -> Result<Output> {
        Ok(Command::new(&self.program).args(args).envs(self.env.clone()).stdin(Stdio::null()).output()?)
    }

    /// The standard output of a command that must succeed.
    pub fn run(&self, args: &[&str]) -> Result<String> {
        let output = self.output(args)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "remuda {}: {}", args.join(" "), stderr.trim());
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Site {
    /// Three hosts with a server each, and no stacks yet.
    pub fn up(remuda: PathBuf) -> Result<Site> {
        let mut options = Options::new("chaos", HOSTS.len()).with_servers(HOSTS.len()).with_docker();
        options.remuda = remuda;
        options.server_args = vec!["--ipv6-prefix".into(), format!("{OVERLAY_PREFIX}/96")];
        options.disk_bytes = Some(DISK_BYTES);
        let lab = Lab::up(&options)?;
        for (on, ip) in HOSTS.into_iter().zip((11..).map(underlay_ipv6)).chain([("client", CLIENT_IPV6)]) {
            lab.output(on, &["ip", "address", "add", &format!("{ip}/64"), "dev", "eth0", "nodad"])?;
        }
        let [a, b, c, _] = lab.state.client.ip.parse::<Ipv4Addr>()?.octets();
        let apis: Result<Vec<String>> = lab.server_names().iter().map(|server| lab.server_api(server)).collect();
        let env = [lab.state.env(), vec![("REMUDA_API", apis?.join(","))]].concat();
        let (cli, floating_ip) = (Cli { program: options.remuda.clone(), env }, Ipv4Addr::new(a, b, c, 200));
        let site = Site {
            fleet: Fleet { lab },
            options,
            cli,
            floating_ip,
            web_version: 1,
            api_version: 1,
            bad_releases: 0,
            has_standby: false,
            share: Share::default(),
        };
        site.load_images()?;
        site.cli.run(&["env", "set", "encryption=wireguard"])?;
        site.cli.run(&["policy", "set", "--default", "deny", "--allow", "within=stack"])?;
        for ip in [IpAddr::from(floating_ip), FLOATING_IPV6.into()] {
            site.cli.run(&["address", "add", &ip.to_string(), "--announce"])?;
        }
        site.fleet.file("app.sh", include_str!("app.sh"))?;
        Ok(site)
    }

    fn load_images(&self) -> Result<()> {
        let image = |name: &str, env: &[String], layer: &[u8]| {
            image::single_layer(&[name], ARCHITECTURE, &json!({"Env": env}), layer)
        };
        let app = image("localhost/app:1", &["PATH=/bin".into()], &remuda_tests::image::busybox()?)?;
        HOSTS.iter().try_for_each(|host| self.fleet.lab.engine(host)?.load(&app))?;
        let env = [format!("PATH={POSTGRES_BIN}:/usr/bin:/bin"), "PGDATA=/var/lib/postgresql/data".into()];
        let layer = debian::archive(&debian::POSTGRES.cached()?, &UNUSED_BY_POSTGRES)?;
        let database = image(DATABASE_IMAGE, &env, &layer)?;
        DATABASE_HOSTS.iter().try_for_each(|host| self.fleet.lab.engine(host)?.load(&database))
    }

    pub fn allow_database_on(&self, host: &str) -> Result<()> {
        self.cli.run(&["host", "label", host, "database=allowed"]).map(drop)
    }

    /// `wait` is `--detach` or a `--timeout`.
    pub fn deploy_shop(&self, wait: &str) -> Result<()> {
        self.deploy_shop_with(("", ""), wait)
    }

    /// The same with `new` in place of `old` in the file.
    pub fn deploy_shop_with(&self, (old, new): (&str, &str), wait: &str) -> Result<()> {
        let file = include_str!("shop.yaml");
        ensure!(file.contains(old), "the shop has no {old:?}");
        let file = file.replacen(old, new, 1).replace("@WEB@", &self.web_version.to_string());
        let file = file.replace("@DATA@", if self.has_standby { "{standby: {every: 15s}}" } else { "{}" });
        self.deploy("shop", &file.replace("@API@", &self.api_version.to_string()), wait)
    }

    pub fn deploy_guest(&self, wait: &str) -> Result<()> {
        self.deploy("guest", include_str!("guest.yaml"), wait)
    }

    fn deploy(&self, stack: &str, file: &str, wait: &str) -> Result<()> {
        let path = self.fleet.file(&format!("{stack}.yaml"), file)?.display().to_string();
        self.cli.run(&["up", "--resolve-image", "never", "-s", stack, "-f", &path, wait]).map(drop)
    }

    /// The IPv4 and the IPv6 VIP of a service of the shop, as they are written in a URL.
    pub fn vips(&self, service: &str) -> Result<[String; 2]> {
        let services = self.fleet.list(&["services"])?;
        let found = services.iter().find(|one| one["stack"] == "shop" && one["name"] == service);
        let vip: Ipv4Addr = text(found.context("no such service")?, "vip").parse()?;
        Ok([vip.to_string(), format!("[{}]", Ipv6Addr::from(OVERLAY_PREFIX.to_bits() | u128::from(vip.to_bits())))])
    }
}

/// The lab's name for the server on `host`.
pub fn server_on(host: &str) -> String {
    host.replace("h1", "server").replace('h', "server")
}

//! Pebble, an ACME server for tests, on the lab's outside client.

use std::process::{Child, Stdio};
use std::time::Duration;

use remuda_lab::{netns, wait_for};
use remuda_tests::stack::Fleet;
use serde_json::json;

/// The external account that [`Pebble::with_binding`] requires: its key ID and its key.
pub const EXTERNAL_ACCOUNT: (&str, &str) =
    ("kid-1", "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W");

/// A program on the lab's outside client. Its output goes to `pebble.log`, and dropping it ends it.
pub struct Outside(Child);

impl Outside {
    pub fn start(fleet: &Fleet, argv: &[&str], env: &[(&str, &str)]) -> Outside {
        let argv: Vec<_> = argv.iter().map(ToString::to_string).collect();
        let env: Vec<_> = env.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        let (namespace, log) = (fleet.lab.netns("client").unwrap(), fleet.lab.dir().join("pebble.log"));
        Outside(netns::spawn_detached(&namespace, &argv, &env, Stdio::null(), &log).unwrap())
    }
}

impl Drop for Outside {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Pebble {
    processes: Vec<Outside>,
    pub directory: String,
    /// The file with the certificate of the directory's HTTPS server.
    pub server_ca: String,
    /// The file with the root of the certificates that it issues.
    pub root: String,
}

impl Pebble {
    /// Every host name resolves to `address`. Certificates are valid for `lifetime_s`.
    pub fn start(fleet: &Fleet, address: &str, lifetime_s: u32) -> Pebble {
        let default = format!("-defaultIPv4={address}");
        let off = ["-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="];
        let dns = ["pebble-challtestsrv", &default, "-dns01=127.0.0.1:8053", "-management=127.0.0.1:8055"];
        let dns = Outside::start(fleet, &[dns, off].concat(), &[]);
        let mut pebble = Pebble::launch(fleet, "127.0.0.1:8053", lifetime_s, false);
        pebble.processes.push(dns);
        pebble
    }

    /// It queries this DNS server, and accepts only accounts that are bound to [`EXTERNAL_ACCOUNT`].
    pub fn with_binding(fleet: &Fleet, dns_server: &str, lifetime_s: u32) -> Pebble {
        Pebble::launch(fleet, dns_server, lifetime_s, true)
    }

    fn launch(fleet: &Fleet, dns_server: &str, lifetime_s: u32, requires_binding: bool) -> Pebble {
        let (ip, (key_id, key)) = (&fleet.lab.state.client.ip, EXTERNAL_ACCOUNT);
        let file = |name: &str, text: &str| fleet.file(name, text).unwrap().display().to_string();
        let own = rcgen::generate_simple_self_signed([ip.clone()]).unwrap();
        let server_ca = file("pebble.crt", &own.cert.pem());
        let config = json!({"pebble": {
            "listenAddress": format!("{ip}:14000"), "managementListenAddress": format!("{ip}:15000"),
            "certificate": server_ca, "privateKey": file("pebble.key", &own.signing_key.serialize_pem()),
            "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": lifetime_s,
            "externalAccountBindingRequired": requires_binding, "externalAccountMACKeys": {key_id: key},
        }});
        let config = file("pebble.json", &config.to_string());
        let env = [("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "0")];
        let processes = vec![Outside::start(fleet, &["pebble", "-config", &config, "-dnsserver", dns_server], &env)];
        let mut pebble =
            Pebble { processes, directory: format!("https://{ip}:14000/dir"), server_ca, root: String::new() };
        let url = format!("https://{ip}:15000/roots/0");
        let fetch = ["curl", "-fsS", "--noproxy", "*", "--cacert", &pebble.server_ca, &url];
        let root =
            wait_for("pebble serves its root", Duration::from_secs(30), || Ok(fleet.lab.output("client", &fetch).ok()));
        pebble.root = file("pebble-root.crt", &root.unwrap());
        pebble
    }
}

//! Machines on one switch, with the package in `/root`, and a client beside them. Nothing routes out of the site.

use crate::machine::Machine;
use anyhow::{Context, Result};
use remuda_lab::image::{self, ARCHITECTURE};
use remuda_lab::{debian, netns};
use serde_json::{Value, json};
use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};

pub const CLIENT_IP: &str = "192.0.2.254";
/// The package, under the name that the manual uses.
pub const DEB: &str = concat!("./remuda_", env!("CARGO_PKG_VERSION"), "_amd64.deb");

pub struct Site {
    /// h1 at 192.0.2.1, h2 at 192.0.2.2, and so on.
    pub hosts: Vec<Machine>,
    /// The network namespace of the switch and the client.
    pub client: String,
}

impl Site {
    pub fn boot(host_count: usize) -> Result<Site> {
        Site::boot_with_guests(host_count, 0)
    }

    /// The first `guest_count` hosts run Debian 13 in QEMU.
    pub fn boot_with_guests(host_count: usize, guest_count: usize) -> Result<Site> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let deb = std::env::var_os("REMUDA_TEST_DEB").context("run this with `cargo xtask test package`")?;
        let client = format!("package-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let mut site = Site { hosts: Vec::new(), client: client.clone() };
        netns::add(&client)?;
        ip(&client, "link add br0 address 02:00:00:00:00:fe up type bridge")?;
        ip(&client, &format!("address add {CLIENT_IP}/24 dev br0"))?;
        for number in 1..=host_count {
            let (name, address) = (format!("h{number}"), format!("192.0.2.{number}"));
            if number <= guest_count {
                ip(&client, &format!("tuntap add {name} mode tap vnet_hdr"))?;
                ip(&client, &format!("link set {name} master br0 up"))?;
                site.hosts.push(Machine::start_guest(&name, &address, &client)?);
                continue;
            }
            let namespace = format!("{client}-{name}");
            netns::add(&namespace)?;
            ip(&client, &format!("link add {name} master br0 up type veth peer name eth0 netns {namespace}"))?;
            ip(&namespace, &format!("address add {address}/24 dev eth0"))?;
            ip(&namespace, "link set eth0 up")?;
            ip(&namespace, &format!("route add default via {CLIENT_IP}"))?;
            site.hosts.push(Machine::start(&name, &address, &namespace)?);
        }
        for host in &site.hosts {
            host.wait_booted()?;
            host.write(DEB, &fs::read(&deb)?)?;
        }
        Ok(site)
    }

    /// A fleet made as the manual says, with the images loaded.
    pub fn fleet(host_count: usize) -> Result<Site> {
        let site = Site::boot(host_count)?;
        site.load_images()?;
        site.hosts[0].sh(&format!("apt install -y {DEB}; remuda init"))?;
        for host in &site.hosts[1..] {
            host.sh(&format!("apt install -y {DEB}"))?;
            site.join(host)?;
        }
        Ok(site)
    }

    pub fn token(&self) -> Result<String> {
        Ok(self.hosts[0].sh("remuda swarm join-token --quiet worker")?.trim().to_owned())
    }

    pub fn join(&self, host: &Machine) -> Result<()> {
        host.pipe("remuda join 192.0.2.1:8443 --token-file -", self.token()?.as_bytes()).map(drop)
    }

    /// Loads Debian's nginx and Redis as `localhost/nginx:1.27`, `localhost/nginx:1.28` and `localhost/redis:7`.
    pub fn load_images(&self) -> Result<()> {
        let unused = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "*/perl*", "*/gconv"];
        let layer = debian::archive(&debian::APPLICATIONS.cached()?, &unused)?;
        // As in the official image, nginx logs to the container's output.
        let nginx = "ln -sf /dev/stdout /var/log/nginx/access.log; exec nginx -g 'daemon off;'";
        let config = json!({"Cmd": ["sh", "-c", nginx], "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"]});
        let names = ["localhost/nginx:1.27", "localhost/nginx:1.28"];
        let archive = image::single_layer(&names, ARCHITECTURE, &config, &layer)?;
        let load = r#"docker load
            docker create --name base localhost/nginx:1.27
            docker commit --change 'CMD ["redis-server"]' base localhost/redis:7
            docker rm base"#;
        self.hosts.iter().try_for_each(|host| host.pipe(load, &archive).map(drop))
    }

    /// The items that `remuda ARGS -o json` lists on h1.
    pub fn list(&self, args: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_str(&self.hosts[0].sh(&format!("remuda {args} -o json"))?)?)
    }

    pub fn wait_ready(&self, host_count: usize) -> Result<()> {
        let count = format!(r#"[ "$(remuda hosts -o json | grep -c '"state": "ready"')" = {host_count} ]"#);
        self.hosts[0].retry(&count).map(drop)
    }

    /// The body of a page, fetched by the client.
    pub fn get(&self, url: &str) -> Result<String> {
        netns::output(&self.client, &["curl", "-fsS", "--noproxy", "*", "--max-time", "20", url])
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // A guest is reached through the switch.
        self.hosts.clear();
        let _ = netns::delete(&self.client);
    }
}

fn ip(namespace: &str, words: &str) -> Result<()> {
    netns::ip(&["-n", namespace].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
}

//! The flags of `remuda server` that concern several servers, and the addresses that follow from them.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};

use super::config::External;
use super::token::Token;

/// The distance from the API port to etcd's peer port. The two ports between belong to the agent.
const PEER_PORT_OFFSET: u16 = 3;
/// The largest size that etcd recommends.
pub(super) const QUOTA_BYTES: u64 = 8 << 30;
/// A small fleet's log and snapshots alone would exceed a smaller quota.
const QUOTA_MIN_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The server's name. If it is empty, the advertised address is used.
    pub name: String,
    pub join: Option<Join>,
    /// The peer port of the local etcd member. Its client port is the next one.
    pub etcd_port: Option<u16>,
    /// The size limit of the local member's database.
    pub etcd_quota_bytes: Option<u64>,
    /// The URLs of an external etcd cluster.
    pub etcd_urls: Vec<String>,
    pub etcd_ca: Option<PathBuf>,
    pub etcd_cert: Option<PathBuf>,
    pub etcd_key: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct Join {
    /// `HOST:PORT` of any server of the fleet.
    pub address: String,
    /// It is not needed once the server has been admitted.
    pub token: Option<Token>,
}

impl Options {
    /// The external cluster that the flags describe, with the contents of its files.
    pub fn external(&self) -> Result<Option<External>> {
        let has_tls_flags = self.etcd_ca.is_some() || self.etcd_cert.is_some() || self.etcd_key.is_some();
        let is_valid = |bytes: u64| (QUOTA_MIN_BYTES..=i64::MAX.cast_unsigned()).contains(&bytes);
        ensure!(self.etcd_quota_bytes.is_none_or(is_valid), "--etcd-quota must be a size of at least 16 MiB");
        if self.etcd_urls.is_empty() {
            ensure!(!has_tls_flags, "--etcd-ca, --etcd-cert and --etcd-key need --etcd URL");
            return Ok(None);
        }
        ensure!(self.etcd_port.is_none(), "--etcd-port applies only to the etcd that Remuda runs: omit it with --etcd");
        ensure!(
            self.etcd_quota_bytes.is_none(),
            "--etcd-quota applies only to the etcd that Remuda runs: omit it with --etcd"
        );
        for url in &self.etcd_urls {
            let parsed = reqwest::Url::parse(url).ok().filter(|parsed| parsed.has_host() && parsed.path() == "/");
            match parsed.as_ref().filter(|parsed| parsed.username().is_empty()).map(reqwest::Url::scheme) {
                Some("https") => ensure!(self.etcd_ca.is_some(), "--etcd {url} needs its CA certificate in --etcd-ca"),
                Some("http") => ensure!(!has_tls_flags, "--etcd {url} does not use the certificates: use https://"),
                _ => bail!("--etcd takes a URL such as https://192.0.2.9:2379, without a path or credentials"),
            }
        }
        ensure!(self.etcd_cert.is_some() == self.etcd_key.is_some(), "give --etcd-cert and --etcd-key together");
        let identity = read_pem(self.etcd_cert.as_ref())?.zip(read_pem(self.etcd_key.as_ref())?);
        Ok(Some(External { endpoints: self.etcd_urls.clone(), ca_pem: read_pem(self.etcd_ca.as_ref())?, identity }))
    }
}

fn read_pem(path: Option<&PathBuf>) -> Result<Option<String>> {
    let Some(path) = path else { return Ok(None) };
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(text.contains("-----BEGIN "), "{} is not a PEM file", path.display());
    Ok(Some(text))
}

/// The name and the addresses of this server.
#[derive(Clone, Debug)]
pub struct Identity {
    pub name: String,
    pub advertise: IpAddr,
    /// The socket of the API.
    pub listen: SocketAddr,
    pub peer_port: u16,
    pub quota_bytes: u64,
}

impl Identity {
    pub fn new(options: &Options, advertise: Ipv4Addr, listen: SocketAddr) -> Identity {
        Identity::with_address(options, advertise.into(), listen)
    }

    /// [`Identity::new`] for either address family.
    pub fn with_address(options: &Options, advertise: IpAddr, listen: SocketAddr) -> Identity {
        let default_name = || advertise.to_string().replace(['.', ':'], "-").trim_matches('-').to_owned();
        let name = if options.name.is_empty() { default_name() } else { options.name.clone() };
        let peer_port = options.etcd_port.unwrap_or(listen.port().saturating_add(PEER_PORT_OFFSET));
        Identity { name, advertise, listen, peer_port, quota_bytes: options.etcd_quota_bytes.unwrap_or(QUOTA_BYTES) }
    }

    /// `IP:PORT` of the API.
    pub fn address(&self) -> String {
        SocketAddr::new(self.advertise, self.listen.port()).to_string()
    }

    pub fn peer_url(&self) -> String {
        format!("https://{}", SocketAddr::new(self.advertise, self.peer_port))
    }

    pub fn etcd_ports(&self) -> Vec<u16> {
        vec![self.peer_port, self.client_socket().port()]
    }

    /// A member with an IPv4 address does not depend on the kernel's support for IPv6.
    pub(super) fn peer_socket(&self) -> SocketAddr {
        let is_any_ipv4 = self.listen.ip().is_unspecified() && self.advertise.is_ipv4();
        SocketAddr::new(if is_any_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { self.listen.ip() }, self.peer_port)
    }

    /// Only this server is a client of its member, so containers and other hosts cannot reach the socket.
    pub(super) fn client_socket(&self) -> SocketAddr {
        let ip = if self.advertise.is_loopback() { self.advertise } else { Ipv4Addr::LOCALHOST.into() };
        SocketAddr::new(ip, self.peer_port.saturating_add(1))
    }

    /// Fails if this host cannot start an etcd member.
    pub fn check_etcd(&self) -> Result<()> {
        super::process::program()?;
        ensure!(self.peer_port < u16::MAX, "etcd needs two ports: choose a lower one with --etcd-port");
        for socket in [self.peer_socket(), self.client_socket()] {
            TcpListener::bind(socket).map_err(|error| {
                anyhow!("etcd cannot listen on {socket}: {error}: free the port, or choose another with --etcd-port")
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_port_is_on_loopback_and_both_ports_avoid_the_agents() {
        let identity = Identity::new(&Options::default(), [192, 0, 2, 1].into(), ([0, 0, 0, 0], 8443).into());
        assert_eq!(identity.peer_url(), "https://192.0.2.1:8446");
        assert_eq!(identity.client_socket().to_string(), "127.0.0.1:8447");
    }

    #[test]
    fn a_member_listens_in_the_family_that_it_advertises() {
        let of =
            |ip: &str| Identity::with_address(&Options::default(), ip.parse().unwrap(), "[::]:8443".parse().unwrap());
        let identity = of("2001:db8::1");
        assert_eq!((identity.name.as_str(), identity.address().as_str()), ("2001-db8--1", "[2001:db8::1]:8443"));
        assert_eq!(identity.peer_url(), "https://[2001:db8::1]:8446");
        assert_eq!(identity.peer_socket().to_string(), "[::]:8446");
        assert_eq!(of("192.0.2.1").peer_socket().to_string(), "0.0.0.0:8446");
    }

    #[test]
    fn flags_of_an_external_etcd_must_fit_together() {
        let error = |url: &str, ca: Option<&str>| {
            let etcd_urls = url.split_terminator(',').map(str::to_owned).collect();
            let options = Options { etcd_urls, etcd_ca: ca.map(PathBuf::from), ..Options::default() };
            options.external().err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(error("http://192.0.2.9:2379", None), "");
        assert!(error("192.0.2.9:2379", None).contains("takes a URL"));
        assert!(error("http://user:secret@192.0.2.9", None).contains("without a path or credentials"));
        assert!(error("https://192.0.2.9:2379", None).contains("--etcd-ca"));
        assert!(error("http://192.0.2.9:2379", Some("/ca.pem")).contains("use https://"));
        assert!(error("https://192.0.2.9:2379", Some("/missing/ca.pem")).contains("cannot read /missing/ca.pem"));
        assert!(error("", Some("/ca.pem")).contains("need --etcd URL"));
    }
}

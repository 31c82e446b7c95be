//! A real Samba domain controller for `corp.test`. It serves only LDAP, on a loopback address, and has no DNS.

use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::world::Certificates;
use crate::common::LIMIT;

const PROGRAM: &str = "/usr/sbin/samba";
pub const DOMAIN_PASSWORD: &str = "Domain-password-5e1c";
const CONFIG: &str = "[global]
netbios name = DC
workgroup = CORP
realm = CORP.TEST
server role = active directory domain controller
server services = ldap
interfaces = {address}/8
bind interfaces only = yes
private dir = {dir}/private
lock directory = {dir}
state directory = {dir}
cache directory = {dir}
pid directory = {dir}
binddns dir = {dir}/bind
ncalrpc dir = {dir}/rpc
log file = {dir}/log
tls certfile = {dir}/cert.pem
tls keyfile = {dir}/key.pem
tls cafile =
vfs objects = acl_xattr xattr_tdb
[sysvol]
path = {dir}/sysvol
[netlogon]
path = {dir}/sysvol/scripts
";

pub struct Samba {
    process: Option<Child>,
    pub certificates: Certificates,
    pub address: String,
}

impl Samba {
    pub fn provision() -> Option<Samba> {
        let is_root = fs::metadata("/proc/self").unwrap().uid() == 0;
        if !is_root || !Path::new(PROGRAM).exists() {
            remuda_lab::skip(if is_root { "samba is not installed" } else { "a domain controller needs root" });
            return None;
        }
        // Samba's ports are fixed, so each test process takes an address of its own.
        let [_, a, b, c] = std::process::id().to_be_bytes();
        let address = format!("127.{}.{b}.{c}", 128 + a);
        let samba = Samba { process: None, certificates: Certificates::for_address(&address), address };
        let dir = samba.certificates.dir.path();
        let config = CONFIG.replace("{dir}", dir.to_str().unwrap()).replace("{address}", &samba.address);
        fs::write(dir.join("smb.conf"), config).unwrap();
        fs::set_permissions(dir.join("key.pem"), Permissions::from_mode(0o600)).unwrap();
        let domain = ["domain", "provision", "--realm=CORP.TEST", "--domain=CORP", "--dns-backend=NONE"];
        samba.tool(&[&domain[..], &["--host-name=dc", "--host-ip", &samba.address]].concat());
        Some(samba)
    }

    /// Runs `samba-tool` on the domain's files.
    pub fn tool(&self, arguments: &[&str]) {
        let output = self.command("samba-tool", arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    pub fn start(&mut self) {
        // It exits when its standard input closes.
        let mut command = self.command(PROGRAM, &["--interactive", "--model=single"]);
        self.process = Some(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap());
        let began = Instant::now();
        while TcpStream::connect((self.address.as_str(), 636)).is_err() {
            assert!(began.elapsed() < LIMIT, "samba does not listen");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).arg("-s").arg(self.certificates.dir.path().join("smb.conf"));
        command
    }
}

impl Drop for Samba {
    fn drop(&mut self) {
        self.stop();
    }
}

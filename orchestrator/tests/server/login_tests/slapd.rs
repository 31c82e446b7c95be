//! A real OpenLDAP server on loopback, with a small directory.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use super::world::Certificates;
use crate::common::LIMIT;

const PROGRAM: &str = "/usr/sbin/slapd";
pub const SEARCH_PASSWORD: &str = "search-password-b82f";
pub const USER_PASSWORD: &str = "directory-password-c41d";
/// A user whose name consists mostly of filter syntax.
pub const ODD_NAME: &str = "o*(d)d";

/// `bind_anon_dn` accepts a bind with a name and an empty password, as Active Directory does.
const CONFIG: &str = "include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
allow bind_anon_dn
security tls=1
TLSCertificateFile cert.pem
TLSCertificateKeyFile key.pem
database mdb
suffix dc=test
directory .
access to attrs=userPassword by anonymous auth
access to dn.subtree=ou=groups,dc=test by dn.exact=uid=search,dc=test read
access to * by * read
";

pub struct Slapd {
    process: Child,
    pub certificates: Certificates,
    pub ldaps_url: String,
    pub starttls_url: String,
}

impl Slapd {
    pub fn start() -> Option<Slapd> {
        if !Path::new(PROGRAM).exists() {
            remuda_lab::skip("slapd is not installed");
            return None;
        }
        let certificates = Certificates::generate();
        let slapd = |arguments: &[&str]| {
            let mut command = Command::new(PROGRAM);
            command.args(arguments).args(["-f", "slapd.conf"]).current_dir(certificates.dir.path());
            command
        };
        std::fs::write(certificates.dir.path().join("slapd.conf"), CONFIG).unwrap();
        std::fs::write(certificates.dir.path().join("data.ldif"), entries()).unwrap();
        assert!(slapd(&["-T", "add", "-l", "data.ldif"]).status().unwrap().success());
        let free = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = free.map(|listener| listener.local_addr().unwrap());
        let (ldaps_url, starttls_url) = (format!("ldaps://{}", addresses[0]), format!("ldap://{}", addresses[1]));
        let process = slapd(&["-d", "0", "-h", &format!("{ldaps_url} {starttls_url}")]).spawn().unwrap();
        let server = Slapd { process, certificates, ldaps_url, starttls_url };
        let began = std::time::Instant::now();
        while addresses.iter().any(|address| TcpStream::connect(address).is_err()) {
            assert!(began.elapsed() < LIMIT, "slapd does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        Some(server)
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn entries() -> String {
    let unit = |name| format!("dn: ou={name},dc=test\nobjectClass: organizationalUnit\nou: {name}\n");
    let account = |name, parent, password| {
        let classes = "objectClass: account\nobjectClass: simpleSecurityObject";
        format!("dn: uid={name},{parent}\n{classes}\nuid: {name}\nuserPassword: {password}\n")
    };
    let user = |name| account(name, "ou=people,dc=test", USER_PASSWORD);
    let members = format!("member: uid=Ann,ou=people,dc=test\nmember: uid={ODD_NAME},ou=people,dc=test");
    let entries = [
        "dn: dc=test\nobjectClass: domain\ndc: test\n".to_owned(),
        unit("people"),
        unit("groups"),
        account("search", "dc=test", SEARCH_PASSWORD),
        user("Ann"),
        user("bob"),
        user("stranger"),
        // The password policy is not enforced, so this user can still log in.
        user("locked") + "pwdAccountLockedTime: 000001010000Z\n",
        user(ODD_NAME),
        format!("dn: cn=Dev,ou=groups,dc=test\nobjectClass: groupOfNames\ncn: Dev\n{members}\n"),
        "dn: cn=ops,ou=groups,dc=test\nobjectClass: posixGroup\ncn: ops\ngidNumber: 100\nmemberUid: bob\n".to_owned(),
    ];
    entries.join("\n")
}

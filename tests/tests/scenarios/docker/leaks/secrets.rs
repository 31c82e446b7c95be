//! Gives the fleet each kind of secret, and makes it use them.

use std::fs;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::markers::Markers;
use super::peers::{Peers, REGISTRY, REST, WEB};

/// A backup of the server has its keys, by design.
const KEY_FILES: &[&str] = &["/admin.key", "/ca.key", "/secrets.key", "/snapshots/", "administrator GET /v1/backup"];
/// A variable is part of the spec, which every role can read.
const SPEC: &[&str] =
    &["/spec", "/compose", "/revisions", "/source", "/v1/docker/", "/v1/backup", ".redb", "/snapshots/", "/assignment"];
/// The roles that can read every secret, by running a container that mounts it.
const SOURCE: &[&str] = &[
    "administrator GET /v1/stacks/shop/source",
    "owner GET /v1/stacks/shop/source",
    "member GET /v1/stacks/shop/source",
    "restricted GET /v1/stacks/shop/source",
];
/// The roles with host access can read the imported settings.
const INGRESS: &[&str] = &["administrator GET /v1/ingress", "owner GET /v1/ingress", "member GET /v1/ingress"];

struct Planter<'a> {
    fleet: &'a Fleet,
    markers: &'a mut Markers,
}

/// Returns each role with its credentials.
pub fn plant_and_use(fleet: &Fleet, peers: &Peers, markers: &mut Markers) -> Result<Vec<(String, String)>> {
    let mut planter = Planter { fleet, markers };
    planter.credentials(peers)?;
    planter.ingress()?;
    planter.stacks(peers)?;
    let callers = planter.access()?;
    planter.run("volume backup shop_data")?;
    planter.run("ca rotate --all")?;
    planter.server_keys()?;
    Ok(callers)
}

impl Planter<'_> {
    /// Runs a command in the lab's directory, and returns its output. The line can end with `< FILE`.
    fn run(&self, line: &str) -> Result<String> {
        let ((words, input), directory) = (line.split_once(" < ").unwrap_or((line, "/dev/null")), self.fleet.lab.dir());
        let mut command = self.fleet.lab.command(&words.split_whitespace().collect::<Vec<_>>())?;
        let output = command.stdin(fs::File::open(directory.join(input))?).current_dir(directory).output()?;
        anyhow::ensure!(output.status.success(), "remuda {line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    fn field(&self, line: &str, name: &str) -> Result<String> {
        Ok(text(&serde_json::from_str::<Value>(&self.run(&format!("{line} -o json"))?)?, name).to_owned())
    }

    /// Writes a new secret to the file `name`.
    fn file(&mut self, name: &str) -> Result<String> {
        let secret = self.markers.secret(name);
        self.fleet.file(name, &secret).map(|_| secret)
    }

    fn credentials(&mut self, peers: &Peers) -> Result<()> {
        self.fleet.file("registry", &peers.registry_password)?;
        self.run(&format!("registry login {REGISTRY} -u ann --password-stdin < registry"))?;
        self.fleet.file("git", &peers.git_password)?;
        self.run(&format!("catalog add team http://{WEB}/ -u ann --password-file git"))?;
        for name in ["repository-password", "server-password", "client-secret", "device-secret", "bind-password"] {
            self.file(name)?;
        }
        self.fleet
            .file("rest", &format!("RESTIC_REST_USERNAME=ann\nRESTIC_REST_PASSWORD={}\n", peers.rest_password))?;
        self.run(&format!(
            "volume target add vault rest:http://{REST}/shop --host h1 --env-file rest --password-file \
             repository-password --server-password-file server-password"
        ))?;
        self.run(
            "provider set oidc corp --issuer https://127.0.0.1:1 --client-id remuda --secret-file client-secret \
             --device-client-id device --device-secret-file device-secret --skip-check",
        )?;
        self.run(
            "provider set ldap directory --url ldaps://127.0.0.1:1 --user-base dc=test --bind-dn cn=remuda \
             --secret-file bind-password --skip-check",
        )?;
        self.fleet.file("url", &format!("http://{WEB}/{}", self.markers.secret("notifier URL")))?;
        self.run("notify add ops - < url")?;
        self.run("notify test ops").map(drop)
    }

    /// The order of the certificate fails, so its error is among what is searched.
    fn ingress(&mut self) -> Result<()> {
        let certificate = rcgen::generate_simple_self_signed(["shop.test".to_owned()])?;
        let key = certificate.signing_key.serialize_pem();
        self.markers.add("certificate key", key.lines().nth(2).context("a short key")?, &[]);
        self.fleet.file("shop.crt", &certificate.cert.pem())?;
        self.fleet.file("shop.key", &key)?;
        self.run("cert add shop --cert shop.crt --key shop.key")?;
        let [tsig, account] = ["ACME DNS credential", "ACME account key"].map(|kind| self.markers.secret(kind));
        self.fleet.file("dns", &format!("RFC2136_NAMESERVER=127.0.0.1:1\nRFC2136_TSIG_SECRET={tsig}\n"))?;
        self.fleet.file("eab", &URL_SAFE_NO_PAD.encode(account))?;
        let token = self.markers.with_homes("token in a Traefik file", INGRESS);
        let middleware = format!("{{headers: {{customRequestHeaders: {{Authorization: 'Bearer {token}'}}}}}}");
        self.fleet.file("dynamic.yml", &format!("http: {{middlewares: {{token: {middleware}}}}}"))?;
        self.fleet
            .file("traefik.yml", "entryPoints: {web: {address: ':80'}}\nproviders: {file: {filename: dynamic.yml}}")?;
        self.run(
            "ingress enable --from-traefik traefik.yml --from-traefik dynamic.yml --acme-email ann@example.org \
             --acme-directory https://127.0.0.1:1/ --acme-eab-kid ann --acme-eab-key-file eab --acme-dns rfc2136 \
             --acme-dns-env-file dns --acme-dns-resolver 127.0.0.1:1 --tls-domain *.shop.test",
        )
        .map(drop)
    }

    fn stacks(&mut self, peers: &Peers) -> Result<()> {
        self.file("word")?;
        self.file("by-hand")?;
        self.run("secret create by-hand by-hand")?;
        let variable = self.markers.with_homes("variable", SPEC);
        let [comment, overridden, inactive] =
            ["comment", "overridden value", "inactive value"].map(|kind| self.markers.with_homes(kind, SOURCE));
        self.fleet.file(".env", &format!("PASSPHRASE={}\n", self.markers.secret("secret from a variable")))?;
        let image = &peers.image;
        let file = format!(
            "services:
  web:
    image: {image}
    command: [sleep, '86400']
    stop_signal: SIGKILL
    # PASSWORD: {comment}
    environment: {{PASSWORD: {overridden}}}
    secrets: [word, phrase, by-hand]
    configs: [motd]
    volumes: ['data:/data']
    labels:
      traefik.enable: 'true'
      traefik.http.routers.shop.rule: Host(`shop.test`)
      traefik.http.routers.shop.middlewares: token@file
      traefik.http.services.shop.loadbalancer.server.port: '80'
    deploy: {{placement: {{constraints: [node.hostname == h1]}}}}
    x-remuda: {{identity: {{role: read-only}}}}
  other: {{image: '{image}', command: [sleep, '86400'], stop_signal: SIGKILL, secrets: [word], deploy: {{mode: global}}}}
  debug: {{image: '{image}', profiles: [debug], environment: {{TOKEN: {inactive}}}}}
secrets: {{word: {{file: word}}, phrase: {{environment: PASSPHRASE}}, by-hand: {{external: true}}}}
configs: {{motd: {{content: hello}}}}
volumes: {{data: {{x-remuda: {{backup: {{target: vault}}}}}}}}
"
        );
        self.fleet.file("shop.yml", &file)?;
        self.fleet.file("override.yml", &format!("services: {{web: {{environment: {{PASSWORD: {variable}}}}}}}"))?;
        self.run("up -s shop -f shop.yml -f override.yml")?;
        let key = self.run("exec shop-web-1 -- cat /run/secrets/remuda_key")?;
        self.markers.add("key of a service", &key, &[]);
        self.fleet.file("answers", &format!("LOGIN={}\n", self.markers.secret("catalog answer")))?;
        self.run("catalog install team/blog --answers answers").map(drop)
    }

    fn access(&mut self) -> Result<Vec<(String, String)>> {
        let admin = fs::read_to_string(self.fleet.lab.state.key_file.as_ref().context("no key")?)?;
        let mut callers = vec![("administrator".to_owned(), self.markers.add("first key", &admin, KEY_FILES))];
        let options = ["--role owner", "--role member", "--role restricted", "--role read-only", "--stack shop"];
        for (option, role) in options.map(|option| (option, option.rsplit(' ').next().unwrap_or_default())) {
            let key = self.field(&format!("key create {role} {option}"), "key")?;
            callers.push((role.to_owned(), self.markers.add("API key", &key, &[])));
        }
        let token = self.field("token create", "token")?;
        self.markers.add("join token", &token[token.len() - 20..], &[]);
        let url = self.field("hook create night shop/web --replicas 1", "url")?;
        self.markers.add("hook secret", url.rsplit('/').next().unwrap_or_default(), &[]);
        self.post(&url, "{}")?;

        let password = self.file("password")?;
        self.run("user create ann --password-file password")?;
        let url = format!("{}/v1/login", self.fleet.lab.state.api.as_deref().unwrap_or_default());
        let login = |password: &str| format!(r#"{{"provider": "local", "user": "ann", "password": "{password}"}}"#);
        let wrong = self.markers.secret("wrong password");
        self.post(&url, &login(&wrong))?;
        let session: Value = serde_json::from_slice(&self.post(&url, &login(&password))?)?;
        self.markers.add("session", text(&session, "token"), &[]);
        Ok(callers)
    }

    /// The URL and the body go through files, because command lines are searched.
    fn post(&self, url: &str, body: &str) -> Result<Vec<u8>> {
        let mut curl = std::process::Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--json", "@body", "--config", "request", "--cacert"]);
        self.fleet.file("body", body).and(self.fleet.file("request", &format!("url = \"{url}\"")))?;
        let output = curl.args(&self.fleet.lab.state.ca).current_dir(self.fleet.lab.dir()).output()?;
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(output.stdout)
    }

    fn server_keys(&mut self) -> Result<()> {
        let directory = &self.fleet.lab.state.server.as_ref().context("no server")?.data_dir;
        let secrets_key = fs::read_to_string(directory.join("secrets.key"))?;
        self.markers.add("secrets key", secrets_key.lines().next().unwrap_or_default(), KEY_FILES);
        let ca_key = fs::read_to_string(directory.join("ca.key"))?;
        self.markers.add("CA key", ca_key.lines().nth(2).context("a short key")?, KEY_FILES);
        Ok(())
    }
}

//! Imports of whole installations.

use remuda_api::blob::Content;
use remuda_api::ingress::IngressSettings;

/// Writes the files, and imports the first `given` of them. Returns None for an error.
fn import(files: &[(&str, &str)], given: usize) -> Option<(IngressSettings, String)> {
    import_over(IngressSettings::default(), files, given, false)
}

fn import_over(
    mut settings: IngressSettings,
    files: &[(&str, &str)],
    given: usize,
    allows_missing: bool,
) -> Option<(IngressSettings, String)> {
    let directory = tempfile::tempdir().unwrap();
    let paths: Vec<_> = files.iter().map(|(name, _)| directory.path().join(name)).collect();
    for (path, (_, text)) in paths.iter().zip(files) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let notes = super::apply(&paths[..given], allows_missing, &mut settings).ok()?;
    Some((settings, notes.join("\n")))
}

fn stack(lines: &str) -> String {
    format!("services:\n  proxy:\n    image: traefik:v3.7\n    ports: ['80:80', '443:443']\n{lines}")
}

const YAML: &str = "
entryPoints:
  web: {address: ':80', http: {redirections: {entryPoint: {to: websecure}}}}
  websecure:
    address: :443
    http:
      middlewares: [a@file, b@file]
      tls: {certResolver: le, domains: [{main: a.test, sans: ['*.a.test']}]}
certificatesResolvers:
  le: {acme: {email: ops@a.test, httpChallenge: {entryPoint: web}}}
";

#[test]
fn all_four_formats_give_the_same_settings() {
    let toml = "
[entryPoints.web]
address = ':80'
http.redirections.entryPoint.to = 'websecure'
[entryPoints.websecure]
address = ':443'
http.middlewares = ['a@file', 'b@file']
http.tls.certResolver = 'le'
[[entryPoints.websecure.http.tls.domains]]
main = 'a.test'
sans = ['*.a.test']
[certificatesResolvers.le.acme]
email = 'ops@a.test'
[certificatesResolvers.le.acme.httpChallenge]
";
    let options = [
        "entrypoints.web.address=:80",
        "entryPoints.web.http.redirections.entrypoint.to=websecure",
        "entrypoints.websecure.address=:443",
        "entrypoints.websecure.http.middlewares=a@file,b@file",
        "entrypoints.websecure.http.tls.certresolver=le",
        "entrypoints.websecure.http.tls.domains[0].main=a.test",
        "entrypoints.websecure.http.tls.domains[0].sans=*.a.test",
        "certificatesresolvers.le.acme.email=ops@a.test",
    ];
    let flags = stack(&format!("    command: {:?}", options.map(|option| format!("--{option}"))));
    let variable = |option: &str| {
        let (key, value) = option.split_once('=').unwrap();
        format!("TRAEFIK_{}={value}", key.replace(['.', '['], "_").replace(']', "").to_uppercase())
    };
    let variables = stack(&format!("    environment: {:?}", options.map(variable)));
    let mounted = stack("    volumes: ['./conf:/etc/traefik']\n    command: [--api]");

    let (settings, notes) = import(&[("traefik.yml", YAML)], 1).unwrap();
    let (plain, secure) = (&settings.entry_point_options["web"], &settings.entry_point_options["websecure"]);
    assert_eq!((settings.entry_points["websecure"].as_str(), notes.as_str()), ("https", ""));
    assert!(plain.is_default && plain.redirect.as_ref().is_some_and(|to| to.permanent && to.scheme == "https"));
    assert_eq!(secure.middlewares, ["a@file", "b@file"]);
    assert_eq!(secure.tls_domains, ["a.test", "*.a.test"]);
    assert!(secure.has_resolver && settings.require_resolver && settings.acme.is_some());
    for files in [
        &[("traefik.toml", toml)][..],
        &[("flags.yml", &flags)],
        &[("variables.yml", &variables)],
        &[("compose.yml", &mounted), ("conf/traefik.yaml", YAML)],
    ] {
        assert_eq!(import(files, 1).unwrap().0, settings, "{}", files[0].0);
    }
}

#[test]
fn services_are_exposed_by_default_only_if_traefik_exposed_all_of_them() {
    for (providers, is_exposed, is_reported) in [
        ("{}", false, false),
        ("{swarm: {}}", true, false),
        ("{docker: {swarmMode: true}}", true, false),
        ("{docker: {exposedByDefault: true, constraints: ''}}", true, false),
        ("{docker: false}", false, false),
        ("{swarm: {exposedbydefault: false}}", false, false),
        ("{swarm: {}, docker: {exposedByDefault: false}}", false, true),
        ("{swarm: {constraints: 'Label(`a`, `b`)'}}", false, true),
    ] {
        let earlier = IngressSettings { exposed_by_default: !is_exposed, ..IngressSettings::default() };
        let text = format!("{YAML}providers: {providers}");
        let (settings, notes) = import_over(earlier, &[("traefik.yml", &text)], 1, false).unwrap();
        let found = (settings.exposed_by_default, notes.contains("exposedByDefault"));
        assert_eq!(found, (is_exposed, is_reported), "{providers}: {notes}");
    }
}

#[test]
fn an_entry_point_that_was_private_stays_closed() {
    let text = "services:
  proxy:
    image: docker.io/library/traefik
    ports: ['80:8000', '127.0.0.1:9000:9000', '5433:5432']
    command: --entrypoints.web.address=:8000 --entrypoints.admin.address=:9000 --entrypoints.db.address :5432
      --entrypoints.https.address=:443 --entrypoints.vpn.address=10.0.0.1:81 --entrypoints.dns.address=:53/udp
      --entrypoints.web.proxyprotocol.trustedips=192.0.2.0/24 --entrypoints.web.forwardedheaders.insecure
";
    let (settings, notes) = import(&[("compose.yml", text)], 1).unwrap();
    let mapped: Vec<_> = settings.entry_points.iter().map(|(name, kind)| format!("{name}={kind}")).collect();
    assert_eq!(mapped, ["admin=off", "db=5433", "https=off", "vpn=off", "web=http"]);
    assert_eq!((settings.proxy_protocol_from, settings.trusted_proxies), (vec!["192.0.2.0/24".to_owned()], vec![]));
    for part in ["only on 127.0.0.1", "publish port 443", "only on 10.0.0.1", "dns: UDP", "forwardedheaders.insecure"] {
        assert!(notes.contains(part), "{part}: {notes}");
    }
}

#[test]
fn definitions_come_from_mounted_files_configs_and_the_labels_of_traefik_itself() {
    let text = stack(
        "    command:
      - --providers.file.directory=/dynamic
      - --certificatesresolvers.le.acme.dnschallenge.provider=cloudflare
    environment: {CF_DNS_API_TOKEN_FILE: /run/secrets/token, TZ: UTC, SITE_NAME: nas.test}
    volumes: ['./rules:/dynamic', './users:/users']
    secrets: [token]
    configs: [{source: more, target: /dynamic/more.toml}]
    labels:
      traefik.http.middlewares.up.redirectscheme.scheme: https
      traefik.http.routers.all.rule: HostRegexp(`.+`)
      traefik.http.routers.all.middlewares: up
      traefik.http.routers.api.service: api@internal
      traefik.http.routers.api.tls.certresolver: le
      traefik.http.routers.api.tls.domains[0].main: '*.a.test'
secrets: {token: {file: ./token}}
configs: {more: {content: '[http.middlewares.zip.compress]'}}",
    );
    let rules = "
http:
  middlewares:
    login: {basicAuth: {usersFile: /users}}
    safe: {headers: {customResponseHeaders: {X-Dns-Prefetch-Control: off}}}
  routers:
    nas:
      rule: Host(`{{ env \"SITE_NAME\" }}`)
      tls: {}
tls:
  options: {default: {cipherSuites: [A]}, mutual: {clientAuth: {caFiles: [/ca]}}}
  certificates: [{certFile: /a.crt}]
";
    let files =
        [("compose.yml", &*text), ("rules/sub/a.yml", rules), ("users", "# all\nann:x\nbob:y\n"), ("token", "t\n")];
    let (settings, notes) = import(&files, 1).unwrap();
    let definitions: Vec<_> = settings.definitions.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let expected = [
        "http.middlewares.login.basicAuth.users=ann:x,bob:y",
        "http.middlewares.safe.headers.customResponseHeaders.X-Dns-Prefetch-Control=off",
        "http.middlewares.up@docker.redirectscheme.scheme=https",
        "http.middlewares.zip.compress=true",
        "http.routers.all.middlewares=up@docker",
        "http.routers.all.rule=HostRegexp(`.+`)",
        "http.routers.all.service=noop@internal",
        "http.routers.nas.rule=Host(`nas.test`)",
        "http.routers.nas.tls=true",
        "tls.options.default.minVersion=VersionTLS12",
        "tls.options.mutual.clientAuth.caFiles[0]=/ca",
    ];
    assert_eq!(definitions, expected);
    assert_eq!(settings.tls_domains, ["*.a.test"]);
    let variables = settings.acme.unwrap().dns.unwrap().variables;
    assert!(variables["CF_DNS_API_TOKEN"] == Some(Content(b"t".to_vec())) && !variables.contains_key("TZ"));
    for part in ["router api", "cipherSuites", "client certificates", "remuda cert add"] {
        assert!(notes.contains(part), "{part}: {notes}");
    }
}

#[test]
fn a_missing_file_is_reported_and_can_be_given_separately() {
    let text = stack("    volumes: ['/nowhere/static.yml:/traefik.yml', '/nowhere/rules.yml:/rules.yml']");
    let options = format!("{YAML}providers: {{file: {{filename: /rules.yml}}}}");
    let files =
        [("a.yml", &*text), ("b.yml", &options), ("copy/rules.yml", "http: {middlewares: {zip: {compress: {}}}}")];
    assert!(import(&files, 1).is_none() && import(&files, 2).is_none());
    let (_, notes) = import_over(IngressSettings::default(), &files, 2, true).unwrap();
    assert!(notes.contains("/rules.yml is not on this machine"), "{notes}");
    assert_eq!(import(&files, 3).unwrap().0.definitions.len(), 1);
}

#[test]
fn other_files_are_rejected() {
    for (name, text) in [
        ("empty.yml", ""),
        ("list.yml", "- a"),
        ("broken.yml", "entryPoints: {web"),
        ("broken.toml", "[entryPoints"),
        ("other.yml", "services: {web: {image: traefik/whoami}}"),
        ("first.toml", "defaultEntryPoints = ['http']\n[entryPoints.http]\naddress = ':80'"),
        ("flag.yml", "entryPoints: {web: {address: ':80', asDefault: maybe}}"),
        ("template.yml", "entryPoints:\n  {{ range $i := until 3 }}"),
    ] {
        assert!(import(&[(name, text)], 1).is_none(), "{name}");
    }
}

#[test]
fn a_toml_error_names_the_line_and_does_not_quote_it() {
    let error = super::Tree::parse("a.toml", "[http]\ntoken = 'hunter2").unwrap_err();
    assert!(error.starts_with("line 2: ") && !error.contains("hunter2"), "{error}");
}

#[test]
fn a_resolver_that_nothing_names_is_imported_but_replaces_no_acme_settings() {
    let text = |email: &str| format!("certificatesResolvers: {{le: {{acme: {{email: {email}}}}}}}");
    let (mut settings, _) = import(&[("traefik.yml", &text("old@a.test"))], 1).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("traefik.yml");
    std::fs::write(&path, text("new@a.test")).unwrap();
    let notes = super::apply(&[path], false, &mut settings).ok().unwrap();
    assert_eq!(settings.acme.unwrap().email.as_deref(), Some("old@a.test"));
    assert!(notes.len() == 1 && notes[0].contains("keeps its ACME and DNS settings"), "{notes:?}");
}

#[test]
fn client_authentication_is_never_dropped_by_omitting_a_file() {
    const KEY: &str = "tls.options.default.clientAuth.caFiles[0]";
    let mutual = "tls: {options: {default: {clientAuth: {caFiles: [/ca]}}}}";
    let (zip, modern) = ("http: {middlewares: {zip: {compress: {}}}}", "tls: {options: {default: {sniStrict: true}}}");
    let with =
        |mounts: &str| stack(&format!("    command: [--providers.file.directory=/dynamic]\n    volumes: [{mounts}]"));
    let text = with("'./rules:/dynamic'");
    for other in [zip, modern] {
        let files = [("compose.yml", &*text), ("rules/a.yml", other), ("rules/b.yml", mutual)];
        assert!(import(&files, 2).unwrap().0.definitions.contains_key(KEY), "{other}");
    }
    for mounts in [
        "'./empty:/dynamic'",
        "'/nowhere:/dynamic'",
        "'/nowhere:/dynamic', './a.yml:/dynamic/a.yml'",
        "'/nowhere/b.yml:/dynamic/b.yml', './a.yml:/dynamic/a.yml'",
        "'/nowhere:/etc/traefik', './a.yml:/dynamic/a.yml'",
    ] {
        let files = [("compose.yml", &*with(mounts)), ("a.yml", zip), ("empty/README", "")];
        assert!(import(&files, 1).is_none() && import(&files, 2).is_none(), "{mounts}");
        assert!(import_over(IngressSettings::default(), &files, 2, true).is_some(), "{mounts}");
    }
    let (imported, _) = import(&[("compose.yml", &text), ("rules/b.yml", mutual)], 1).unwrap();
    let later = [("compose.yml", &*text), ("rules/a.yml", zip)];
    assert!(import_over(imported.clone(), &later, 1, false).is_none());
    assert!(!import_over(imported, &later, 1, true).unwrap().0.definitions.contains_key(KEY));
}

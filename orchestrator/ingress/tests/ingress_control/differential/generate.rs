//! Generates the static settings, the labels and the requests of one comparison.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use remuda_api::ingress::{EntryPointOptions, EntryPointRedirect, IngressSettings};

use super::wire::{Backends, Request};

pub type Labels = BTreeMap<String, String>;

/// It has one plain route.
pub const READY_HOST: &str = "ready.test";
const REQUESTS: usize = 250;
const HOSTS: [&str; 4] = ["a.test", "b.test", "c.test", "d.test"];
const CONDITIONS: [&str; 14] = [
    "PathPrefix(`/api`)",
    "PathPrefix(`/api/`)",
    "PathPrefix(`/app`)",
    "Path(`/login`)",
    "PathRegexp(`^/api/v[0-9]+/`)",
    "(PathPrefix(`/app`) || Path(`/`))",
    "!PathPrefix(`/api`)",
    "Method(`POST`)",
    "Header(`X-Custom`, `client`)",
    "HeaderRegexp(`Origin`, `^https://.*[.]test$`)",
    "Query(`debug`, `1`)",
    "QueryRegexp(`next`, `^/a`)",
    "ClientIP(`127.0.0.0/8`)",
    "!ClientIP(`127.0.0.1`)",
];
/// The options of each are separated by spaces. `AUTH` is the auth server, and the password of `ann` is `secret`.
const MIDDLEWARES: [&str; 24] = [
    "redirectscheme.scheme=https",
    "redirectScheme.scheme=https redirectScheme.permanent=true",
    "redirectregex.regex=^https?://([^/]+)/login(.*) redirectregex.replacement=https://login.test/${1}${2}",
    "stripprefix.prefixes=/api,/app",
    "stripprefixregex.regex=/api/v[0-9]+",
    "addprefix.prefix=/base",
    "replacepath.path=/other",
    "replacepathregex.regex=^/api/(.*) replacepathregex.replacement=/v2/$1",
    "basicauth.users=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ= basicauth.realm=inside",
    "basicauth.users=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ= basicauth.realm=inside basicauth.removeheader=true basicauth.headerfield=Remote-User",
    "headers.customrequestheaders.X-Custom=added headers.customresponseheaders.X-Custom=returned",
    "headers.customrequestheaders.X-Custom= headers.customrequestheaders.X-Forwarded-Proto=https",
    "headers.framedeny=true headers.referrerpolicy=same-origin",
    "headers.accesscontrolalloworiginlist=https://ui.test headers.accesscontrolallowmethods=GET,PUT headers.accesscontrolmaxage=100 headers.addvaryheader=true",
    "headers.accesscontrolalloworiginlist=* headers.accesscontrolallowheaders=X-Token headers.accesscontrolexposeheaders=X-Custom",
    "headers.accesscontrolalloworiginlistregex=^https://.*[.]test$ headers.accesscontrolallowcredentials=true",
    "ipallowlist.sourcerange=127.0.0.1,10.0.0.0/8",
    "ipallowlist.sourcerange=10.0.0.0/8",
    "ipallowlist.sourcerange=203.0.113.0/24 ipallowlist.ipstrategy.depth=1",
    "forwardauth.address=AUTH/api/verify?rd=https://login.test forwardauth.trustforwardheader=true forwardauth.authresponseheaders=Remote-User,Remote-Groups",
    "forwardauth.address=AUTH forwardauth.trustforwardheader=false forwardauth.authresponseheadersregex=^Remote- forwardauth.authrequestheaders=X-Token",
    "errors.status=500-599,403 errors.service=shared errors.query=/page/{status}",
    "buffering.maxrequestbodybytes=100",
    "retry.attempts=2",
];
const TARGETS: [&str; 16] = [
    "/",
    "/api",
    "/api/",
    "/apis",
    "/api/v1/users?debug=1",
    "/api/v1/a%20b",
    "/api/broken",
    "/app",
    "/app/a%2Fb?x=%26&y",
    "/app//x",
    "/app/../api/x",
    "/broken",
    "/login",
    "/login?next=/app",
    "/x?debug=2&debug=1",
    "/caf%C3%A9",
];
/// A request has at most one item of each group.
const HEADERS: [&[&str]; 7] = [
    &["Authorization: Basic YW5uOnNlY3JldA==", "Authorization: Basic YW5uOm5v"],
    &["X-Token: good", "X-Token: good", "X-Token: bad"],
    &["X-Custom: client"],
    &["Remote-User: mallory"],
    &["Origin: https://ui.test", "Origin: https://other.example"],
    &["X-Forwarded-For: 203.0.113.7", "X-Forwarded-For: 203.0.113.7, 198.51.100.1"],
    &["X-Forwarded-Host: outer.test", "X-Real-Ip: 203.0.113.9", "X-Forwarded-Proto: https\r\nX-Forwarded-Port: 443"],
];

pub struct Case {
    /// Traefik's static configuration, and the same for the ingress.
    pub flags: Vec<String>,
    pub settings: IngressSettings,
    pub services: Vec<(String, Labels)>,
    pub requests: Vec<Request>,
}

impl Case {
    /// The flags and the labels that can affect a request for `host`.
    pub fn labels_for(&self, host: &str) -> Vec<String> {
        let name = host.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let services = self.services.iter().filter(|(_, labels)| labels.values().any(|value| value.contains(&name)));
        let labels = services
            .flat_map(|(_, labels)| labels)
            .filter(|(key, _)| key.contains("routers") || key.contains("middlewares"));
        self.flags.iter().cloned().chain(labels.map(|(key, value)| format!("{key}={value}"))).collect()
    }
}

struct Generator<'a> {
    random: StdRng,
    backends: &'a Backends,
    /// Traefik does not define the order of routers with equal priorities.
    priorities: BTreeSet<usize>,
    has_default_tls: bool,
    is_trusted: bool,
}

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs
        .iter()
        .chain(&[("enable", "true")])
        .map(|(key, value)| (format!("traefik.{key}"), (*value).to_owned()))
        .collect()
}

pub fn case(seed: u64, backends: &Backends) -> Case {
    let mut random = StdRng::seed_from_u64(seed);
    let mut case = statics(&mut random);
    let has_default_tls = case.flags.iter().any(|flag| flag.contains("http.tls"));
    let is_trusted = !case.settings.trusted_proxies.is_empty();
    let mut generator = Generator { random, backends, priorities: BTreeSet::new(), has_default_tls, is_trusted };
    let (shared_port, tls_port) = (backends.plain[0].to_string(), backends.tls.to_string());
    let shared = labels(&[
        ("http.routers.ready.rule", &format!("Host(`{READY_HOST}`)")),
        ("http.routers.ready.entrypoints", "websecure"),
        ("http.routers.ready.tls", "true"),
        ("http.services.shared.loadbalancer.server.port", &shared_port),
        ("http.middlewares.everywhere.headers.customrequestheaders.X-Custom", "default"),
        ("tcp.routers.ended.rule", "HostSNI(`ended.test`)"),
        ("tcp.routers.ended.entrypoints", "websecure"),
        ("tcp.routers.ended.tls", "true"),
        ("tcp.routers.ended.service", "ended"),
        ("tcp.services.ended.loadbalancer.server.port", &shared_port),
        ("tcp.routers.passed.rule", "HostSNI(`passed.test`)"),
        ("tcp.routers.passed.entrypoints", "websecure"),
        ("tcp.routers.passed.tls.passthrough", "true"),
        ("tcp.routers.passed.service", "passed"),
        ("tcp.services.passed.loadbalancer.server.port", &tls_port),
    ]);
    case.services.push(("shared".into(), shared));
    case.services.extend((0..14).map(|index| generator.service(index)));
    case.requests = (0..REQUESTS).map(|_| generator.request()).collect();
    add_special_routers(&mut case, seed.is_multiple_of(2), &shared_port);
    case
}

/// Adds services that differ from a plain one in one label, each with a request.
fn add_special_routers(case: &mut Case, is_exposed_by_default: bool, port: &str) {
    case.settings.exposed_by_default = is_exposed_by_default;
    case.flags.extend((!is_exposed_by_default).then(|| "--providers.docker.exposedByDefault=false".to_owned()));
    for (name, key, value) in [
        ("unmarked", "enable", None),
        ("disabled", "enable", Some("false")),
        ("noop", "http.routers.noop.service", Some("noop@internal")),
        ("mixed", "frontend.rule", Some("Host:first.test")),
    ] {
        let (host, key) = (format!("{name}.test"), format!("traefik.{key}"));
        let mut all = labels(&[
            (&format!("http.routers.{name}.rule"), &format!("Host(`{host}`)")),
            (&format!("http.routers.{name}.entrypoints"), "websecure"),
            (&format!("http.routers.{name}.tls"), "true"),
            (&format!("http.services.{name}.loadbalancer.server.port"), port),
        ]);
        all.remove(&key);
        all.extend(value.map(|value| (key, value.to_owned())));
        case.services.push((name.into(), all));
        let (target, headers) = ("/".into(), Vec::new());
        case.requests.push(Request { is_tls: true, method: "GET", host, target, headers, body_bytes: 0 });
    }
}

fn statics(random: &mut StdRng) -> Case {
    let mut flags = vec!["--serversTransport.insecureSkipVerify=true".to_owned()];
    let mut settings = IngressSettings { skip_backend_verification: true, ..IngressSettings::default() };
    let mut plain = EntryPointOptions { is_default: true, ..EntryPointOptions::default() };
    let mut secure = plain.clone();
    let mut choose = |probability, more: &[&str]| {
        let is_chosen = random.random_bool(probability);
        flags.extend(more.iter().filter(|_| is_chosen).map(|flag| format!("--entryPoints.{flag}")));
        is_chosen
    };
    choose(0.7, &["websecure.http.tls=true"]);
    if choose(0.3, &["web.http.redirections.entryPoint.to=:443"]) {
        plain.redirect =
            Some(EntryPointRedirect { to: ":443".into(), scheme: "https".into(), permanent: true, priority: None });
    }
    plain.is_default = !choose(0.3, &["websecure.asDefault=true"]);
    if choose(0.4, &["websecure.http.middlewares=everywhere@docker"]) {
        secure.middlewares.push("everywhere@docker".into());
    }
    if choose(0.4, &["web.forwardedHeaders.trustedIPs=127.0.0.1", "websecure.forwardedHeaders.trustedIPs=127.0.0.1"]) {
        settings.trusted_proxies.push("127.0.0.1".into());
    }
    settings.entry_point_options = [("web".into(), plain), ("websecure".into(), secure)].into();
    Case { flags, settings, services: Vec::new(), requests: Vec::new() }
}

impl Generator<'_> {
    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        *items.choose(&mut self.random).unwrap()
    }

    /// Behind a trusted proxy, the two disagree on the client's address, so no label depends on it.
    fn pick_label(&mut self, items: &[&'static str]) -> &'static str {
        let usable = items.iter().copied().filter(|item| !self.is_trusted || !item.contains("127.0.0."));
        self.pick(&usable.collect::<Vec<_>>())
    }

    fn rule(&mut self) -> String {
        let (host, other) = (self.pick(&HOSTS), self.pick(&HOSTS));
        let mut rule = match self.random.random_range(0..8) {
            0 => format!("(Host(`{host}`) || Host(`{other}`))"),
            1 => format!("HostRegexp(`^(www[.])?{host}$`)"),
            _ => format!("Host(`{host}`)"),
        };
        for _ in 0..self.pick(&[0, 0, 1, 1, 2]) {
            rule = format!("{rule} && {}", self.pick_label(&CONDITIONS));
        }
        rule
    }

    fn service(&mut self, index: usize) -> (String, Labels) {
        let (name, rule, mut all) = (format!("app{index}"), self.rule(), labels(&[]));
        let mut set = |kind: &str, object: &str, option: &str| {
            let (key, value) = option.split_once('=').unwrap();
            all.insert(format!("traefik.http.{kind}.{object}.{key}"), value.to_owned());
        };
        set("routers", &name, &format!("rule={rule}"));
        if self.random.random_bool(0.2) || !self.priorities.insert(rule.len()) {
            let start = self.random.random_range(1..120);
            let priority = (start..).find(|priority| self.priorities.insert(*priority)).unwrap();
            set("routers", &name, &format!("priority={priority}"));
        }
        let always = ["entrypoints=web", "entrypoints=websecure tls=true", "tls=true"];
        let with_default = ["", "", "entrypoints=websecure", "entrypoints=web,websecure"];
        let choices = [&always[..], if self.has_default_tls { &with_default[..] } else { &[] }].concat();
        self.pick(&choices).split_whitespace().for_each(|option| set("routers", &name, option));

        let names: Vec<String> =
            (0..self.pick(&[0, 1, 1, 2, 3])).map(|position| format!("{name}-{position}")).collect();
        for middleware in &names {
            let options =
                self.pick_label(&MIDDLEWARES).replace("AUTH", &format!("http://127.0.0.1:{}", self.backends.auth));
            options.split(' ').for_each(|option| set("middlewares", middleware, option));
        }
        if names.len() > 1 && self.random.random_bool(0.3) {
            set("middlewares", &name, &format!("chain.middlewares={}", names.join(",")));
            set("routers", &name, &format!("middlewares={name}@docker"));
        } else if !names.is_empty() {
            set("routers", &name, &format!("middlewares={}", names.join(", ")));
        }
        let backends = self.backends;
        let (port, scheme) =
            if self.random.random_bool(0.2) { (backends.tls, "https") } else { (self.pick(&backends.plain), "http") };
        set("services", &name, &format!("loadbalancer.server.port={port}"));
        set("services", &name, &format!("loadbalancer.server.scheme={scheme}"));
        if self.random.random_bool(0.1) {
            set("services", &name, "loadbalancer.passhostheader=false");
        }
        (name, all)
    }

    fn request(&mut self) -> Request {
        let others = ["www.a.test", "B.test", "c.test:8443", "unknown.test", "ended.test", "passed.test"];
        let host = if self.random.random_bool(0.15) { self.pick(&others) } else { self.pick(&HOSTS) };
        let method = self.pick(&["GET", "GET", "GET", "POST", "POST", "HEAD", "OPTIONS"]);
        let mut headers = Vec::from_iter((method == "OPTIONS").then_some("Access-Control-Request-Method: PUT"));
        for group in HEADERS {
            if self.random.random_bool(0.45) {
                headers.push(self.pick(group));
            }
        }
        let (is_tls, target) = (self.random.random_bool(0.65), self.pick(&TARGETS).into());
        let body_bytes = if method == "POST" { self.pick(&[0, 50, 200]) } else { 0 };
        Request { is_tls, method, host: host.into(), target, headers, body_bytes }
    }
}

//! Imports the objects of Traefik's file provider, and those in the labels of Traefik's own service.
//!
//! Options are copied even if the ingress lacks them. The server then disables the routers that depend on them.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::ingress::IngressSettings;

use super::installation::Installation;
use super::tree::Tree;

const KINDS: [&str; 8] = [
    "http.routers",
    "http.middlewares",
    "http.services",
    "http.serversTransports",
    "tcp.routers",
    "tcp.middlewares",
    "tcp.services",
    "tls.options",
];
/// TLS options that do not decide who can connect. The proxy offers TLS 1.2 and 1.3 with modern ciphers.
const TLS_PREFERENCES: [&str; 6] =
    ["cipherSuites", "curvePreferences", "preferServerCipherSuites", "alpnProtocols", "sniStrict", "maxVersion"];

struct Import<'a> {
    installation: &'a Installation,
    notes: &'a mut Vec<String>,
    /// By kind and name.
    objects: BTreeMap<(&'static str, String), Tree>,
    domains: BTreeSet<String>,
    resolvers: Vec<String>,
}

/// `authorities` are the `rootCAs` of the static configuration. Returns the resolvers that routers name.
pub fn convert(
    installation: &Installation,
    files: Vec<Tree>,
    authorities: &[String],
    settings: &mut IngressSettings,
    notes: &mut Vec<String>,
) -> Vec<String> {
    let mut import =
        Import { installation, notes, objects: BTreeMap::new(), domains: BTreeSet::new(), resolvers: Vec::new() };
    for file in files {
        import.file(file);
    }
    import.own_labels();
    if !authorities.is_empty() {
        let mut transport = Tree::default();
        authorities.iter().for_each(|authority| transport.push("rootCAs", authority));
        import.add("http.serversTransports", "default@internal".into(), transport);
    }
    settings.definitions.clear();
    for ((kind, name), object) in import.objects {
        let pairs = object.into_pairs().into_iter();
        settings.definitions.extend(pairs.map(|(key, value)| (format!("{kind}.{name}.{key}"), value)));
    }
    import.domains.extend(std::mem::take(&mut settings.tls_domains));
    settings.tls_domains = import.domains.into_iter().collect();
    import.resolvers
}

fn is_internal(router: &Tree) -> bool {
    router.get("service").is_some_and(|name| name.ends_with("@internal") && name != "noop@internal")
}

impl Import<'_> {
    fn file(&mut self, mut file: Tree) {
        for kind in KINDS {
            file.take(kind);
            for (name, object) in file.children(kind) {
                self.add(kind, name, object);
            }
        }
        self.domains.extend(file.domains("tls.stores.default.defaultGeneratedCert.domain"));
        self.resolvers.extend(file.take("tls.stores.default.defaultGeneratedCert.resolver"));
        if [file.discard("tls.certificates"), file.discard("tls.stores")].contains(&true) {
            self.notes.push("the certificates of the file provider: add each one with `remuda cert add`".into());
        }
        let section = |key: &str| key.split(['.', '[']).take(2).collect::<Vec<_>>().join(".");
        let sections: BTreeSet<String> = file.keys().filter(|key| key.contains('.')).map(section).collect();
        self.notes
            .extend(sections.iter().map(|key| format!("{key} of the file provider: the ingress has no such objects")));
    }

    /// These labels disappear with Traefik's service. Other stacks use its middlewares, its redirects and the certificates
    /// that its routers order.
    fn own_labels(&mut self) {
        let Some(service) = &self.installation.service else { return };
        let mut labels = Tree::default();
        service.labels.iter().chain(&service.service_labels).for_each(|(key, value)| labels.push(key, value));
        let mut redirects = Vec::new();
        for (name, object) in labels.children("traefik.http.middlewares") {
            if object.has_section("redirectScheme") || object.has_section("redirectRegex") {
                redirects.push(name.clone());
            }
            self.add("http.middlewares", format!("{name}@docker"), object);
        }
        let routers = labels.children("traefik.http.routers");
        let dashboards: Vec<String> = routers
            .iter()
            .filter(|(_, one)| is_internal(one))
            .filter_map(|(_, one)| one.get("rule").map(str::to_owned))
            .collect();
        for (name, mut router) in routers {
            let names = router.list("middlewares");
            let bare = |name: &String| name.trim_end_matches("@docker").trim_end_matches("@swarm").to_owned();
            let is_dashboard = router.get("rule").is_some_and(|rule| dashboards.iter().any(|own| own == rule));
            if is_dashboard || !names.iter().any(|name| redirects.contains(&bare(name))) {
                self.skip_router(&name, router);
                continue;
            }
            let qualified = |name: &String| if name.contains('@') { name.clone() } else { format!("{name}@docker") };
            router.push("middlewares", &names.iter().map(qualified).collect::<Vec<_>>().join(","));
            router.take("service");
            router.push("service", "noop@internal");
            self.add("http.routers", name, router);
        }
    }

    fn skip_router(&mut self, name: &str, mut router: Tree) {
        self.notes.push(format!("router {name}: it leads to Traefik itself"));
        if let Some(resolver) = router.take("tls.certResolver") {
            self.resolvers.push(resolver);
            self.domains.extend(router.domains("tls.domains"));
        }
    }

    fn add(&mut self, kind: &'static str, name: String, mut object: Tree) {
        if self.objects.contains_key(&(kind, name.clone())) {
            if kind != "tls.options" || !object.has_section("clientAuth") {
                return self.notes.push(format!("{kind}.{name}: only its first definition is used"));
            }
            self.notes.push(format!("{kind}.{name}: only its definition with `clientAuth` is used"));
        }
        match kind {
            "http.routers" if is_internal(&object) => return self.skip_router(&name, object),
            "http.routers" | "tcp.routers" => self.resolvers.extend(object.get("tls.certResolver").map(str::to_owned)),
            "http.middlewares" => self.inline_files(&mut object),
            "http.serversTransports" => {
                for (index, authority) in object.list("rootCAs").into_iter().enumerate() {
                    object.push(format!("rootCAs[{index}]"), &self.content(authority));
                }
                // An object exists only through its options.
                if object.is_empty() {
                    object.push("insecureSkipVerify", "false");
                }
            }
            "tls.options" => {
                for key in TLS_PREFERENCES.into_iter().filter(|key| object.discard(key)) {
                    self.notes.push(format!("tls.options.{name}.{key}: the proxy has one set of TLS parameters"));
                }
                if object.is_empty() {
                    object.push("minVersion", "VersionTLS12");
                }
                if object.has_section("clientAuth") || object.get("minVersion") == Some("VersionTLS13") {
                    self.notes.push(format!(
                        "tls.options.{name}: routers that need client certificates or TLS 1.3 are disabled"
                    ));
                }
            }
            _ => {}
        }
        self.objects.insert((kind, name), object);
    }

    /// The proxy has no files, so their content becomes a part of the definition.
    fn inline_files(&self, middleware: &mut Tree) {
        if let Some(authority) = middleware.take("forwardAuth.tls.ca") {
            middleware.push("forwardAuth.tls.ca", &self.content(authority));
        }
        let Some(text) = middleware.get("basicAuth.usersFile").and_then(|path| self.installation.file(path)) else {
            return;
        };
        middleware.take("basicAuth.usersFile");
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let users: Vec<String> = lines.map(str::to_owned).chain(middleware.list("basicAuth.users")).collect();
        middleware.push("basicAuth.users", &users.join(","));
    }

    /// PEM text stays as it is, and so does the path of a file that is not on this machine.
    fn content(&self, text_or_path: String) -> String {
        self.installation.file(&text_or_path).unwrap_or(text_or_path)
    }
}

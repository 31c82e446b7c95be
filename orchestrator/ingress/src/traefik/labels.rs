//! Groups the Traefik labels of one service, or the imported definitions, by the object that they describe.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use remuda_api::ingress::IngressSettings;
use remuda_api::spec::ServiceSpec;
use remuda_decide::network::targets::enables_traefik;

use crate::index::Kind;

/// The name under which the rules of Traefik v1 are reported.
const V1_ROUTE: &str = "frontend";

#[derive(Debug, Default)]
pub(super) struct Labels<'a> {
    objects: BTreeMap<Kind, BTreeMap<&'a str, Options<'a>>>,
    /// UDP routers, and routes in the labels of Traefik v1, each with the reason why it is not supported.
    pub unsupported: BTreeMap<&'a str, &'static str>,
    /// A label under `traefik.http.` or `traefik.tcp.` that describes no known object.
    pub malformed: Option<&'a str>,
}

/// The options of one object. Reading an option removes it, so that the rest can be reported.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Options<'a>(BTreeMap<String, &'a str>);

impl<'a> Labels<'a> {
    /// None if the ingress does not read them. Service labels override container labels.
    pub fn of(spec: &'a ServiceSpec, settings: &IngressSettings) -> Option<Labels<'a>> {
        if !enables_traefik(spec, settings.exposed_by_default) {
            return None;
        }
        let mut labels = Labels::default();
        for (label, value) in spec.labels.iter().chain(&spec.service_labels) {
            let key = label.split_once('.').filter(|(first, _)| first.eq_ignore_ascii_case("traefik")).unzip().1;
            if key.is_some_and(|key| !labels.insert(key, value, false)) {
                labels.malformed = Some(label);
            }
        }
        // Many files have the labels of both generations, and each Traefik reads only its own.
        if !labels.objects.is_empty() {
            labels.unsupported.remove(V1_ROUTE);
        }
        Some(labels)
    }

    /// The keys of `definitions` lack the prefix `traefik.`.
    pub fn of_file(definitions: &'a BTreeMap<String, String>) -> Labels<'a> {
        let mut labels = Labels::default();
        for (key, value) in definitions {
            if !labels.insert(key, value, true) {
                labels.malformed = Some(key);
            }
        }
        labels
    }

    pub fn all(&self, kind: Kind) -> impl Iterator<Item = (&'a str, &Options<'a>)> {
        self.objects.get(&kind).into_iter().flatten().map(|(name, options)| (*name, options))
    }

    pub fn get(&self, kind: Kind, name: &str) -> Option<Options<'a>> {
        self.objects.get(&kind)?.get(name).cloned()
    }

    /// Returns false if the key is malformed.
    fn insert(&mut self, key: &'a str, value: &'a str, is_file: bool) -> bool {
        let (parts, lower) = (key.splitn(4, '.').collect::<Vec<_>>(), key.to_ascii_lowercase());
        let kind = match lower.splitn(4, '.').collect::<Vec<_>>()[..] {
            ["http", "routers", _, _] => Kind::Router,
            ["http", "services", _, _] => Kind::Service,
            ["http", "middlewares", _, _] => Kind::Middleware,
            ["tcp", "routers", _, _] => Kind::TcpRouter,
            ["tcp", "services", _, _] => Kind::TcpService,
            ["tcp", "middlewares", _, _] => Kind::TcpMiddleware,
            ["http", "serverstransports", _, _] if is_file => Kind::Transport,
            ["tls", "options", _, _] if is_file => Kind::TlsOptions,
            ["http" | "tcp", ..] => return false,
            _ if is_file => return false,
            ["udp", "routers", _, _] => {
                self.unsupported.insert(parts[2], "UDP routers are not supported: publish the port instead");
                return true;
            }
            ["frontend", "rule"] | [_, "frontend", "rule"] => {
                self.unsupported.insert(V1_ROUTE, "the labels of Traefik v1 are not supported: use `x-remuda.http`");
                return true;
            }
            _ => return true,
        };
        let options = self.objects.entry(kind).or_default().entry(parts[2]).or_default();
        options.0.insert(parts[3].to_ascii_lowercase(), value.trim());
        true
    }
}

/// The value of `traefik.enable`, if it is not a boolean.
pub(crate) fn invalid_switch(spec: &ServiceSpec) -> Option<&str> {
    let mut all = spec.labels.iter().chain(&spec.service_labels);
    let (_, value) = all.rfind(|(key, _)| key.eq_ignore_ascii_case("traefik.enable"))?;
    boolean(value).is_none().then_some(value.as_str())
}

/// Go's `strconv.ParseBool`, which Traefik uses.
fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}

impl<'a> Options<'a> {
    pub fn text(&mut self, key: &str) -> Option<&'a str> {
        self.0.remove(key)
    }

    pub fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub fn flag(&mut self, key: &str) -> Result<Option<bool>, String> {
        let parse = |text| boolean(text).ok_or_else(|| format!("`{key}` must be true or false, not {text:?}"));
        self.text(key).map(parse).transpose()
    }

    pub fn is_set(&mut self, key: &str) -> Result<bool, String> {
        Ok(self.flag(key)? == Some(true))
    }

    pub fn number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, String> {
        let parse = |text: &str| text.parse().map_err(|_| format!("{text:?} is not a valid number for `{key}`"));
        self.text(key).map(parse).transpose()
    }

    /// A duration such as `1m30s`, or a number of seconds.
    pub fn duration_ms(&mut self, key: &str) -> Result<Option<u64>, String> {
        let parse = |text: &str| {
            let parsed = text.parse().map(Duration::from_secs).or_else(|_| remuda_api::units::parse_duration(text));
            let parsed = parsed.map_err(|_| format!("{text:?} is not a period such as 1s or 1m"))?;
            Ok(u64::try_from(parsed.as_millis()).unwrap_or(u64::MAX))
        };
        self.text(key).map(parse).transpose()
    }

    /// A comma-separated list, or the items `key[0]`, `key[1]` and so on, which can contain commas.
    pub fn list(&mut self, key: &str) -> Vec<&'a str> {
        let mut items: Vec<&str> = self.text(key).unwrap_or_default().split(',').map(str::trim).collect();
        items.extend((0..).map_while(|index| self.text(&format!("{key}[{index}]"))));
        items.retain(|item| !item.is_empty());
        items
    }

    pub fn owned(&mut self, key: &str) -> Option<String> {
        self.text(key).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    pub fn owned_list(&mut self, key: &str) -> Vec<String> {
        self.list(key).into_iter().map(str::to_owned).collect()
    }

    /// Removes the objects `key[0]`, `key[1]` and so on. The numbers can have gaps.
    pub fn objects(&mut self, key: &str) -> Vec<Options<'a>> {
        let (mut objects, start) = (Vec::new(), format!("{key}["));
        let prefix = |own: &String| Some(own[..own.find("].").filter(|_| own.starts_with(&start))? + 2].to_owned());
        while let Some(prefix) = self.0.keys().find_map(prefix) {
            objects.push(self.section(&prefix));
        }
        objects
    }

    /// Removes the option `key` and all below it. Returns whether there was one.
    pub fn discard(&mut self, key: &str) -> bool {
        let has_more = [".", "["].map(|next| self.section(&format!("{key}{next}")).first_key().is_some());
        self.text(key).is_some() || has_more.contains(&true)
    }

    /// Removes the options whose keys start with `prefix`, and returns them without it.
    pub fn section(&mut self, prefix: &str) -> Options<'a> {
        let inside = self.0.extract_if(.., |key, _| key.starts_with(prefix));
        Options(inside.map(|(key, value)| (key[prefix.len()..].to_owned(), value)).collect())
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn first_key(&self) -> Option<&str> {
        self.0.keys().next().map(String::as_str)
    }

    pub fn into_map(self) -> BTreeMap<String, String> {
        self.0.into_iter().map(|(key, value)| (key, value.to_owned())).collect()
    }

    /// Fails if an option has not been read.
    pub fn finish(self) -> Result<(), String> {
        self.first_key().map_or(Ok(()), |key| Err(format!("the option {key:?} is not supported")))
    }
}

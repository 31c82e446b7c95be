//! Groups the Traefik labels of one service by router, service and middleware.

use std::collections::BTreeMap;
use std::str::FromStr;

use remuda_api::spec::ServiceSpec;

use crate::index::Kind;

#[derive(Debug, Default)]
pub(super) struct Labels<'a> {
    pub routers: BTreeMap<&'a str, Options<'a>>,
    pub services: BTreeMap<&'a str, Options<'a>>,
    pub middlewares: BTreeMap<&'a str, Options<'a>>,
    /// TCP and UDP routers, and routes in the labels of Traefik v1, each with the reason why it is not supported.
    pub unsupported: BTreeMap<&'a str, &'static str>,
    /// A label under `traefik.http.` that is none of the above.
    pub malformed: Option<&'a str>,
}

/// The options of one object. Reading an option removes it, so that the rest can be reported.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Options<'a>(BTreeMap<String, &'a str>);

impl<'a> Labels<'a> {
    /// None unless the service has `traefik.enable=true`. Service labels override container labels.
    pub fn of(spec: &'a ServiceSpec) -> Option<Labels<'a>> {
        let all = || spec.labels.iter().chain(&spec.service_labels);
        let (_, enable) = all().rfind(|(key, _)| key.eq_ignore_ascii_case("traefik.enable"))?;
        if boolean(enable) != Some(true) {
            return None;
        }
        let mut labels = Labels::default();
        all().for_each(|(key, value)| labels.insert(key, value));
        Some(labels)
    }

    pub fn definitions(&self, kind: Kind) -> &BTreeMap<&'a str, Options<'a>> {
        match kind {
            Kind::Service => &self.services,
            Kind::Middleware => &self.middlewares,
        }
    }

    fn insert(&mut self, key: &'a str, value: &'a str) {
        let (parts, lower) = (key.splitn(5, '.').collect::<Vec<_>>(), key.to_ascii_lowercase());
        let objects = match lower.splitn(5, '.').collect::<Vec<_>>()[..] {
            ["traefik", "http", "routers", _, _] => &mut self.routers,
            ["traefik", "http", "services", _, _] => &mut self.services,
            ["traefik", "http", "middlewares", _, _] => &mut self.middlewares,
            ["traefik", "http", ..] => return self.malformed = Some(key),
            ["traefik", "tcp" | "udp", "routers", _, _] => {
                self.unsupported.insert(parts[3], "TCP and UDP routers are not supported: publish the port instead");
                return;
            }
            ["traefik", "frontend", "rule"] | ["traefik", _, "frontend", "rule"] => {
                self.unsupported.insert("frontend", "the labels of Traefik v1 are not supported: use `x-remuda.http`");
                return;
            }
            _ => return,
        };
        objects.entry(parts[3]).or_default().0.insert(parts[4].to_ascii_lowercase(), value.trim());
    }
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

    /// A comma-separated list.
    pub fn list(&mut self, key: &str) -> Vec<&'a str> {
        self.text(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    /// Removes the options whose keys start with `prefix`, and returns them without it.
    pub fn section(&mut self, prefix: &str) -> Options<'a> {
        let inside = self.0.extract_if(.., |key, _| key.starts_with(prefix));
        Options(inside.map(|(key, value)| (key[prefix.len()..].to_owned(), value)).collect())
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

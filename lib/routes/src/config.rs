//! The configuration of one proxy, and the changes that turn one configuration into another.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::{Route, is_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    pub settings: Settings,
    /// By [`Route::name`].
    pub routes: BTreeMap<String, Route>,
    pub upstreams: BTreeMap<String, Upstream>,
    pub certificates: BTreeMap<String, Certificate>,
    /// Responses to ACME HTTP-01 challenges: the key authorization of each token.
    pub challenges: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The address to bind for each public port. `[::]` also accepts IPv4.
    pub listeners: BTreeMap<u16, SocketAddr>,
    /// Clients whose forwarding headers are kept, such as a load balancer in front of the fleet.
    pub trusted_proxies: Vec<IpNetwork>,
    /// Logs every request. Rejections and backend failures are logged in any case.
    pub access_log: bool,
}

/// The backends of one or more routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upstream {
    pub backends: Vec<Backend>,
    #[serde(skip_serializing_if = "is_default")]
    pub protocol: BackendProtocol,
    /// The addresses among `backends` that accept a connection only after a container has started.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sleeping: Vec<std::net::IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    pub address: SocketAddr,
    /// The share of requests. A backend with weight 0 receives only clients whose sticky cookie names it.
    pub weight: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendProtocol {
    /// HTTP/1.1, except that gRPC requests use HTTP/2.
    #[default]
    Http,
    /// HTTP/2 without TLS, except that WebSocket requests use HTTP/1.1.
    H2c,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The names to serve it for. `*.example.com` covers one label. If two certificates list a name, the first wins.
    pub hosts: Vec<String>,
    pub chain_pem: String,
    pub key_pem: String,
    /// Also serves clients that send no name, or one without a certificate.
    pub is_default: bool,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// The new value of each key that changed. `None` removes the key.
pub type Changes<T> = BTreeMap<String, Option<T>>;

/// The difference between two configurations. A proxy applies it as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    /// Removes everything that this update does not list.
    pub is_complete: bool,
    pub settings: Settings,
    pub routes: Changes<Route>,
    pub upstreams: Changes<Upstream>,
    pub certificates: Changes<Certificate>,
    pub challenges: Changes<String>,
}

/// The keys of a configuration whose values may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Touched {
    pub routes: BTreeSet<String>,
    pub upstreams: BTreeSet<String>,
    pub certificates: BTreeSet<String>,
    pub challenges: BTreeSet<String>,
}

impl Touched {
    pub fn extend(&mut self, other: &Touched) {
        self.routes.extend(other.routes.iter().cloned());
        self.upstreams.extend(other.upstreams.iter().cloned());
        self.certificates.extend(other.certificates.iter().cloned());
        self.challenges.extend(other.challenges.iter().cloned());
    }
}

impl Update {
    /// Like [`Update::between`], for configurations that differ only in their settings and at the keys in `touched`.
    pub fn at(touched: &Touched, old: &Config, new: &Config) -> Update {
        Update {
            is_complete: false,
            settings: new.settings.clone(),
            routes: changes_at(&touched.routes, &old.routes, &new.routes),
            upstreams: changes_at(&touched.upstreams, &old.upstreams, &new.upstreams),
            certificates: changes_at(&touched.certificates, &old.certificates, &new.certificates),
            challenges: changes_at(&touched.challenges, &old.challenges, &new.challenges),
        }
    }

    /// The update that leads to `new` from `old`, or from any configuration if `old` is unknown.
    pub fn between(old: Option<&Config>, new: &Config) -> Update {
        let empty = Config::default();
        let base = old.unwrap_or(&empty);
        Update {
            is_complete: old.is_none(),
            settings: new.settings.clone(),
            routes: changes(&base.routes, &new.routes),
            upstreams: changes(&base.upstreams, &new.upstreams),
            certificates: changes(&base.certificates, &new.certificates),
            challenges: changes(&base.challenges, &new.challenges),
        }
    }
}

impl Config {
    pub fn apply(&mut self, update: Update) {
        if update.is_complete {
            *self = Config::default();
        }
        self.settings = update.settings;
        apply(&mut self.routes, update.routes);
        apply(&mut self.upstreams, update.upstreams);
        apply(&mut self.certificates, update.certificates);
        apply(&mut self.challenges, update.challenges);
    }
}

fn changes<T: Clone + PartialEq>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Changes<T> {
    let mut changes = Changes::new();
    let mut old = old.iter().peekable();
    for (key, value) in new {
        while let Some((removed, _)) = old.next_if(|(other, _)| *other < key) {
            changes.insert(removed.clone(), None);
        }
        if old.next_if(|(other, _)| *other == key).is_none_or(|(_, previous)| previous != value) {
            changes.insert(key.clone(), Some(value.clone()));
        }
    }
    changes.extend(old.map(|(removed, _)| (removed.clone(), None)));
    changes
}

fn changes_at<T: Clone + PartialEq>(
    keys: &BTreeSet<String>,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Changes<T> {
    let changed = keys.iter().filter(|key| old.get(*key) != new.get(*key));
    changed.map(|key| (key.clone(), new.get(key).cloned())).collect()
}

fn apply<T>(map: &mut BTreeMap<String, T>, changes: Changes<T>) {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}

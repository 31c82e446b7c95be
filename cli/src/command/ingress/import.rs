//! `remuda ingress enable --from-traefik`: converts the configuration of a Traefik installation to ingress settings.
//!
//! `installation` finds the files, and `tree` reads each format into one flat form. The other modules take the keys that
//! they know out of it. Whatever remains is reported, by key and never by value.

mod definitions;
mod entry_points;
mod installation;
mod resolvers;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeSet;
use std::path::PathBuf;

use remuda_api::ingress::IngressSettings;

use self::installation::Installation;
use self::tree::Tree;
use crate::common::failure::Failure;

/// Options that tell Traefik how to find containers or to report on itself, and which need no counterpart.
const IRRELEVANT: [&str; 4] = ["global", "log", "providers.providersThrottleDuration", "core.defaultRuleSyntax"];
const IRRELEVANT_TO_DOCKER: [&str; 9] = [
    "endpoint",
    "network",
    "watch",
    "swarmMode",
    "refreshSeconds",
    "swarmModeRefreshSeconds",
    "httpClientTimeout",
    "tls",
    "useBindPortIP",
];
/// Sections that are reported as a whole.
const REPLACED: [(&str, &str); 6] = [
    ("api", "the dashboard; use `remuda routes` or the web UI"),
    ("accessLog", "the access log has one format; read it with `remuda logs remuda-ingress`"),
    ("metrics", "each agent serves the metrics of its proxy"),
    ("tracing", "the proxy does not trace requests"),
    ("ping", "use `remuda ingress status`"),
    ("experimental", "routers that use a plugin are disabled"),
];

/// Replaces the entry points and definitions in `settings`, and those other settings that the files have. Returns what
/// could not be imported, one line each.
///
/// Any file of Traefik can require client certificates of all routers. So the import fails if one may be missing, unless
/// `allows_missing` is set.
pub fn apply(paths: &[PathBuf], allows_missing: bool, settings: &mut IngressSettings) -> Result<Vec<String>, Failure> {
    let (mut notes, mut missing, protected) = (Vec::new(), Vec::new(), client_authentication(settings));
    let (installation, mut options, dynamic) = Installation::read(paths, &mut notes, &mut missing)?;
    convert(&installation, &mut options, dynamic, settings, &mut notes).map_err(|error| {
        Failure::new(format!("cannot import Traefik's configuration: {error}")).advice("nothing was changed")
    })?;
    let kept = client_authentication(settings);
    let dropped = protected.difference(&kept);
    missing.extend(dropped.map(|name| format!("{name} required client certificates until now, and no longer does")));
    if !missing.is_empty() && !allows_missing {
        return Err(Failure::new("files of Traefik may be missing, so routers could lose their client authentication")
            .details(missing)
            .advice(
                "pass each file with another --from-traefik, and add --allow-missing-files if no other file has \
                 `clientAuth` or an entry point's middlewares; nothing was changed",
            ));
    }
    notes.append(&mut missing);
    for (section, reason) in REPLACED {
        if options.discard(section) {
            notes.push(format!("{section}: {reason}"));
        }
    }
    for section in IRRELEVANT {
        options.discard(section);
    }
    let keys: BTreeSet<&str> = options.keys().map(|key| key.split('[').next().unwrap_or(key)).collect();
    notes.extend(keys.into_iter().map(|key| format!("{key}: the ingress has no such setting")));
    Ok(notes)
}

/// The TLS options that have `clientAuth`.
fn client_authentication(settings: &IngressSettings) -> BTreeSet<String> {
    let name = |key: &String| Some(key[..key.to_ascii_lowercase().find(".clientauth")?].to_owned());
    settings.definitions.keys().filter(|key| key.starts_with("tls.options.")).filter_map(name).collect()
}

fn convert(
    installation: &Installation,
    options: &mut Tree,
    dynamic: Vec<Tree>,
    settings: &mut IngressSettings,
    notes: &mut Vec<String>,
) -> Result<(), String> {
    (settings.default_tls, settings.require_resolver) = (false, true);
    let mut used_resolvers = entry_points::convert(installation, options, settings, notes)?;
    settings.skip_backend_verification = options.flag("serversTransport.insecureSkipVerify")?.unwrap_or(false);
    let authorities = options.list("serversTransport.rootCAs");
    used_resolvers.extend(definitions::convert(installation, dynamic, &authorities, settings, notes));
    resolvers::convert(installation, options, &used_resolvers, settings, notes)?;
    settings.exposed_by_default = providers(options, notes)?;
    Ok(())
}

/// Takes the options of the Docker and Swarm providers. Returns whether services without `traefik.enable` are exposed.
///
/// The ingress has one such setting and no constraints, so it exposes them only if Traefik exposed all of them.
fn providers(options: &mut Tree, notes: &mut Vec<String>) -> Result<bool, String> {
    let (mut exposing, mut is_restricted) = (Vec::new(), false);
    for provider in ["providers.docker", "providers.swarm"] {
        let (switch, mut own) = (options.flag(provider)?, options.section(provider));
        if switch.unwrap_or(!own.is_empty()) {
            match own.flag("exposedByDefault")? {
                Some(false) => is_restricted = true,
                Some(true) | None => exposing.push(provider),
            }
        }
        if own.take("constraints").is_some() {
            is_restricted = true;
            notes.push(format!("{provider}.constraints: all services with `traefik.enable=true` become public"));
        }
        if own.discard("defaultRule") {
            notes.push(format!("{provider}.defaultRule: each router needs its own `rule`"));
        }
        for key in IRRELEVANT_TO_DOCKER {
            own.discard(key);
        }
        options.restore(provider, own);
    }
    notes.extend(exposing.iter().filter(|_| is_restricted).map(|provider| {
        format!(
            "{provider}.exposedByDefault: it applied only to some services; give those `traefik.enable=true`, or pass \
             --exposed-by-default for all"
        )
    }));
    Ok(!exposing.is_empty() && !is_restricted)
}

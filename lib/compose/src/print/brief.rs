//! A printed stack without the settings that have their default value.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use remuda_api::blob::SECRETS_FOLDER;
use remuda_api::spec::StackSpec;
use serde_json::{Value, json};

use super::stack::print;
use super::text::to_yaml;
use crate::document::context::Context;
use crate::document::sources::{SourceFile, Sources};

/// The printed form of a service that sets only what is required.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    let required =
        json!({"image": "a", "healthcheck": {"test": ["CMD", "a"]}, "x-remuda": {"health_check": {"port": 1}}});
    let mut defaults = reprint("a", &json!({"services": {"a": required}})).unwrap_or_default()["services"]["a"].take();
    strip(&mut defaults, &required);
    defaults
});

/// Like [`print`], without defaults. A service is printed in full if its short form would have another meaning.
pub fn print_brief(spec: &StackSpec) -> Value {
    let full = print(spec);
    let mut brief = full.clone();
    entries(&mut brief, "services").for_each(|(_, service)| shorten(service));
    entries(&mut brief, "networks").for_each(|(_, network)| strip(network, &json!({"internal": false})));
    for ((key, printed), volume) in entries(&mut brief, "volumes").zip(spec.volumes.values()) {
        let name = volume.name.is_none().then(|| volume.full_name(&spec.name, key));
        strip(printed, &json!({"name": name, "driver": volume.driver.is_none().then_some("local")}));
    }
    let Some(meaning) = reprint(&spec.name, &brief) else { return full };
    for (name, service) in entries(&mut brief, "services") {
        if meaning["services"][name] != full["services"][name] {
            service.clone_from(&full["services"][name]);
        }
    }
    brief
}

/// Loads a file and prints it in full. None if it has errors.
fn reprint(stack: &str, file: &Value) -> Option<Value> {
    let (files, variables) = ([SourceFile { path: String::new(), text: to_yaml(file).ok()? }], BTreeMap::new());
    let sources = Sources::new(&files, &variables, stack);
    let mut context = Context::new(&sources);
    let (spec, _) = crate::stack::read(&mut context);
    (!context.report.has_problems()).then(|| print(&spec))
}

fn entries<'a>(map: &'a mut Value, key: &str) -> impl Iterator<Item = (&'a String, &'a mut Value)> {
    map.get_mut(key).and_then(Value::as_object_mut).into_iter().flatten()
}

fn items<'a>(map: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> {
    map.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}

fn shorten(service: &mut Value) {
    strip(service, &DEFAULTS);
    for port in items(service, "ports") {
        strip(port, &json!({"protocol": "tcp", "mode": "ingress"}));
        if *port == json!({"target": port["target"], "published": port["published"]}) {
            *port = format!("{}:{}", port["published"], port["target"]).into();
        }
    }
    for mount in items(service, "volumes") {
        strip(mount, &json!({"read_only": false}));
    }
    for (key, folder) in [("secrets", SECRETS_FOLDER), ("configs", "")] {
        for file in items(service, key) {
            let target = format!("{folder}/{}", file["source"].as_str().unwrap_or_default());
            strip(file, &json!({"target": target, "uid": 0, "gid": 0, "mode": "0444"}));
            if *file == json!({"source": file["source"]}) {
                *file = file["source"].take();
            }
        }
    }
}

/// Removes the entries that `defaults` has too, and the maps that this leaves empty.
fn strip(map: &mut Value, defaults: &Value) {
    let Value::Object(entries) = map else { return };
    entries.retain(|key, value| match defaults.get(key) {
        Some(default) if default == value => false,
        // A service that lists other networks is on `default` only if it lists that too.
        Some(default) if key != "networks" => {
            strip(value, default);
            *value != json!({})
        }
        _ => true,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(file: &Value) -> StackSpec {
        let files = [SourceFile { path: String::new(), text: file.to_string() }];
        crate::load(&Sources::new(&files, &BTreeMap::new(), "shop")).unwrap().spec
    }

    #[test]
    fn only_what_the_file_sets_is_printed() {
        let web = json!({"image": "web", "ports": ["8080:80"], "networks": {"back": null, "default": null},
            "deploy": {"replicas": 2}, "healthcheck": {"test": ["CMD", "ok"], "retries": 9}, "secrets": ["token"],
            "volumes": [{"type": "volume", "source": "data", "target": "/data"}]});
        let file = json!({"name": "shop", "services": {"db": {"image": "db"}, "web": web}, "networks": {"back": {}},
            "volumes": {"data": {}}, "secrets": {"token": {"name": "token", "external": true}}});
        assert_eq!(print_brief(&spec(&file)), file);
    }

    #[test]
    fn a_setting_stays_if_its_default_depends_on_another_one() {
        let waits = json!({"setup": {"condition": "service_completed_successfully"}});
        let services =
            json!({"setup": {"image": "a", "restart": "always"}, "web": {"image": "a", "depends_on": waits}});
        let given = spec(&json!({"services": services}));
        assert_eq!(print(&spec(&print_brief(&given))), print(&given));
    }
}

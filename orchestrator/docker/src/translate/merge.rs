//! The three-way merge of service specs, on their JSON form.

use serde_json::{Map, Value};

/// Lists whose order has a meaning. Clients reorder the others freely, which must not restart a container.
const ORDERED: [&str; 6] = ["command", "entrypoint", "argv", "dns", "dns_search", "spread"];

/// Applies the difference between `before` and `after` to `stored`. Null stands for an absent field.
pub(super) fn merge(key: &str, stored: &Value, before: &Value, after: &Value) -> Value {
    match (stored, before, after) {
        _ if before == after => stored.clone(),
        // It is an enum, whose variants have different fields.
        _ if key == "mode" => after.clone(),
        (Value::Object(stored), Value::Object(before), Value::Object(after)) => objects(stored, before, after),
        (Value::Array(_), ..) | (Value::Null, Value::Array(_), _) | (Value::Null, _, Value::Array(_))
            if !ORDERED.contains(&key) =>
        {
            sets(key, items(stored), items(before), items(after))
        }
        // An object with only defaults is omitted, but the stored one can have parts that Docker does not show.
        (Value::Object(stored), Value::Null, Value::Object(after)) => objects(stored, &Map::new(), after),
        (Value::Object(stored), Value::Object(before), Value::Null) if stored.contains_key("affinities") => {
            objects(stored, before, &Map::new())
        }
        _ => after.clone(),
    }
}

fn items(list: &Value) -> Vec<&Value> {
    list.as_array().into_iter().flatten().collect()
}

fn objects(stored: &Map<String, Value>, before: &Map<String, Value>, after: &Map<String, Value>) -> Value {
    let mut merged = stored.clone();
    for key in before.keys().chain(after.keys().filter(|key| !before.contains_key(*key))) {
        let [stored, before, after] = [stored, before, after].map(|fields| fields.get(key).unwrap_or(&Value::Null));
        if before == after {
            continue;
        }
        match merge(key, stored, before, after) {
            Value::Null => merged.shift_remove(key),
            value => merged.insert(key.clone(), value),
        };
    }
    Value::Object(merged)
}

fn sets(key: &str, stored: Vec<&Value>, mut before: Vec<&Value>, mut after: Vec<&Value>) -> Value {
    let mut merged = Vec::new();
    for item in stored {
        match (take_same(key, &mut before, item), take_same(key, &mut after, item)) {
            (Some(before), Some(after)) => merged.push(merge("", item, before, after)),
            (Some(_), None) => {}
            (None, after) => merged.push(after.unwrap_or(item).clone()),
        }
    }
    merged.extend(after.into_iter().filter(|item| !before.contains(item)).cloned());
    Value::Array(merged)
}

/// Removes the item of `list` that stands for the same port, mount, file or limit as `item`.
fn take_same<'v>(key: &str, list: &mut Vec<&'v Value>, item: &Value) -> Option<&'v Value> {
    let identity: &[&str] = match key {
        "ports" if item["auto_publish"] == true => &["target", "protocol", "auto_publish"],
        "ports" => &["target", "protocol", "auto_publish", "published"],
        "mounts" => &["kind", "target"],
        "secrets" | "configs" => &["target"],
        "ulimits" => &["name"],
        _ => &[],
    };
    let is_same = |other: &&Value| match identity {
        [] => *other == item,
        fields => fields.iter().all(|field| other[field] == item[field]),
    };
    list.iter().position(is_same).map(|at| list.remove(at))
}

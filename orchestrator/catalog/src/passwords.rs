//! Finds the passwords that an entry puts where every role can read them.

use remuda_api::catalog::CatalogQuestion;
use remuda_api::spec::StackSpec;

use crate::origin::Answers;

/// One warning for each answer to a `password` question that appears in `spec` outside its secrets.
pub(crate) fn exposed(questions: &[CatalogQuestion], answers: &Answers, spec: &StackSpec) -> Vec<String> {
    let configs = spec.configs.values().filter_map(|config| config.content.as_ref());
    let configs: Vec<_> = configs.map(|content| String::from_utf8_lossy(&content.0)).collect();
    let readable = serde_json::json!([spec.services, spec.volumes, configs]);
    let passwords = questions.iter().filter(|question| question.kind == "password").map(|question| &question.variable);
    let is_exposed = |variable: &&String| answers.get(*variable).is_some_and(|it| !it.is_empty() && has(&readable, it));
    let warning =
        |variable| format!("the entry does not keep {variable} in a secret, so the role read-only can read it");
    passwords.filter(is_exposed).map(warning).collect()
}

fn has(value: &serde_json::Value, text: &str) -> bool {
    let items = value.as_array().into_iter().flatten();
    let fields = value.as_object().into_iter().flat_map(|object| object.values());
    value.as_str().is_some_and(|own| own.contains(text)) || items.chain(fields).any(|inner| has(inner, text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_password_is_exposed_anywhere_but_in_a_secret() {
        let questions = [CatalogQuestion { variable: "PW".into(), kind: "password".into(), ..Default::default() }];
        let (answers, encoded) = (Answers::from([("PW".into(), "hunter2".into())]), json!({"content": "aHVudGVyMg=="}));
        for (section, entry, count) in [
            ("services", json!({"environment": {"URL": "db://ann:hunter2@db"}}), 1),
            ("services", json!({"command": ["--password", "hunter2"]}), 1),
            ("configs", encoded.clone(), 1),
            ("secrets", encoded, 0),
        ] {
            let spec = serde_json::from_value(json!({"name": "s", section: {"x": entry}})).unwrap();
            assert_eq!(exposed(&questions, &answers, &spec).len(), count, "{spec:?}");
        }
    }
}

//! JSON values printed as YAML for people to read.

use serde_json::Value;

use crate::common::escape;
use crate::common::failure::{Context, Failure};
use crate::output::listing::json;

/// The value as a YAML document that YAML 1.1 and 1.2 parsers read alike.
pub fn print(value: &Value) -> Result<String, Failure> {
    // Escapes only work inside double quotes, and the serializer cannot be made to quote a key. JSON is valid YAML.
    if has_unsafe_key(value) {
        return json(value).map(|text| escape::text(&text));
    }
    let text = remuda_compose::to_yaml(value).cannot("print YAML")?;
    Ok(escape::text(&text))
}

fn has_unsafe_key(value: &Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.iter().any(|(key, value)| key.contains(escape::is_unsafe) || has_unsafe_key(value))
        }
        Value::Array(items) => items.iter().any(has_unsafe_key),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn objects_lists_and_scalars_nest() {
        let value = json!({"name": "shop", "services": {"web": {"command": ["nginx", "-g"], "ports": [{"target": 80, "mode": "ingress"}]}}});
        let expected = "name: shop
services:
  web:
    command:
      - nginx
      - \"-g\"
    ports:
      - target: 80
        mode: ingress
";
        assert_eq!(print(&value).unwrap(), expected);
    }

    #[test]
    fn what_is_empty_stays_on_the_line_of_its_key() {
        let value =
            json!({"a": null, "b": [], "c": {}, "d": {"e": null}, "f": 0, "g": "", "h": [{}, [], [1, {"i": "j"}]]});
        let expected = "a: null\nb: []\nc: {}\nd:\n  e: null\nf: 0\ng: \"\"\nh:\n  - {}\n  - []\n  - - 1\n    - i: j\n";
        assert_eq!(print(&value).unwrap(), expected);
        assert_eq!(print(&json!({})).unwrap(), "{}\n");
    }

    #[test]
    fn words_that_yaml_would_misread_are_quoted() {
        let words = ["yes", "No", "1.5", "1e3", "~", "a: b", "# c", "- d", "", "null", "n", "0x10", "a\nb"];
        for word in words.into_iter().chain(["no", "off", "1.0", "22:22", "010", "2026-01-01", "<<", "=", " a\n\n"]) {
            let quoted = json!(word).to_string();
            assert_eq!(print(&json!([word])).unwrap(), format!("- {quoted}\n"));
        }
        assert_eq!(print(&json!({"no": 1, "22:22": 2})).unwrap(), "\"no\": 1\n\"22:22\": 2\n");
        assert_eq!(print(&json!(["/usr/sbin/nginx", "redis-6.2"])).unwrap(), "- /usr/sbin/nginx\n- redis-6.2\n");
    }

    #[test]
    fn control_characters_are_escaped_and_read_back_unchanged() {
        let text = "a\x1b\x7f\u{85}\u{9b}\u{202e}\u{2028}\t\r\nb\\";
        for value in [json!({"key": [text]}), json!({"a\u{202e}": text})] {
            let printed = print(&value).unwrap();
            assert!(!printed.contains(|c| c != '\n' && escape::is_unsafe(c)), "{printed:?}");
            assert_eq!(serde_saphyr::from_str::<Value>(&printed).unwrap(), value);
        }
    }
}

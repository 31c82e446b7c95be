//! The reader for the `acme.json` of Traefik 2 and 3. Its errors never quote the file, which contains keys.

use std::collections::BTreeMap;

use remuda_api::blob::Content;
use remuda_api::ingress::CertificateUpload;
use serde::Deserialize;
use serde_json::Value;

/// The certificates of these resolvers, or of all, each under a label that locates it in the file.
pub fn certificates(bytes: &[u8], only: &[String]) -> Result<BTreeMap<String, CertificateUpload>, String> {
    let file: Value = serde_json::from_slice(bytes).map_err(|error| format!("it is not valid JSON: {error}"))?;
    let resolvers = file.as_object().ok_or("it is not Traefik's acme.json")?;
    if resolvers.get("Certificates").is_some_and(|list| !list.is_object()) {
        return Err("it has the format of Traefik 1: convert it with traefik-migration-tool".into());
    }
    if let Some(name) = only.iter().find(|name| !resolvers.contains_key(*name)) {
        let names = resolvers.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        return Err(format!("it has no resolver {name:?}, only: {names}"));
    }
    let mut found = BTreeMap::new();
    for (name, resolver) in resolvers.iter().filter(|(name, _)| only.is_empty() || only.contains(name)) {
        let entries = match resolver.get("Certificates") {
            Some(Value::Array(entries)) => entries.as_slice(),
            Some(Value::Null) => &[],
            _ => return Err(format!("resolver {name:?} has no list `Certificates`")),
        };
        for (index, entry) in entries.iter().enumerate() {
            let domain = entry["domain"]["main"].as_str().unwrap_or("no domain");
            let label = format!("certificate {} of resolver {name} ({domain})", index + 1);
            let field = |field: &str| {
                let content = Content::deserialize(&entry[field]).ok().filter(|content| !content.0.is_empty());
                content.ok_or_else(|| format!("{label}: `{field}` is missing or is not Base64"))
            };
            let chain_pem = String::from_utf8_lossy(&field("certificate")?.0).into_owned();
            let upload = CertificateUpload { chain_pem, key_pem: field("key")? };
            found.insert(label, upload);
        }
    }
    if found.is_empty() { Err("it contains no certificates".into()) } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"{"unused": {"Account": null, "Certificates": null},
        "dns": {"Certificates": [{"domain": {"main": "a.test"}, "certificate": "Y2hhaW4=", "key": "a2V5"}]},
        "http": {"Certificates": [{"domain": {"main": "a.test"}, "certificate": "Y2hhaW4=", "key": "hunter2!"}]}}"#;

    #[test]
    fn a_resolver_can_be_selected() {
        let found = certificates(FILE.as_bytes(), &["dns".into(), "unused".into()]).unwrap();
        let upload = CertificateUpload { chain_pem: "chain".into(), key_pem: Content(b"key".to_vec()) };
        assert_eq!(found, [("certificate 1 of resolver dns (a.test)".to_owned(), upload)].into());
        assert!(certificates(FILE.as_bytes(), &["other".into()]).unwrap_err().contains("no resolver \"other\""));
    }

    #[test]
    fn an_error_names_the_place_and_quotes_nothing() {
        for (text, expected) in [
            (FILE, "certificate 1 of resolver http (a.test): `key` is missing or is not Base64"),
            (&FILE[..FILE.len() - 6], "not valid JSON"),
            ("", "not valid JSON"),
            ("\"hunter2\"", "not Traefik's"),
            ("{}", "no certificates"),
            (r#"{"le": "hunter2"}"#, "no list"),
            (r#"{"le": {"Certificates": [7]}}"#, "`certificate` is missing"),
            (r#"{"Account": {}, "Certificates": []}"#, "Traefik 1"),
        ] {
            let error = certificates(text.as_bytes(), &[]).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}

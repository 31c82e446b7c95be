//! Any text as a Traefik rule, with a URL after a newline. Nothing panics, an accepted rule makes a valid route that can
//! be stored, and a normalised path stays the same when it is normalised again.
#![no_main]

use libfuzzer_sys::fuzz_target;
use remuda_routes::{EntryPoint, Matcher, Route, path, traefik};

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    let (rule, target) = text.split_once('\n').unwrap_or((&text, "/"));
    if let Ok(first) = path::normalize(target) {
        assert_eq!(path::normalize(&first.forwarded).as_ref(), Ok(&first));
    }
    let Ok(rule) = traefik::parse(rule) else { return };
    assert!(!rule.claims().is_empty());
    let route = Route { name: "fuzz".into(), entry_points: vec![EntryPoint::HTTP], rule, ..Route::default() };
    assert!(route.validate().is_ok() || route.rule.to_string().contains("ALPN("));
    let stored = serde_json::to_string(&route).expect("a route can be written");
    assert_eq!(serde_json::from_str::<Route>(&stored).expect("a stored route can be read"), route);
    if let Ok(explanation) = Matcher::explain_url(&[route], &format!("http://a.test{target}")) {
        assert_eq!(explanation.route.is_some(), explanation.candidates.iter().any(|candidate| candidate.is_match));
    }
});

//! The secrets of the test, the places where each belongs, and the search for them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

/// What was found somewhere, such as `file h2/log` or `read-only GET /v1/events`.
pub struct Place {
    pub name: String,
    pub content: Vec<u8>,
}

struct Marker {
    kind: String,
    value: String,
    /// Parts of the names of the places that may have it. It must be in one of them, which shows that the search works.
    homes: &'static [&'static str],
}

#[derive(Default)]
pub struct Markers(Vec<Marker>);

impl Markers {
    /// A new secret that may appear nowhere.
    pub fn secret(&mut self, kind: &str) -> String {
        self.with_homes(kind, &[])
    }

    pub fn with_homes(&mut self, kind: &str, homes: &'static [&'static str]) -> String {
        self.add(kind, &format!("marker{:02}x{:016x}", self.0.len(), rand::random::<u64>()), homes)
    }

    /// Adds a secret that the fleet has generated.
    pub fn add(&mut self, kind: &str, value: &str, homes: &'static [&'static str]) -> String {
        assert!(value.trim().len() >= 16, "the {kind} is `{value}`");
        self.0.push(Marker { kind: kind.into(), value: value.trim().into(), homes });
        value.trim().into()
    }

    pub fn misplaced(&self, places: &[Place]) -> Vec<String> {
        let texts: Vec<_> = places.iter().map(|place| (&place.name, String::from_utf8_lossy(&place.content))).collect();
        let mut faults = Vec::new();
        for Marker { kind, value, homes } in &self.0 {
            let forms = encodings(value.as_bytes());
            let found = texts.iter().filter(|(_, text)| forms.iter().any(|form| text.contains(form)));
            let is_home = |name: &&String| homes.iter().any(|home| name.contains(home));
            let (at_home, elsewhere): (Vec<_>, Vec<_>) = found.map(|(name, _)| *name).partition(is_home);
            faults.extend(elsewhere.iter().map(|name| format!("the {kind} is in {name}")));
            faults.extend((at_home.is_empty() && !homes.is_empty()).then(|| format!("the {kind} was not found")));
        }
        faults
    }
}

/// The text, its hex digits, its bytes as a JSON array, and its base64 at each of the three alignments.
fn encodings(value: &[u8]) -> Vec<String> {
    let base64 = |skipped: usize| STANDARD_NO_PAD.encode(&value[skipped..][..(value.len() - skipped) / 3 * 3]);
    let hex = value.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let array = value.iter().map(u8::to_string).collect::<Vec<_>>().join(",");
    vec![String::from_utf8_lossy(value).into_owned(), hex, array, base64(0), base64(1), base64(2)]
}

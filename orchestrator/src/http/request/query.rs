//! Query strings: repeated keys allowed, unknown ones refused, like fields of a body.

use http::StatusCode;
use http::request::Parts;
use remuda_api::environment::HEADER;
use remuda_api::moment;
use remuda_api::resource::FieldError;
use serde::de::DeserializeOwned;

use super::problem::Refusal;

/// The pairs of a request's query string, decoded, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    path: String,
    pairs: Vec<(String, String)>,
}

impl<S: Send + Sync> axum::extract::FromRequestParts<S> for Query {
    type Rejection = Refusal;
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Refusal> {
        let query = Query::parse(parts.uri.query().unwrap_or(""))?;
        Ok(Query { path: parts.uri.path().to_owned(), ..query })
    }
}

impl Query {
    fn parse(text: &str) -> Result<Query, Refusal> {
        let parts = text.split('&').filter(|part| !part.is_empty());
        let pairs = parts.map(|part| {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            Some((decode(key)?, decode(value)?))
        });
        let pairs = pairs.collect::<Option<_>>();
        let fault = || Refusal::new(StatusCode::BAD_REQUEST, "the query string is not percent-encoded UTF-8");
        pairs.map(|pairs| Query { path: String::new(), pairs }).ok_or_else(fault)
    }

    /// The query of a request, without the pairs that are not percent-encoded UTF-8.
    pub fn lenient(uri: &http::Uri) -> Query {
        let parts = uri.query().unwrap_or("").split('&').filter_map(|part| Query::parse(part).ok());
        Query { path: uri.path().to_owned(), pairs: parts.flat_map(|part| part.pairs).collect() }
    }

    /// Refuses keys other than these, all at once.
    pub fn only(self, known: &[&str]) -> Result<Query, Refusal> {
        let strange =
            self.pairs.iter().map(|(key, _)| key).filter(|key| *key != HEADER && !known.contains(&key.as_str()));
        let errors: Vec<FieldError> = strange
            .map(|key| FieldError {
                field: key.clone(),
                message: format!("is not a known parameter; supported parameters: {}", known.join(", ")),
            })
            .collect();
        if errors.is_empty() { Ok(self) } else { Err(Refusal::invalid(errors)) }
    }

    pub fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.pairs.iter().filter(move |(held, _)| held == key).map(|(_, value)| value.as_str())
    }

    pub fn text<'a>(&'a self, key: &'a str) -> Option<&'a str> {
        self.all(key).next()
    }

    /// A number; 0 when absent.
    pub fn number<N: std::str::FromStr + Default>(&self, key: &str) -> Result<N, Refusal> {
        self.text(key)
            .map_or(Ok(N::default()), |text| text.parse().map_err(|_| wrong(key, "is not a number or is out of range")))
    }

    /// An RFC 3339 time, in the form in which times are stored, so that they can be compared as text.
    pub fn time(&self, key: &str) -> Result<Option<String>, Refusal> {
        let parse =
            |text| moment::unix_ns(text).ok_or_else(|| wrong(key, "is not a time such as 2026-01-31T12:00:00Z"));
        Ok(self.text(key).map(parse).transpose()?.map(|ns| moment::rfc3339(ns / 1_000_000)))
    }

    /// `true` or `false`; false when absent.
    pub fn flag(&self, key: &str) -> Result<bool, Refusal> {
        match self.text(key) {
            None | Some("false") => Ok(false),
            Some("true" | "") => Ok(true),
            Some(_) => Err(wrong(key, "must be `true` or `false`")),
        }
    }

    /// Every value of a repeated key, in the words of the API; empty = none is given.
    pub fn words<T: DeserializeOwned>(&self, key: &str) -> Result<Vec<T>, Refusal> {
        let word = |text: &str| serde_json::from_value(text.into());
        // serde's words: unknown variant `x`, expected one of …
        self.all(key).map(|text| word(text).map_err(|why| wrong(key, &why.to_string()))).collect()
    }

    /// This request's path and query with another value of one key.
    pub fn with(&self, key: &str, value: &str) -> String {
        let others =
            self.pairs.iter().filter(|(held, _)| held != key).map(|(held, value)| (held.as_str(), value.as_str()));
        let pairs = others.chain([(key, value)]).map(|(key, value)| format!("{}={}", encode(key), encode(value)));
        format!("{}?{}", self.path, pairs.collect::<Vec<_>>().join("&"))
    }

    /// A value that must be there.
    pub fn required<'a>(&'a self, key: &'a str) -> Result<&'a str, Refusal> {
        self.text(key).filter(|text| !text.is_empty()).ok_or_else(|| wrong(key, "is missing"))
    }
}

/// The value of `remuda-environment`, which every route accepts.
pub fn environment(uri: &http::Uri) -> Option<String> {
    Query::parse(uri.query()?).ok()?.text(HEADER).map(str::to_owned)
}

pub fn wrong(key: &str, why: &str) -> Refusal {
    Refusal::invalid(vec![FieldError { field: key.to_owned(), message: why.to_owned() }])
}

/// Letters, digits and `-._~` as they are (RFC 3986, 2.3).
fn encode(text: &str) -> String {
    let one = |byte: u8| match byte {
        b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(one).collect()
}

/// `%41+b` as `A b`.
fn decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, tail)) = rest.split_first() {
        rest = tail;
        match first {
            b'+' => bytes.push(b' '),
            b'%' => {
                let digits = std::str::from_utf8(tail.get(..2)?).ok()?;
                bytes.push(u8::from_str_radix(digits, 16).ok()?);
                rest = &tail[2..];
            }
            plain => bytes.push(*plain),
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_keep_their_order_and_their_blanks() {
        let query = Query::parse("argv=sh&argv=-c&argv=echo%20a+b%26c&rows=24").expect("well-formed");
        assert_eq!(query.all("argv").collect::<Vec<_>>(), ["sh", "-c", "echo a b&c"]);
        assert_eq!(query.number::<u16>("rows").expect("a number"), 24);
    }

    #[test]
    fn a_request_is_written_again_with_another_value() {
        let query = Query::parse("stack=a%20b&after=x&limit=2").expect("well-formed");
        let query = Query { path: "/v1/services".into(), ..query };
        let next = query.with("after", "a b/ü");
        assert_eq!(next, "/v1/services?stack=a%20b&limit=2&after=a%20b%2F%C3%BC");
        assert_eq!(
            Query::parse(next.split_once('?').expect("a query").1).expect("well-formed").text("after"),
            Some("a b/ü")
        );
    }

    #[test]
    fn broken_encoding_and_unknown_keys_are_refused() {
        for text in ["a=%4", "a=%zz", "a=%ff"] {
            assert!(Query::parse(text).is_err(), "{text}");
        }
        assert!(Query::parse("b=1").expect("well-formed").only(&["a"]).is_err());
    }
}

//! Cross-origin resource sharing, as the Fetch standard defines it.

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Method, Response, request};
use regex::bytes::Regex;
use remuda_routes::pattern;

use crate::backend::Payload;
use crate::headers;

pub(crate) struct Cors {
    source: remuda_routes::Cors,
    origin_regexes: Vec<Regex>,
}

impl Cors {
    pub(super) fn new(source: remuda_routes::Cors) -> Result<Cors, String> {
        let regexes = source.allow_origin_regexes.iter().map(|regex| pattern::compile(regex));
        Ok(Cors { origin_regexes: regexes.collect::<Result<_, _>>()?, source })
    }

    /// The answer, if this is a preflight request.
    pub(super) fn preflight(&self, request: &request::Parts) -> Option<Response<Payload>> {
        let asked = |name| request.headers.get(name).filter(|value| !value.is_empty());
        let method = asked(header::ACCESS_CONTROL_REQUEST_METHOD).filter(|_| request.method == Method::OPTIONS)?;
        asked(header::ORIGIN)?;
        let mut response = Response::new(Payload::empty());
        let (answer, asked_headers) = (response.headers_mut(), asked(header::ACCESS_CONTROL_REQUEST_HEADERS));
        self.add_common(&request.headers, answer);
        self.add_list(answer, header::ACCESS_CONTROL_ALLOW_METHODS, &self.source.allow_methods, Some(method));
        self.add_list(answer, header::ACCESS_CONTROL_ALLOW_HEADERS, &self.source.allow_headers, asked_headers);
        if let Some(seconds) = self.source.max_age_seconds {
            answer.insert(header::ACCESS_CONTROL_MAX_AGE, seconds.into());
        }
        Some(response)
    }

    pub(super) fn add_headers(&self, request: &HeaderMap, response: &mut HeaderMap) {
        self.add_common(request, response);
        if self.source.add_vary && !headers::has_element(response, &header::VARY, "origin") {
            headers::join(response, &header::VARY, b",", Some(&HeaderValue::from_static("Origin")));
        }
    }

    fn add_common(&self, request: &HeaderMap, response: &mut HeaderMap) {
        if let Some(origin) = self.allowed_origin(request.get(header::ORIGIN)) {
            response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
        if self.source.allow_credentials {
            response.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        self.add_list(response, header::ACCESS_CONTROL_EXPOSE_HEADERS, &self.source.expose_headers, None);
    }

    fn allowed_origin(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        let listed = self.source.allow_origins.iter().find(|one| *one == "*" || origin.is_some_and(|own| own == *one));
        match listed.map(String::as_str) {
            Some("*") if !self.source.allow_credentials => Some(HeaderValue::from_static("*")),
            Some(_) => origin.cloned(),
            None => origin.filter(|own| self.origin_regexes.iter().any(|one| one.is_match(own.as_bytes()))).cloned(),
        }
    }

    /// `asked` stands in for a wildcard, which browsers do not accept with credentials.
    fn add_list(&self, response: &mut HeaderMap, name: HeaderName, list: &[String], asked: Option<&HeaderValue>) {
        let value = match list {
            [] => None,
            _ if self.source.allow_credentials && list.iter().any(|item| item == "*") => asked.cloned(),
            _ => list.join(",").into_bytes().try_into().ok(),
        };
        if let Some(value) = value {
            response.insert(name, value);
        }
    }
}

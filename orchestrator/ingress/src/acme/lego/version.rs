//! What differs between the major versions of lego: the command line, the account's file and the log.

use std::collections::BTreeMap;

use remuda_api::ingress::DnsChallenge;
use serde_json::{Value, json};

/// lego names the account's directory and key after this ID. It does not send it.
pub(super) const USER: &str = "remuda";
/// Newer releases log this, and then wait for as long as `Retry-After` demands, which can be a week.
pub(super) const RATE_LIMIT_WAIT: &str = "retry: acme: error: 429";
/// lego 5 would ignore these variables, and send the credentials to the provider's default address.
const REMOVED_IN_V5: [&str; 2] = ["SELECTEL_BASE_URL", "VSCALE_BASE_URL"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V4,
    V5,
}

impl Version {
    /// Recognises a version by its global options, because Debian's build does not report its number.
    pub(super) fn of_help(help: &str) -> Option<Version> {
        let options = [("--dns.disable-cp", Version::V4), ("--log.format", Version::V5)];
        options.into_iter().find_map(|(option, version)| help.contains(option).then_some(version))
    }

    pub(super) fn check_variables(self, variables: &BTreeMap<String, String>) -> Result<(), String> {
        match REMOVED_IN_V5.iter().find(|name| self == Version::V5 && variables.contains_key(**name)) {
            Some(name) => Err(format!("lego 5 does not support {name}: remove the variable, or install lego 4")),
            None => Ok(()),
        }
    }

    /// The arguments that order a certificate for `request.pem`, and store it under the name `out`.
    pub(super) fn arguments(self, directory: &str, dns: &DnsChallenge) -> Vec<String> {
        let (start, skip_check, end) = match self {
            // The account exists already. `--eab` only keeps lego from asking for a binding.
            Version::V4 => {
                (&["--filename=out", "--accept-tos", "--eab", "--email", USER][..], "--dns.disable-cp", Some("run"))
            }
            // Like lego 4, it must not wait for the resolvers, which may have cached that the record does not exist.
            Version::V5 => (
                &["--log.format=json", "run", "--cert.name=out", "--account-id", USER, "--dns.propagation.disable-rns"]
                    [..],
                "--dns.propagation.disable-ans",
                None,
            ),
        };
        let fixed = start.iter().copied().chain(["--path=.", "--csr=request.pem"]);
        let mut all: Vec<String> =
            fixed.chain(dns.skip_propagation_check.then_some(skip_check)).map(str::to_owned).collect();
        all.extend([format!("--server={directory}"), format!("--dns={}", dns.provider)]);
        all.extend(dns.resolvers.iter().map(|resolver| format!("--dns.resolvers={resolver}")));
        all.extend(end.map(str::to_owned));
        all
    }

    /// The content of `account.json`. lego 5 rewrites the file if the key type or the server is missing.
    pub(super) fn account(self, directory: &str, account_url: &str) -> Value {
        match self {
            Version::V4 => json!({"email": USER, "registration": {"uri": account_url, "body": {"status": "valid"}}}),
            Version::V5 => json!({
                "id": USER, "keyType": "EC256", "server": directory,
                "registration": {"accountURL": account_url, "status": "valid"},
            }),
        }
    }

    /// The last entry of the log, if it is an error. It can have several lines, and contain credentials.
    pub(super) fn last_error(self, output: &str) -> Option<String> {
        match self {
            Version::V4 => last_text_error(output),
            Version::V5 => last_json_error(output),
        }
    }
}

/// Whether the log of either version ends between the creation of a TXT record and its deletion.
pub(super) fn has_left_record(output: &str) -> bool {
    let output = output.to_ascii_lowercase();
    output.rfind("preparing to solve") > output.rfind("cleaning dns-01 challenge")
}

/// An entry starts with a time such as `2030/01/31 12:00:00`.
fn last_text_error(output: &str) -> Option<String> {
    fn after_time(line: &str) -> Option<&str> {
        line.get(20..).filter(|_| line.as_bytes()[4] == b'/' && line.as_bytes()[13] == b':')
    }
    let mut entry = String::new();
    for line in output.lines() {
        entry = after_time(line).map_or_else(|| format!("{entry}\n{line}"), str::to_owned);
    }
    Some(entry.trim().to_owned()).filter(|entry| !entry.is_empty() && !entry.starts_with("[INFO]"))
}

fn last_json_error(output: &str) -> Option<String> {
    let entry: Value = serde_json::from_str(output.lines().last()?).ok()?;
    let text = entry["error"].as_str().or(entry["msg"].as_str());
    text.filter(|text| entry["level"] == "ERROR" || text.contains(RATE_LIMIT_WAIT)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::super::failure;
    use super::*;

    #[test]
    fn an_error_of_lego_5_is_decoded_before_it_is_redacted() {
        let variables = BTreeMap::from([("HTTPREQ_PASSWORD".to_owned(), r"a\b".to_owned())]);
        let info = r#"{"time":"2030-01-31T12:00:00Z","level":"INFO","msg":"dns01: cleaning DNS-01 challenge."}"#;
        let error =
            r#"{"time":"2030-01-31T12:00:01Z","level":"ERROR","msg":"Error","error":"acme: error: 429\n\ta\\b"}"#;
        let found = failure(Version::V5, &format!("{info}\n{error}\n"), &variables).unwrap();
        assert_eq!(
            (found.to_string().as_str(), found.is_rate_limited),
            ("lego: acme: error: 429 <HTTPREQ_PASSWORD>", true)
        );
        assert!(failure(Version::V5, info, &variables).is_none());
    }

    #[test]
    fn a_wait_for_a_rate_limit_and_an_unavailable_authority_count_as_rate_limits() {
        let logs = [
            (Version::V4, "2030/01/31 12:00:00 [WARN] retry: acme: error: 429 :: POST"),
            (Version::V5, r#"{"level":"WARN","msg":"retry: acme: error: 429 :: POST"}"#),
            (Version::V5, r#"{"level":"ERROR","error":"giving up after 6 attempt(s): unexpected HTTP status 503"}"#),
        ];
        for (version, log) in logs {
            assert!(failure(version, log, &BTreeMap::new()).unwrap().is_rate_limited, "{log}");
        }
    }

    #[test]
    fn a_record_is_left_only_between_its_creation_and_its_deletion() {
        for (created, deleted) in [
            ("acme: Preparing to solve DNS-01", "acme: Cleaning DNS-01 challenge"),
            ("dns01: preparing to solve the challenge.", "dns01: cleaning DNS-01 challenge."),
        ] {
            let logs = ["", created, &format!("{created}\n{deleted}")];
            assert_eq!(logs.map(|log| has_left_record(&format!("{log}\n{RATE_LIMIT_WAIT}"))), [false, true, false]);
        }
    }

    #[test]
    fn a_variable_that_lego_5_ignores_is_rejected() {
        let variables = BTreeMap::from([("VSCALE_BASE_URL".to_owned(), "https://dns.test".to_owned())]);
        assert_eq!(
            [Version::V4, Version::V5].map(|version| version.check_variables(&variables).is_ok()),
            [true, false]
        );
    }
}

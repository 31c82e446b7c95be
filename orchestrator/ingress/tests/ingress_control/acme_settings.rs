//! The validation of DNS providers, and the storage of their credentials.

use remuda_api::blob::Content;
use remuda_api::ingress::{AcmeSettings, DnsChallenge, ExternalAccount, IngressSettings};
use remuda_decide::state::State;
use remuda_ingress::acme::credentials;
use remuda_ingress::{renewal, service};

use super::support::{CONTEXT, Fleet, Inverter, NOW_MS};

/// `variables` are `NAME=VALUE`, or `NAME` to keep the stored value.
fn acme(provider: &str, variables: &[&str]) -> AcmeSettings {
    let variable = |text: &&str| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(Content(value.into()))),
        None => ((*text).to_owned(), None),
    };
    let variables = variables.iter().map(variable).collect();
    let dns = Some(DnsChallenge { provider: provider.into(), variables, ..DnsChallenge::default() });
    AcmeSettings { directory: "https://localhost/".into(), dns, ..AcmeSettings::default() }
}

/// The state after the settings are applied as the server does it.
fn set(state: &State, mut acme: Option<AcmeSettings>) -> Result<State, String> {
    let mut next = state.clone();
    credentials::store(&mut next, acme.as_mut(), &Inverter, NOW_MS)?;
    let settings = IngressSettings { acme, ..IngressSettings::default() };
    service::enable(&mut next, settings, CONTEXT).map_err(|errors| errors[0].message.clone())?;
    Ok(next)
}

#[test]
fn settings_that_could_run_a_program_or_use_the_servers_files_or_credentials_are_rejected() {
    let error = |settings| set(&Fleet::off().state, Some(settings)).err().unwrap();
    for provider in ["exec", "manual", "acme-dns", "hyperone", "transip", "RFC2136", "", "#"] {
        assert!(error(acme(provider, &[])).contains("is not allowed"), "{provider}");
    }
    let keys = ["AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=hunter2"];
    set(&Fleet::off().state, Some(acme("route53", &keys))).unwrap();
    let names = "PATH HOME LD_PRELOAD LEGO_PATH EXEC_PATH HTTPS_PROXY CF_API_KEY AWS_PROFILE AWS_SDK_LOAD_CONFIG \
                 AWS_CONFIG_FILE AWS_SECRET_ACCESS_KEY_FILE AWS_TTL_FILE";
    for name in names.split(' ') {
        let error = error(acme("route53", &[keys[0], keys[1], &format!("{name}=hunter2")]));
        assert!(error.contains(&format!("{name:?} is not allowed")) && !error.contains("hunter2"), "{error}");
    }
    for (provider, variable, expected) in [
        ("route53", keys[0], "requires AWS_SECRET_ACCESS_KEY"),
        ("gcloud", "GCE_PROJECT=shop", "requires GCE_SERVICE_ACCOUNT"),
        ("gcloud", r#"GCE_SERVICE_ACCOUNT={"type": "external_account"}"#, "JSON key of a service account"),
        ("azuredns", "AZURE_TENANT_ID=id", "requires AZURE_CLIENT_ID"),
        ("duckdns", "DUCKDNS_TOKEN= ", "must be text"),
        ("duckdns", "DUCKDNS_TOKEN=a\0b", "must be text"),
        ("duckdns", "DUCKDNS_TTL=60", "has no credentials"),
    ] {
        assert!(error(acme(provider, &[variable])).contains(expected), "{variable}");
    }
}

#[test]
fn the_record_of_an_order_that_ended_with_its_server_is_named_in_an_event() {
    let mut state = set(&Fleet::off().state, Some(acme("duckdns", &["DUCKDNS_TOKEN=token"]))).unwrap();
    let warnings = |state: &State| format!("{:?}", state.events).matches("TXT record _acme-challenge.a.test ").count();
    renewal::begin(&mut state, "*.a.test", NOW_MS);
    assert_eq!(warnings(&state), 0);
    renewal::begin(&mut state, "*.a.test", NOW_MS);
    assert_eq!(warnings(&state), 1);
    renewal::fail(&mut state, "*.a.test", "rejected", false, NOW_MS);
    renewal::begin(&mut state, "*.a.test", NOW_MS);
    assert_eq!(warnings(&state), 1);
}

#[test]
fn the_list_of_providers_has_no_variable_for_a_file() {
    let table = include_str!("../../src/acme/providers.txt");
    for word in table.lines().filter(|line| !line.starts_with('#')).flat_map(|line| line.split(' ').skip(2)) {
        let parts = ["_FILE", "_PATH", "_LOCATION", "_PROFILE", "_EDGERC", "_DIR", "LEGO_"];
        assert!(parts.iter().all(|part| !word.contains(part)), "{word}");
    }
}

#[test]
fn malformed_dns_settings_are_rejected() {
    type Edit = fn(&mut DnsChallenge);
    let edits: [(Edit, &str); 4] = [
        (|dns| dns.domains = vec!["*.a.test".into()], "not a domain"),
        (|dns| dns.resolvers = vec!["[::1]:53".into(), "ns.test:53".into(), "a,b".into()], "\"a,b\" is not HOST"),
        (|dns| dns.propagation_wait_seconds = 9_999, "at most"),
        (|dns| dns.variables.extend([("DUCKDNS_TTL".into(), Some(Content(b"1m".to_vec())))]), "number of seconds"),
    ];
    for (edit, expected) in edits {
        let mut settings = acme("duckdns", &["DUCKDNS_TOKEN=hunter2"]);
        edit(settings.dns.as_mut().unwrap());
        assert!(set(&Fleet::off().state, Some(settings)).err().unwrap().contains(expected), "{expected}");
    }
}

#[test]
fn credentials_are_stored_encrypted_kept_when_left_out_and_removed_with_the_provider() {
    let eab = |key: &str| Some(ExternalAccount { key_id: "id".into(), hmac_key: Some(Content(key.into())) });
    let given = AcmeSettings { eab: eab("aHVudGVyMg==\n"), ..acme("duckdns", &["DUCKDNS_TOKEN=hunter2"]) };
    let state = set(&Fleet::off().state, Some(given.clone())).unwrap();
    let encrypted: Vec<_> = state.tables().into_iter().filter_map(|table| table.encrypted()).flatten().collect();
    let inverted: Vec<u8> = b"hunter2".iter().map(|byte| !byte).collect();
    assert_eq!(encrypted.iter().filter(|field| field.content.0 == inverted).count(), 2, "a backup's check finds both");
    assert!(!serde_json::to_string(&*state.ingress).unwrap().contains("aHVudGVyMg"));

    let shown = state.ingress.settings.acme.clone().unwrap();
    assert_eq!(set(&state, Some(shown.clone())).unwrap().ingress, state.ingress);
    let elsewhere = AcmeSettings { directory: "https://localhost/other".into(), ..shown };
    assert!(set(&state, Some(elsewhere)).err().unwrap().contains("is missing"));
    assert!(set(&state, Some(AcmeSettings { eab: eab("not a key"), ..given })).err().unwrap().contains("Base64url"));
    assert!(set(&state, None).unwrap().ingress.credentials.is_empty());
}

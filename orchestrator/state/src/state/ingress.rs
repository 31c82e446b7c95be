//! The records of the built-in ingress: its settings and its TLS certificates.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::Content;
use remuda_api::ingress::IngressSettings;
use serde::{Deserialize, Serialize};

use crate::table::{Cipher, Encrypted, RestoreRule, Schema, Stored, Summary};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ingress {
    pub is_enabled: bool,
    pub settings: IngressSettings,
    /// The TCP ports that the proxy connects to, by service ID.
    pub targets: BTreeMap<u32, BTreeSet<u16>>,
    /// Encrypted ACME account credentials, by directory URL.
    pub accounts: BTreeMap<String, Content>,
    /// The encrypted secrets of the ACME settings by name, and the values of the [`Ingress::DEFINITIONS`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub credentials: BTreeMap<String, Content>,
    /// The start times of recent ACME orders in Unix milliseconds, oldest first.
    pub orders_ms: Vec<u64>,
    #[serde(skip_serializing_if = "DisabledRouters::is_unused")]
    pub disabled_routers: DisabledRouters,
}

/// The Traefik routes that are not served, by name. An upgrade compares them with what the new release can serve.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DisabledRouters {
    /// The product version that made this record. Releases before 0.3.0 made none.
    pub version: String,
    pub names: BTreeSet<String>,
    /// Those that an upgrade would have made public. They stay disabled until a user activates them.
    pub awaiting_consent: BTreeSet<String>,
}

impl DisabledRouters {
    fn is_unused(&self) -> bool {
        self.version.is_empty()
    }
}

/// An uploaded certificate, or the certificate and order state of a host name that uses ACME.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The DNS names that it covers, in lower case.
    pub hosts: Vec<String>,
    /// Empty until the first order succeeds.
    pub chain_pem: String,
    pub encrypted_key: Content,
    pub not_before_ms: u64,
    pub not_after_ms: u64,
    /// The last expiry state that an event reported.
    pub reported: String,
    /// None for an uploaded certificate.
    pub acme: Option<AcmeOrder>,
    /// The servers present it for their public name. No proxy receives it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_for_server: bool,
}

/// The progress of ordering one certificate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AcmeOrder {
    /// The directory URL of the authority that issued the certificate.
    pub issuer: String,
    /// Orders that were started since the last success.
    pub attempts: u32,
    /// No order starts before this time, in Unix milliseconds.
    pub not_before_ms: u64,
    pub error: Option<String>,
    /// The HTTP-01 responses of the order in progress, by token.
    pub challenges: BTreeMap<String, String>,
    /// Orders since the last success that the authority answered with `Retry-After`.
    pub postponements: u32,
    /// Another client ordered the certificate, so its issuer is unknown.
    pub is_imported: bool,
    /// When this server received the certificate, in Unix milliseconds.
    pub issued_ms: u64,
    /// The time for the renewal, chosen from the authority's window, in Unix milliseconds.
    pub suggested_ms: Option<u64>,
    /// When to request renewal information again, in Unix milliseconds.
    pub next_check_ms: u64,
}

/// Stands for an encrypted value in the definitions. Headers, users, addresses and rules cannot contain a control
/// character, so a server that cannot decrypt a definition disables its routers.
const ENCRYPTED_VALUE: &str = "\u{1}encrypted";

impl Ingress {
    /// The name in [`Ingress::credentials`] of the imported Traefik definitions. No variable has this name.
    pub const DEFINITIONS: &str = "imported Traefik definitions";

    /// The imported definitions with their values. None if those cannot be decrypted.
    pub fn definitions(
        &self,
        decrypt: impl FnOnce(&str, &Content) -> Option<Vec<u8>>,
    ) -> Option<BTreeMap<String, String>> {
        let mut definitions = self.settings.definitions.clone();
        if definitions.values().any(|value| value == ENCRYPTED_VALUE) {
            let json = decrypt(&Self::credential_label(Self::DEFINITIONS), self.credentials.get(Self::DEFINITIONS)?)?;
            let mut values: BTreeMap<String, String> = serde_json::from_slice(&json).ok()?;
            for (key, value) in definitions.iter_mut().filter(|(_, value)| *value == ENCRYPTED_VALUE) {
                *value = values.remove(key)?;
            }
        }
        Some(definitions)
    }

    /// Puts the values back into the settings, if they can be decrypted. The result must never be stored.
    pub fn decrypt_definitions(&mut self, cipher: &dyn Cipher) {
        if let Some(definitions) = self.definitions(|label, content| cipher.decrypt(label, content)) {
            self.settings.definitions = definitions;
        }
    }

    /// Moves the values of the definitions, which can be tokens, out of the settings. Unchanged values keep their cipher
    /// text.
    pub fn encrypt_definitions(&mut self, cipher: &dyn Cipher) {
        self.decrypt_definitions(cipher);
        let (definitions, label) = (&mut self.settings.definitions, Self::credential_label(Self::DEFINITIONS));
        if definitions.is_empty() {
            self.credentials.remove(Self::DEFINITIONS);
        } else if definitions.values().any(|value| value != ENCRYPTED_VALUE) {
            let json = serde_json::to_vec(definitions).expect("a map of strings can be written as JSON");
            let stored = self.credentials.get(Self::DEFINITIONS).and_then(|stored| cipher.decrypt(&label, stored));
            if stored.as_ref() != Some(&json) {
                self.credentials.insert(Self::DEFINITIONS.into(), cipher.encrypt(&label, &json));
            }
            definitions.values_mut().for_each(|value| *value = ENCRYPTED_VALUE.into());
        }
    }

    /// Binds a cipher text to the directory URL of its ACME account.
    pub fn account_label(directory: &str) -> String {
        format!("acme-account/{directory}")
    }

    /// Binds a cipher text to its name in [`Ingress::credentials`].
    pub fn credential_label(name: &str) -> String {
        format!("acme-credential/{name}")
    }
}

impl Certificate {
    /// The start of the IDs of ACME certificates. The host name follows.
    pub const ACME_PREFIX: &str = "acme:";
    /// The same for a certificate that was uploaded for the servers.
    pub const SERVER_PREFIX: &str = "server:";

    /// Binds a cipher text to its certificate.
    pub fn label(id: &str) -> String {
        format!("certificate/{id}")
    }

    /// The name that users see.
    pub fn shown_name(id: &str) -> &str {
        id.strip_prefix(Self::ACME_PREFIX).or(id.strip_prefix(Self::SERVER_PREFIX)).unwrap_or(id)
    }
}

impl Stored for Ingress {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "ingress",
        encrypted: Some(|_, ingress| {
            let credentials = ingress.credentials.iter().map(|(name, content)| Encrypted {
                label: Ingress::credential_label(name),
                content,
                name: Some(match name.as_str() {
                    Ingress::DEFINITIONS => format!("the {name}"),
                    _ => format!("the ACME credential `{name}`"),
                }),
            });
            let accounts = ingress.accounts.iter();
            accounts
                .map(|(url, content)| Encrypted { label: Ingress::account_label(url), content, name: None })
                .chain(credentials)
                .collect()
        }),
        restore: RestoreRule::Recovered(|_, ingress| {
            let (name, settings) = ("the ingress configuration".into(), (ingress.is_enabled, &ingress.settings));
            // Hosts hold digests from releases that had no credentials.
            match ingress.credentials.is_empty() {
                true => Summary::of(name, &settings),
                false => Summary::of(name, &(settings, &ingress.credentials)),
            }
        }),
    };
}

impl Stored for Certificate {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "certificate",
        encrypted: Some(|id, certificate| {
            let name = Some(format!("the key of certificate {}", Certificate::shown_name(id)));
            Encrypted::field(Certificate::label(id), Some(&certificate.encrypted_key), name)
        }),
        restore: RestoreRule::Recovered(|id, certificate| {
            let name = match certificate.acme {
                Some(_) => format!("the ACME certificate for {}", Certificate::shown_name(id)),
                None => format!("certificate {id}"),
            };
            // The cipher text is different for each upload and each order.
            certificate.encrypted_key.0.first_chunk::<16>().map_or_else(Vec::new, |start| Summary::of(name, start))
        }),
    };
}

//! The secrets in the ACME settings: the DNS provider's variables, and the key of the external account.
//!
//! A request carries them inside the settings. They are stored encrypted beside the settings, which the API returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use remuda_api::blob::Content;
use remuda_api::event::EventKind;
use remuda_api::ingress::{AcmeSettings, STACK};
use remuda_decide::state::{Ingress, State};

use super::providers;
use crate::certificates::Cipher;
use crate::renewal;

/// The name of the external account's key. No variable has this name.
const EAB_KEY: &str = "external account key";

/// The decrypted secrets.
#[derive(Default)]
pub struct Credentials {
    pub(super) eab_key: Option<Vec<u8>>,
    pub(super) variables: BTreeMap<String, String>,
}

/// Whether only an administrator may make this change. The directory decides which records the provider publishes, so
/// the rule covers all ACME settings.
pub fn needs_admin(state: &State, new: Option<&AcmeSettings>) -> bool {
    let old = state.ingress.settings.acme.as_ref();
    old != new && old.into_iter().chain(new).any(|settings| settings.dns.is_some())
}

/// Moves the secrets from `settings`, which are about to replace the current ones, into the state.
pub fn store(
    state: &mut State,
    settings: Option<&mut AcmeSettings>,
    cipher: &dyn Cipher,
    now_ms: u64,
) -> Result<(), String> {
    let (old, mut next) = (state.ingress.clone(), BTreeMap::new());
    let current = old.settings.acme.clone().unwrap_or_default();
    let mut add = |name: &str, given: Option<Content>, may_keep: bool| {
        let (label, stored) = (Ingress::credential_label(name), old.credentials.get(name));
        let encrypted = match given {
            Some(Content(value)) => {
                let same = stored.filter(|stored| cipher.decrypt(&label, stored).as_ref() == Some(&value));
                same.cloned().unwrap_or_else(|| cipher.encrypt(&label, &value))
            }
            None => stored.filter(|_| may_keep).cloned().ok_or_else(|| format!("the value of {name:?} is missing"))?,
        };
        next.insert(name.to_owned(), encrypted);
        Ok::<_, String>(())
    };
    if let Some(settings) = settings {
        if let Some(dns) = &mut settings.dns {
            providers::check(dns)?;
            let is_same = current.dns.is_some_and(|current| current.provider == dns.provider);
            for (name, value) in &mut dns.variables {
                value.as_ref().map_or(Ok(()), |value| providers::check_value(name, &value.0))?;
                add(name, value.take(), is_same)?;
            }
        }
        if let Some(eab) = &mut settings.eab {
            let is_same = current.directory == settings.directory
                && current.eab.is_some_and(|current| current.key_id == eab.key_id);
            add(EAB_KEY, eab.hmac_key.take().map(decode_key).transpose()?, is_same)?;
            if !is_same {
                // An account is bound when it is created.
                Arc::make_mut(&mut state.ingress).accounts.remove(&settings.directory);
            }
        }
    }
    next.extend(old.credentials.get(Ingress::DEFINITIONS).map(|kept| (Ingress::DEFINITIONS.to_owned(), kept.clone())));
    if next != old.credentials {
        state.record(now_ms, EventKind::IngressChanged, STACK, "ACME credentials changed");
        Arc::make_mut(&mut state.ingress).credentials = next;
        renewal::reset_backoff(state);
    }
    Ok(())
}

fn decode_key(text: Content) -> Result<Content, String> {
    let text = String::from_utf8_lossy(&text.0).trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    let key = URL_SAFE_NO_PAD.decode(text).ok().filter(|key| !key.is_empty());
    key.map(Content).ok_or_else(|| "the key of the external account is not Base64url text".into())
}

/// Decrypts the secrets that `settings` refer to.
pub fn load(ingress: &Ingress, settings: &AcmeSettings, cipher: &dyn Cipher) -> Result<Credentials, String> {
    let read = |name: &str| {
        let stored = ingress.credentials.get(name);
        let value = stored.and_then(|stored| cipher.decrypt(&Ingress::credential_label(name), stored));
        value.ok_or_else(|| format!("secrets.key cannot decrypt {name:?}: set it again with `remuda ingress enable`"))
    };
    let variable = |name: &String| Ok((name.clone(), String::from_utf8_lossy(&read(name)?).into_owned()));
    let names = settings.dns.iter().flat_map(|dns| dns.variables.keys());
    Ok(Credentials {
        eab_key: settings.eab.as_ref().map(|_| read(EAB_KEY)).transpose()?,
        variables: names.map(variable).collect::<Result<_, String>>()?,
    })
}

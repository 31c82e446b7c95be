//! The new keys of a rotation, and their way to each server.
//!
//! A removed server knows every key that the servers share, and may be able to read etcd. New keys are therefore
//! encrypted for each server's own key pair, whose private key never leaves its disk.
#![expect(deprecated, reason = "servers of released versions have X25519 keys")]

use std::path::Path;

use age::secrecy::ExposeSecret;
use age::x25519::{Identity, Recipient};
use anyhow::{Context, Result, anyhow};
use remuda_api::rotation::EtcdPhase;
use serde::{Deserialize, Serialize};

use super::certificates;
use super::config::{self, Backend, Config};
use super::protocol::peer_secret;
use crate::key::ClusterKey;

const PRIVATE_KEY_FILE: &str = "private-key.json";

/// The keys that all servers get.
#[derive(Clone, Serialize, Deserialize)]
pub struct NewKeys {
    pub(super) cluster_key: String,
    ca_pem: String,
    ca_key_pem: String,
}

/// What one server gets.
#[derive(Serialize, Deserialize)]
pub(super) struct Delivery {
    pub(super) keys: NewKeys,
    /// Its next [`Config::secret`].
    secret: String,
}

impl NewKeys {
    pub fn generate() -> Result<NewKeys> {
        let (ca_pem, ca_key_pem) = certificates::new_authority()?;
        Ok(NewKeys { cluster_key: ClusterKey::generate().to_hex(), ca_pem, ca_key_pem })
    }

    /// Encrypts the keys and a new secret for one server. Also returns what that server will present to its peers.
    pub fn encrypt_for(&self, public_key: &str) -> Result<(Vec<u8>, String)> {
        let recipient: Recipient = public_key.parse().map_err(|why| anyhow!("invalid public key: {why}"))?;
        let delivery = Delivery { keys: self.clone(), secret: config::new_secret() };
        Ok((age::encrypt(&recipient, &serde_json::to_vec(&delivery)?)?, peer_secret(&delivery.secret)))
    }
}

impl Delivery {
    pub(super) fn decrypt(data_dir: &Path, encrypted: &[u8]) -> Result<Delivery> {
        let json = age::decrypt(&private_key(data_dir)?, encrypted).with_context(|| {
            format!("cluster/{PRIVATE_KEY_FILE} does not decrypt the new keys: remove this server, and add it again")
        })?;
        Ok(serde_json::from_slice(&json)?)
    }

    /// The configuration in `phase`. Applying a phase twice changes nothing.
    pub(super) fn apply(&self, phase: EtcdPhase, mut config: Config) -> Config {
        if phase != EtcdPhase::Trust {
            config.secret.clone_from(&self.secret);
        }
        if let Backend::Managed(managed) = &mut config.backend {
            let (new, old) = (&self.keys.ca_pem, managed.ca_pem.replace(&self.keys.ca_pem, ""));
            managed.ca_pem = match phase {
                EtcdPhase::Trust => format!("{old}{new}"),
                EtcdPhase::Switch => format!("{new}{old}"),
                EtcdPhase::Retire | EtcdPhase::Idle => new.clone(),
            };
            if phase != EtcdPhase::Trust {
                managed.ca_key_pem.clone_from(&self.keys.ca_key_pem);
            }
        }
        config
    }
}

/// This server's public key. The pair is created at the first call.
pub(super) fn public_key(data_dir: &Path) -> Result<String> {
    Ok(private_key(data_dir)?.to_public().to_string())
}

fn private_key(data_dir: &Path) -> Result<Identity> {
    if let Some(text) = config::read::<String>(data_dir, PRIVATE_KEY_FILE)? {
        return text.parse().map_err(|why| anyhow!("cluster/{PRIVATE_KEY_FILE} is damaged: {why}"));
    }
    let key = Identity::generate();
    config::write(data_dir, PRIVATE_KEY_FILE, &key.to_string().expose_secret())?;
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::super::Options;
    use super::super::config::Managed;
    use super::*;

    #[test]
    fn only_the_recipient_gets_the_keys_and_each_phase_can_be_repeated() {
        let (own, removed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let keys = NewKeys::generate().unwrap();
        let (encrypted, presented) = keys.encrypt_for(&public_key(own.path()).unwrap()).unwrap();
        assert!(Delivery::decrypt(removed.path(), &encrypted).is_err());
        let delivery = Delivery::decrypt(own.path(), &encrypted).unwrap();

        let listen = ([127, 0, 0, 1], 8443).into();
        let identity = super::super::Identity::new(&Options::default(), [127, 0, 0, 1].into(), listen);
        let first = Managed::first(&identity).unwrap();
        let mut config = Config::new(&identity, config::new_secret(), Backend::Managed(first.clone()));
        let expected =
            [(EtcdPhase::Trust, false, true), (EtcdPhase::Switch, true, true), (EtcdPhase::Retire, true, false)];
        for (phase, uses_new, trusts_old) in expected {
            config = delivery.apply(phase, config);
            assert!(delivery.apply(phase, config.clone()) == config, "{phase:?}");
            let Backend::Managed(managed) = &config.backend else { panic!("the backend has changed") };
            assert!(managed.ca_pem.contains(&keys.ca_pem));
            assert_eq!(managed.ca_pem.contains(&first.ca_pem), trusts_old);
            assert_eq!(managed.ca_pem.starts_with(&keys.ca_pem), uses_new);
            assert_eq!(managed.ca_key_pem == keys.ca_key_pem, uses_new);
            assert_eq!(peer_secret(&config.secret) == presented, uses_new);
        }
    }
}

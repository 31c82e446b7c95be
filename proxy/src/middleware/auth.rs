//! Basic authentication (RFC 7617) against `htpasswd` hashes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crypt3_rs::crypt::{apr1, md5};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use remuda_routes::{PasswordScheme, User};
use ring::digest;
use subtle::ConstantTimeEq;

use crate::headers;

/// The time of an MD5 check grows with the length of the password.
const CREDENTIALS_MAX_BYTES: usize = 512;
/// How long a request waits for the checks before it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct BasicAuth {
    /// Each with the digest of its password, once a client has proved it. Later requests skip the slow hash.
    users: Vec<(User, OnceLock<digest::Digest>)>,
    /// Allows one slow check at a time, so guessing passwords cannot use up the processors.
    turn: Arc<tokio::sync::Mutex<()>>,
    pub challenge: HeaderValue,
    remove_header: bool,
    user_header: Option<HeaderName>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    Unauthorized,
    Busy,
}

impl BasicAuth {
    pub(crate) fn new(
        users: &[User],
        realm: Option<&str>,
        remove_header: bool,
        user_header: Option<&str>,
    ) -> Result<BasicAuth, http::Error> {
        Ok(BasicAuth {
            users: users.iter().map(|user| (user.clone(), OnceLock::new())).collect(),
            turn: Arc::default(),
            challenge: format!("Basic realm=\"{}\"", realm.unwrap_or("remuda")).into_bytes().try_into()?,
            remove_header,
            user_header: user_header.map(str::parse).transpose()?,
        })
    }

    pub(crate) async fn admit(&self, request: &mut HeaderMap) -> Result<(), Denial> {
        let credentials = credentials(request).ok_or(Denial::Unauthorized)?;
        let colon = credentials.iter().position(|byte| *byte == b':').ok_or(Denial::Unauthorized)?;
        let (name, password) = (&credentials[..colon], &credentials[colon + 1..]);
        self.authenticate(name, password).await?;
        if self.remove_header {
            request.remove(header::AUTHORIZATION);
        }
        if let Some(user_header) = &self.user_header {
            headers::remove_where(request, |other| headers::is_alias(other.as_ref(), user_header.as_ref()));
            request.insert(user_header, HeaderValue::from_bytes(name).map_err(|_| Denial::Unauthorized)?);
        }
        Ok(())
    }

    async fn authenticate(&self, name: &[u8], password: &[u8]) -> Result<(), Denial> {
        let named = self.users.iter().find(|(user, _)| user.name.as_bytes() == name);
        // An unknown name takes as long as a wrong password.
        let (user, proved) = named.or(self.users.first()).ok_or(Denial::Unauthorized)?;
        let offered = digest::digest(&digest::SHA256, &[user.password_hash.as_bytes(), password].concat());
        let is_proved =
            || named.is_some() && proved.get().is_some_and(|known| is_equal(known.as_ref(), offered.as_ref()));
        if is_proved() {
            return Ok(());
        }
        let turn =
            tokio::time::timeout(QUEUE_TIMEOUT, self.turn.clone().lock_owned()).await.map_err(|_| Denial::Busy)?;
        if is_proved() {
            return Ok(());
        }
        let (user, password) = (user.clone(), password.to_vec());
        // The turn lasts as long as the check, even if the client leaves.
        let checked = tokio::task::spawn_blocking(move || (verify(&user, &password), turn)).await;
        let (is_correct, _turn) = checked.map_err(|_| Denial::Busy)?;
        if !is_correct || named.is_none() {
            return Err(Denial::Unauthorized);
        }
        proved.get_or_init(|| offered);
        Ok(())
    }
}

fn credentials(request: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, encoded) = request.get(header::AUTHORIZATION)?.as_bytes().split_at_checked(6)?;
    let is_basic = scheme.eq_ignore_ascii_case(b"basic ") && encoded.len() <= CREDENTIALS_MAX_BYTES;
    is_basic.then(|| STANDARD.decode(encoded.trim_ascii()).ok()).flatten()
}

fn is_equal(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

fn verify(user: &User, password: &[u8]) -> bool {
    let hash = &user.password_hash;
    match user.scheme() {
        Ok(PasswordScheme::Bcrypt) => bcrypt::verify(password, hash).unwrap_or(false),
        Ok(PasswordScheme::Sha1) => {
            let computed = STANDARD.encode(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, password));
            is_equal(format!("{{SHA}}{computed}").as_bytes(), hash.as_bytes())
        }
        Ok(PasswordScheme::Md5) if hash.starts_with("$apr1$") => apr1::verify(password, hash),
        Ok(PasswordScheme::Md5) => md5::verify(password, hash),
        Err(_) => false,
    }
}

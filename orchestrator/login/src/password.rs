//! Argon2id password hashes, computed one at a time and at a low priority.

use std::sync::Arc;

use argon2::password_hash::phc::PasswordHash;
use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use http::StatusCode;
use remuda_api::blob::Content;
use tokio::sync::{Semaphore, oneshot};

use crate::Error;

/// NIST SP 800-63B, section 5.1.1.2.
pub const PASSWORD_MIN_CHARS: usize = 8;
pub const PASSWORD_MAX_BYTES: usize = 1024;
/// Requests that hash or wait for their turn. The last one waits for about a second.
const QUEUE_MAX: usize = 32;
/// The niceness of the hashing thread, so that it yields the CPU to other requests.
const NICENESS: libc::c_int = 10;

/// It uses the parameters that OWASP recommends (19 MiB, two passes), so hashing never takes more than 19 MiB and one core.
pub struct Hasher {
    queue: Semaphore,
    turn: Arc<Semaphore>,
}

impl Default for Hasher {
    fn default() -> Self {
        Hasher { queue: Semaphore::new(QUEUE_MAX), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Hasher {
    /// The hash of a new password, in PHC string format.
    pub async fn hash(&self, password: String) -> Result<Content, Error> {
        if password.chars().count() < PASSWORD_MIN_CHARS || password.len() > PASSWORD_MAX_BYTES {
            return Err(Error::invalid(format!(
                "a password must have at least {PASSWORD_MIN_CHARS} characters and at most {PASSWORD_MAX_BYTES} bytes"
            )));
        }
        self.run(password, None).await?.ok_or_else(|| internal("cannot hash the password"))
    }

    /// Without a `hash`, the check takes as long and fails, so its duration does not reveal who has an account.
    pub async fn verify(&self, password: String, hash: Option<Content>) -> Result<(), Error> {
        if password.len() > PASSWORD_MAX_BYTES {
            return Err(Error::wrong_password());
        }
        let has_hash = hash.is_some();
        let matched = self.run(password, hash).await?;
        matched.filter(|_| has_hash).map(drop).ok_or_else(Error::wrong_password)
    }

    async fn run(&self, password: String, expected: Option<Content>) -> Result<Option<Content>, Error> {
        let _place = self.queue.try_acquire().map_err(|_| Error::busy())?;
        let turn = self.turn.clone().acquire_owned().await.map_err(|_| Error::busy())?;
        let (sender, result) = oneshot::channel();
        // The thread owns the turn, because it goes on when the client disconnects.
        let work = move || {
            // SAFETY: The call has no pointer arguments. On Linux, it affects only the calling thread.
            unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS) };
            let _ = sender.send(compute(&password, expected));
            drop(turn);
        };
        let thread = std::thread::Builder::new().name("remuda-password".into()).spawn(work);
        thread.map_err(|error| internal(&format!("cannot start a thread to hash the password: {error}")))?;
        result.await.map_err(|_| internal("cannot hash the password"))
    }
}

/// Returns `expected` if the password matches it. Without one, returns a new hash.
fn compute(password: &str, expected: Option<Content>) -> Option<Content> {
    let Some(expected) = expected else {
        let salt = rand::random::<[u8; 16]>();
        let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), &salt).ok()?;
        return Some(Content(hash.to_string().into_bytes()));
    };
    let parsed = PasswordHash::new(std::str::from_utf8(&expected.0).ok()?).ok()?;
    let is_match = Argon2::default().verify_password(password.as_bytes(), &parsed).is_ok();
    is_match.then_some(expected)
}

fn internal(message: &str) -> Error {
    Error::new(StatusCode::INTERNAL_SERVER_ERROR, message)
}

#[cfg(test)]
mod login_tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_hash_is_salted_argon2id_and_matches_only_its_password() {
        let hasher = Hasher::default();
        let hash = hasher.hash("correct horse".into()).await.unwrap();
        assert!(hash.0.starts_with(b"$argon2id$v=19$m=19456,t=2,p=1$"));
        assert_ne!(hasher.hash("correct horse".into()).await.unwrap(), hash);
        assert_eq!(hasher.verify("correct horse".into(), Some(hash.clone())).await, Ok(()));
        for (password, hash) in [("", Some(hash)), ("correct horse", None), ("x", Some(Content(b"damaged".into())))] {
            assert_eq!(hasher.verify(password.into(), hash).await, Err(Error::wrong_password()));
        }
        assert_eq!(hasher.hash("short".into()).await.unwrap_err().status, 422);
    }

    #[tokio::test]
    async fn requests_beyond_the_queue_are_rejected_without_hashing() {
        let hasher = Hasher::default();
        let _running = hasher.turn.acquire().await.unwrap();
        let mut waiting: Vec<_> = (0..QUEUE_MAX).map(|_| Box::pin(hasher.verify("x".into(), None))).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!(hasher.verify("x".into(), None).await, Err(Error::busy()));
    }
}

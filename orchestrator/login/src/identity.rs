//! Who may deploy a service with an `identity`, and the issuer of its keys with the server's vault.

use remuda_access::Caller;
use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
pub use remuda_decide::access::identity::keys::{KEY_LIFETIME_MS, RENEWAL_MS, is_used};
use remuda_decide::access::identity::{grant_of, keys};
use remuda_decide::state::{Grant, State};
use remuda_pki::token;
use remuda_storage::vault::Vault;

/// What is needed to write the files of an identity.
pub struct Issuer<'a> {
    pub vault: &'a Vault,
    pub ca_pem: String,
    /// `ADDR:PORT` of this server.
    pub address: &'a str,
}

/// The identities in `spec` that have rights which the deployer lacks.
pub fn exceeding(caller: &Caller, spec: &StackSpec) -> Vec<FieldError> {
    let grants = spec.services.iter().filter_map(|(name, service)| Some((name, grant_of(service, &spec.name)?)));
    let fault = |(name, grant): (&String, Grant)| {
        let scope = grant.stacks.map_or("the whole environment".to_owned(), |stacks| {
            format!("the stacks {}", crate::error::shown(&Vec::from_iter(stacks).join(", ")))
        });
        let message = format!("role `{}` for {scope} is more than the rights of {caller}", grant.role);
        FieldError { field: format!("services.{name}.identity"), message }
    };
    grants.filter(|(_, grant)| !caller.covers(grant)).map(fault).collect()
}

impl Issuer<'_> {
    /// See [`keys::Issuer::update`].
    pub fn update(&self, state: &mut State, now_ms: u64) -> bool {
        let (ca_pem, address) = (self.ca_pem.clone(), self.address);
        keys::Issuer { cipher: self.vault, new_key: &token::new_key, ca_pem, address }.update(state, now_ms)
    }
}

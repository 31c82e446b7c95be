//! The labels that bind some encrypted fields to their purpose.

pub use remuda_records::state::CA_LABEL;
use remuda_records::state::{Ingress, Provider};

pub fn provider_label(name: &str) -> String {
    Provider::label(name)
}

pub fn acme_account_label(directory: &str) -> String {
    Ingress::account_label(directory)
}

//! The labels of the encrypted data of catalogs.

use remuda_records::state::{CatalogOrigin, CatalogSource};

pub fn credentials_label(url: &str) -> String {
    CatalogSource::credentials_label(url)
}

pub fn answers_label(stack: &str) -> String {
    CatalogOrigin::answers_label(stack)
}

//! Tests that span several modules.

mod abuse_tests;
mod binding_tests;
mod bytes_tests;
mod cluster_dns_tests;
mod docker_names_tests;
mod external_tests;
mod forwarding_tests;
mod ipv6_tests;
mod links_tests;
mod manner_tests;
pub(crate) mod naming_tests;
mod netpolicy_tests;
mod options_tests;
pub(crate) mod outside_tests;
mod panic_tests;
mod places_tests;
mod records_tests;
mod rfc8906_tests;
pub(crate) mod serving_tests;
mod ways_tests;

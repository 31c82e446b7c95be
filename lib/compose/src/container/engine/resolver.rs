//! `dns`, `dns_search` and `dns_opt`: whom a container asks for names.

use std::net::IpAddr;

use super::text::read_word;
use crate::document::field::Field;
use crate::document::report::Report;

/// Addresses of resolvers, one or a list.
pub(crate) fn read_servers(field: &Field, report: &mut Report) -> Vec<String> {
    let expected = "the IP address of a DNS server such as `9.9.9.9`, or a list of them";
    let mut servers = Vec::new();
    for item in field.one_or_more(expected, report).iter().filter(|item| !item.node.is_blank()) {
        match item.line(expected, report).map(str::parse::<IpAddr>) {
            Some(Ok(ip)) => servers.push(ip.to_string()),
            Some(Err(_)) => item.expected_to_deploy(expected, report),
            None => {}
        }
    }
    servers
}

/// Domains to search, or options such as `ndots:2`.
pub(crate) fn read_words(field: &Field, report: &mut Report) -> Vec<String> {
    let items = field.one_or_more("a value without spaces, or a list of them", report);
    items
        .iter()
        .filter(|item| !item.node.is_blank())
        .map(|item| read_word(item, "a value without spaces", report))
        .collect()
}

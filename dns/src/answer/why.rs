//! Why an answer is not what somebody hoped for, in words (RFC 8914): `dig` shows them.
//!
//! Each is a code of that RFC in two bytes, then the text.

use remuda_abi::dns::UNSERVED_OPTION;

use crate::answer::Answer;
use crate::answer::whom::{Part, Whom, whom};
use crate::view::{Asker, View};
use crate::wire::message::{A, AAAA, Rcode};
use crate::wire::question::Query;

pub(crate) const STALE: &[u8] = b"\0\x03no upstream resolver responded; this answer is from the cache";
pub(crate) const STALE_NXDOMAIN: &[u8] = b"\0\x13no upstream resolver responded; this answer is from the cache";
pub(crate) const NO_RESOLVER: &[u8] = b"\0\x0ethis host has no upstream resolver configured";
pub(crate) const SILENT: &[u8] = b"\0\x16no upstream resolver responded";
const INTERNAL: &[u8] = b"\0\x0fcontainers on internal networks cannot resolve external names";
/// The kernel says it, too.
const UNSERVED: &[u8] = UNSERVED_OPTION.split_at(4).1;

/// What there is to say about `answer`, which the view gave; empty = nothing.
pub(crate) fn why(view: &View, asker: &Asker, query: &Query, answer: &Answer) -> &'static [u8] {
    let is_empty = answer.records.is_empty() && matches!(query.kind, A | AAAA);
    match answer.rcode {
        Rcode::NxDomain if asker.is_internal && !answer.is_authoritative => INTERNAL,
        Rcode::NoError if is_empty && query.edns.is_some() && is_unserved(view, asker, query) => UNSERVED,
        _ => &[],
    }
}

/// The name is a service's that has members in better times, or a container's.
pub(crate) fn is_unserved(view: &View, asker: &Asker, query: &Query) -> bool {
    let labels: Vec<&[u8]> = query.name.labels().collect();
    match whom(view, asker, &labels) {
        Some(Whom::Services(part @ (Part::Plain | Part::Tasks), services)) => services.iter().all(|service| {
            let is_empty =
                if part == Part::Plain { service.plain().is_empty() } else { service.tasks().next().is_none() };
            is_empty && service.alias.is_none()
        }),
        Some(Whom::Container(_, ip)) => ip.is_none(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answer::reply::{Reply, Transport, reply};
    use crate::fixture::{WEB, alias, assignment, ip, query_edns};
    use crate::view::Local;

    #[test]
    fn a_name_that_has_addresses_is_not_said_to_lack_members_when_it_is_asked_for_the_other_family() {
        let mut fleet = assignment();
        fleet.services.push(alias(8, "shop/both", &["shop/Web", "shop/idle"]));
        // As a balancer: a VIP, and no containers.
        fleet.endpoints.retain(|endpoint| endpoint.name != "shop-api-1");
        let view = View::build(&fleet, &Local::default());
        for (name, is_said) in [("idle", true), ("tasks.api", true), ("both", false), ("api", false)] {
            let packet = query_edns(name, AAAA, 1232, 0);
            let Reply::Send { bytes, .. } = reply(&view, ip(WEB), &packet, Transport::Udp, 0) else { panic!("{name}") };
            assert_eq!(bytes.ends_with(UNSERVED), is_said, "{name}");
        }
    }
}

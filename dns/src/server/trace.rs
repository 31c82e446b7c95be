//! What an answer does not say about itself: who gives it, and whom its name could lead to.

use std::net::IpAddr;

use remuda_api::dns::DnsWay;

use crate::answer::ready::is_kept;
use crate::answer::reply::{Reply, Transport};
use crate::answer::whom::{Part, Whom, whom};
use crate::server::shared::Shared;
use crate::server::{ResolveError, Server, question};
use crate::view::Service;
use crate::wire::message::{Rcode, write_query};
use crate::wire::question::read;

/// Of one question, as this name server sees it: the kernel may answer it sooner ([`crate::answer::prepared`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    pub way: DnsWay,
    /// Stack and name, in lower case, of the services whose members the name could lead to.
    pub services: Vec<(String, String)>,
    /// Names, in lower case, of containers that it could lead to alone.
    pub containers: Vec<String>,
}

impl Server {
    /// What becomes of this question of `asker`. To be asked before [`Server::resolve`]: what others say is remembered.
    pub fn trace(&self, asker: IpAddr, name: &str, kind: &str) -> Result<Trace, ResolveError> {
        let packet = question(name, kind)?;
        let way = self.shared.way(asker, &packet);
        let view = self.shared.view();
        let (Some(asker), Ok(query)) = (view.asker(asker), read(&packet)) else {
            return Err(ResolveError::UnknownAsker(asker));
        };
        let names = |service: &&Service| {
            let (stack, name) = service.names();
            (stack.to_owned(), name.to_owned())
        };
        let (services, containers) = match whom(&view, asker, &query.name.labels().collect::<Vec<_>>()) {
            Some(Whom::Services(Part::Replica(n), services)) => {
                let names = services.iter().filter_map(|service| view.replica_name(service, n));
                (Vec::new(), names.map(|name| String::from_utf8_lossy(&name).into_owned()).collect())
            }
            Some(Whom::Services(_, services)) => (services.iter().map(names).collect(), Vec::new()),
            Some(Whom::Container(name, _)) => (Vec::new(), vec![String::from_utf8_lossy(name).into_owned()]),
            Some(Whom::Hostname(all)) => (
                Vec::new(),
                all.iter().map(|container| String::from_utf8_lossy(&container.name).into_owned()).collect(),
            ),
            None => (Vec::new(), Vec::new()),
        };
        Ok(Trace { way, services, containers })
    }
}

impl Shared {
    /// For a client that asks by UDP and sends no options.
    fn way(&self, asker: IpAddr, packet: &[u8]) -> DnsWay {
        match self.reply(asker, packet, Transport::Udp) {
            Reply::Send { bytes, rcode: Rcode::NoError, kind: Some(kind), is_repeatable: true, .. }
                if is_kept(packet, kind, &bytes) =>
            {
                DnsWay::Ready
            }
            Reply::Forward { query, alias: None } => self.forwarder_of(asker).way(&query),
            // It is written here, and what stands behind it is asked for each time.
            Reply::Forward { query, alias: Some(alias) } => {
                let behind = write_query(&alias, query.kind);
                let behind = behind
                    .as_deref()
                    .and_then(|packet| read(packet).ok().map(|query| self.forwarder_of(asker).way(&query)));
                behind.unwrap_or_default()
            }
            Reply::Send { .. } | Reply::Drop(_) => DnsWay::Full,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{STRANGER, WEB, ip};
    use crate::tests::serving_tests::{local, start};

    #[tokio::test]
    async fn a_question_is_answered_by_who_needs_least_for_it() {
        let server = start(vec![local(9)]);
        let way = |name: &str, kind: &str| server.trace(ip(WEB), name, kind).expect("known").way;
        assert_eq!(way("web", "A"), DnsWay::Ready);
        assert_eq!(way("web", "TXT"), DnsWay::Full);
        assert_eq!(way("nope.web.shop", "A"), DnsWay::Full);
        assert_eq!(way("localhost", "A"), DnsWay::Ready);
        assert_eq!(way("example.com", "A"), DnsWay::Forwarded);
        assert!(matches!(server.trace(ip(STRANGER), "web", "A"), Err(ResolveError::UnknownAsker(_))));
    }
}

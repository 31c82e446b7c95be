//! The hits of blocks at this host's proxies, which reject the clients that the dataplane cannot see.
//!
//! The agent sums the new hits of its proxies and stores the totals in each of them. A new proxy gets the totals from
//! the agent, and a new agent gets them from a proxy.

use std::collections::BTreeMap;
use std::io;

use remuda_agent_model::blocks::BlockSets;
use remuda_api::block::SetHits;
use remuda_proxy::control::Client;
use tokio::sync::watch;

/// The totals by the ID of a block set. There is at most one for each set of the assignment.
#[derive(Clone, Default)]
pub(crate) struct ProxyHits(watch::Sender<BTreeMap<String, u64>>);

impl ProxyHits {
    pub(crate) fn rows(&self) -> Vec<SetHits> {
        self.0.borrow().iter().map(|(id, total)| SetHits::new(id.clone(), *total)).collect()
    }

    /// Removes the totals of all other sets.
    pub(super) fn retain(&self, sets: &BlockSets) {
        self.0.send_modify(|totals| totals.retain(|id, _| sets.contains_key(id)));
    }
}

pub(super) struct HitReader {
    /// It has a connection of its own. An older proxy rejects the request, which ends a connection.
    client: Client,
    /// The totals that the proxy has.
    stored: BTreeMap<String, u64>,
}

impl HitReader {
    pub(super) fn new(client: Client) -> HitReader {
        HitReader { client, stored: BTreeMap::new() }
    }

    /// Adds the proxy's new hits to `hits`, and sends it the totals that it lacks. It is safe to cancel.
    pub(super) async fn exchange(&mut self, hits: &ProxyHits) -> io::Result<()> {
        let mut missing = hits.0.borrow().clone();
        self.stored.retain(|id, _| missing.contains_key(id));
        missing.retain(|id, total| self.stored.get(id) != Some(&*total));
        let reply = self.client.exchange_block_hits(&missing).await?;
        if reply.is_complete {
            self.stored.clear();
        }
        hits.0.send_modify(|totals| {
            for (id, (stored, new)) in reply.sets {
                let total = totals.entry(id.clone()).or_default();
                *total = total.saturating_add(new).max(stored);
                self.stored.insert(id, stored);
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::BlockSet;
    use remuda_proxy::control::{self, BlockUpdate};
    use remuda_proxy::{Options, Proxy};
    use remuda_routes::Config;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const BLOCKED: &str = "203.0.113.1";

    fn socket(name: &str) -> String {
        format!("remuda-agent-hits-{name}-{}", std::process::id())
    }

    fn client(name: &str) -> Client {
        let socket = socket(name);
        Client::new(move || control::connect(&socket))
    }

    async fn start_proxy(name: &str) -> Proxy {
        let options = Options { control_socket: socket(name), health_port: None, workers: 1, ..Options::default() };
        let proxy = Proxy::start(&options, Box::new(io::sink())).unwrap();
        let (mut config, mut update) = (Config::default(), BlockUpdate::default());
        config.settings.listeners = [(80, ([127, 0, 0, 1], 0).into())].into();
        config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
        (update.is_complete, update.sets) = (true, [(BLOCKED.to_owned(), (vec![BLOCKED.parse().unwrap()], 0))].into());
        client(name).change_blocks(&update).await.unwrap();
        client(name).apply(&config).await.unwrap();
        proxy
    }

    async fn send_blocked_requests(name: &str, count: usize) {
        let address = client(name).status().await.unwrap().listeners[&80];
        for _ in 0..count {
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            let request = format!("GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: {BLOCKED}\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            assert_eq!(&status, b"HTTP/1.1 403");
        }
    }

    async fn total(reader: &mut HitReader, hits: &ProxyHits) -> u64 {
        reader.exchange(hits).await.unwrap();
        hits.rows().iter().map(|row| row.hits).sum()
    }

    #[tokio::test]
    async fn each_hit_counts_once_across_a_proxy_replacement_and_an_agent_restart() {
        let _proxies = (start_proxy("old").await, start_proxy("new").await);
        let (mut old, mut new) = (HitReader::new(client("old")), HitReader::new(client("new")));
        let hits = ProxyHits::default();
        send_blocked_requests("old", 3).await;
        assert_eq!([total(&mut old, &hits).await, total(&mut old, &hits).await], [3, 3]);

        send_blocked_requests("old", 1).await;
        send_blocked_requests("new", 2).await;
        assert_eq!([total(&mut new, &hits).await, total(&mut old, &hits).await], [5, 6]);
        assert_eq!(total(&mut new, &hits).await, 6);

        let restarted = ProxyHits::default();
        assert_eq!(total(&mut HitReader::new(client("new")), &restarted).await, 6);
        send_blocked_requests("new", 1).await;
        assert_eq!(total(&mut HitReader::new(client("new")), &restarted).await, 7);
        assert_eq!(total(&mut HitReader::new(client("old")), &restarted).await, 7);
    }

    #[tokio::test]
    async fn a_restarted_proxy_gets_the_totals_again() {
        let _proxies = (start_proxy("before").await, start_proxy("after").await);
        let (mut reader, hits) = (HitReader::new(client("before")), ProxyHits::default());
        send_blocked_requests("before", 2).await;
        assert_eq!(total(&mut reader, &hits).await, 2);
        reader.client = client("after");
        assert_eq!([total(&mut reader, &hits).await, total(&mut reader, &hits).await], [2, 2]);
        assert_eq!(total(&mut HitReader::new(client("after")), &ProxyHits::default()).await, 2);
    }

    #[test]
    fn a_total_is_removed_with_its_set() {
        let hits = ProxyHits(watch::Sender::new([("kept".into(), 1), ("removed".into(), 2)].into()));
        hits.retain(&[("kept".to_owned(), BlockSet::new("kept", [BLOCKED.parse().unwrap()], 0))].into());
        assert_eq!(hits.rows(), [SetHits::new("kept".into(), 1)]);
    }
}

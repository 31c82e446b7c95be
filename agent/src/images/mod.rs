//! Keeps this host's images in line with its assignment: prefetches those of updates and removes unused ones.

mod download;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::shown::Shown;
use remuda_agent_model::told::Told;
use remuda_api::image::{ImageStatus, Prefetch, pinned};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::download::Server;
use crate::link::Identity;
use crate::runner::{Next, Outcome, Step};
use crate::runtime::docker::{ImageRequest, Images, Needed};

/// Finding prefetch requests reads every service, so a burst of changes is handled at once.
const SCAN_PAUSE: Duration = Duration::from_millis(100);

/// A service id and one of its requests.
type Key = (u32, u64);

/// Lets `images` download the images that were pushed to the server.
pub(crate) fn download_from_server(images: &Images, identity: Arc<Identity>) {
    images.download_from(Arc::new(Server(identity)));
}

/// Pulls the images of updates, and publishes the results for the report.
pub(crate) async fn prefetch(
    images: Images,
    mut shown: watch::Receiver<Arc<Shown>>,
    statuses: watch::Sender<Vec<ImageStatus>>,
) {
    // The error of each finished request, which is empty after a success.
    let mut results: BTreeMap<Key, Option<String>> = BTreeMap::new();
    let (mut pulls, mut scanned) = (JoinSet::new(), None);
    loop {
        let latest = shown.borrow_and_update().clone();
        if let Some(told) = latest.told.as_ref().filter(|told| scanned != Some(told.generation)) {
            scanned = Some(told.generation);
            let requests = requests(told);
            results.retain(|key, _| requests.contains_key(key));
            for (key, request) in requests {
                results.entry(key).or_insert_with(|| {
                    pulls.spawn(pull(images.clone(), key, request.clone()));
                    None
                });
            }
        }
        let status = |(&(service_id, request), error): (&Key, &Option<String>)| {
            Some(ImageStatus { service_id, request, error: error.clone()? })
        };
        let finished: Vec<ImageStatus> = results.iter().filter_map(status).collect();
        statuses.send_if_modified(|sent| std::mem::replace(sent, finished.clone()) != finished);
        let changed = async {
            tokio::time::sleep(SCAN_PAUSE).await;
            shown.changed().await
        };
        tokio::select! {
            Some(Ok((key, error))) = pulls.join_next() => {
                results.entry(key).and_modify(|result| *result = Some(error));
            }
            changed = changed => if changed.is_err() { return },
        }
    }
}

async fn pull(images: Images, key: Key, request: Prefetch) -> (Key, String) {
    let image = pinned(&request.image, &request.digest, request.is_pushed);
    let request = ImageRequest { image: &image, platform: &request.platform, pull: &request.pull };
    (key, images.prefetch(request).await.err().unwrap_or_default())
}

/// The prefetch requests for this host.
fn requests(told: &Told) -> BTreeMap<Key, &Prefetch> {
    let all = told.services().filter_map(|service| Some((service.id, service.prefetch.as_ref()?)));
    let own = all.filter(|(_, prefetch)| prefetch.node_ids.contains(&told.rest().node_id));
    own.map(|(service_id, prefetch)| ((service_id, prefetch.request), prefetch)).collect()
}

/// The step that removes unused images.
pub(crate) struct Collector {
    pub(crate) images: Images,
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
}

impl Step for Collector {
    async fn run(&mut self) -> Outcome {
        let latest = self.shown.borrow().clone();
        if let Some(names) = latest.told.as_ref().and_then(needed)
            && let Err(error) = self.images.collect(&names.iter().map(String::as_str).collect::<Needed>()).await
        {
            // The runtime reports an engine that is down.
            tracing::debug!("cannot remove unused images: {error}");
        }
        Ok(Next::Wait)
    }
}

/// The images of all kept revisions and of this host's containers. `None` if the server does not list them.
fn needed(told: &Told) -> Option<Vec<String>> {
    told.rest().fleet.as_ref().filter(|fleet| fleet.lists_images)?;
    let own = told.rest().containers.iter().map(|c| pinned(&c.image, &c.image_digest, c.image_is_pushed));
    Some(told.services().flat_map(|service| service.images.iter().cloned()).chain(own).collect())
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Assignment, Container, Fleet, Service};

    use super::*;

    fn told(lists_images: bool) -> Told {
        let service = |id, node_ids: &[u32]| Service {
            id,
            images: vec![format!("localhost/app:{id}")],
            prefetch: Some(Prefetch { node_ids: node_ids.to_vec(), request: 9, ..Prefetch::default() }),
            ..Service::default()
        };
        Told::from(Assignment {
            node_id: 2,
            fleet: Some(Fleet { lists_images, ..Fleet::default() }),
            services: vec![service(1, &[1, 2]), service(2, &[3])],
            containers: vec![Container { image: "localhost/old".into(), ..Container::default() }],
            ..Assignment::default()
        })
    }

    #[test]
    fn a_host_prefetches_only_where_it_is_listed() {
        assert_eq!(requests(&told(true)).into_keys().collect::<Vec<_>>(), [(1, 9)]);
    }

    #[test]
    fn nothing_is_removed_unless_the_server_lists_the_images() {
        assert_eq!(needed(&told(false)), None);
        assert_eq!(needed(&told(true)).unwrap(), ["localhost/app:1", "localhost/app:2", "localhost/old"]);
    }
}

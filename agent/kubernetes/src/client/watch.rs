//! Lists and watches one kind of object.

use std::borrow::Cow;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use kube::core::{DynamicResourceScope, ObjectMeta};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Resource};
use remuda_sys::problems::Problems;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{RETRY, WATCH_TIMEOUT_S, cause};
use crate::objects::{Key, Kind, Object, key};
use crate::translate::Change;

/// The objects in one page of a list. Each kind holds one page in memory twice.
const PAGE_SIZE: u32 = 250;
/// A resumed watch can be silent, so it counts as working after this time without an error. It exceeds the time that a
/// failing attempt takes.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// How soon a kind that the API server lacks or forbids is tried again.
const ABSENT_RETRY: Duration = Duration::from_secs(60);

/// An object of any kind as JSON text, so that the binary contains the generic watcher once.
#[derive(Clone, Debug)]
struct Raw {
    metadata: ObjectMeta,
    json: Box<RawValue>,
}

#[derive(Deserialize)]
struct Head {
    metadata: HeadMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HeadMetadata {
    name: Option<String>,
    namespace: Option<String>,
    resource_version: Option<String>,
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let head: Head = serde_json::from_str(json.get()).map_err(serde::de::Error::custom)?;
        let HeadMetadata { name, namespace, resource_version } = head.metadata;
        Ok(Raw { metadata: ObjectMeta { name, namespace, resource_version, ..ObjectMeta::default() }, json })
    }
}

impl Resource for Raw {
    type DynamicType = Kind;
    type Scope = DynamicResourceScope;

    fn kind(kind: &Kind) -> Cow<'_, str> {
        kind.name().into()
    }

    fn group(kind: &Kind) -> Cow<'_, str> {
        kind.group().into()
    }

    fn version(_: &Kind) -> Cow<'_, str> {
        "v1".into()
    }

    fn plural(kind: &Kind) -> Cow<'_, str> {
        kind.plural().into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl Raw {
    fn key(&self) -> Key {
        key(self.metadata.namespace.as_deref().unwrap_or_default(), self.metadata.name.as_deref().unwrap_or_default())
    }
}

/// Sends the changes to all objects of one kind until the receiver is dropped. It retries after every error.
pub(crate) async fn follow(client: Client, kind: Kind, changes: mpsc::Sender<Change>, problems: Problems) {
    let about = format!("Kubernetes {}", kind.plural());
    let mut config = watcher::Config::default().timeout(WATCH_TIMEOUT_S).page_size(PAGE_SIZE);
    if kind == Kind::Pod {
        config = config.fields("status.phase!=Succeeded,status.phase!=Failed");
    }
    let mut backoff = RETRY;
    loop {
        let mut events = pin!(watcher(Api::<Raw>::all_with(client.clone(), &kind), config.clone()));
        loop {
            let is_failing = backoff.is_retrying();
            let next =
                if is_failing { timeout(RECOVERY_TIME, events.next()).await.ok() } else { Some(events.next().await) };
            let change = match next {
                None => None,
                Some(None) => break,
                Some(Some(Ok(event))) => Some(change(kind, event)),
                // The resource version has expired, which is routine. The watcher lists again.
                Some(Some(Err(watcher::Error::WatchError(status)))) if status.code == 410 => {
                    tokio::time::sleep(RETRY.first_delay()).await;
                    continue;
                }
                // Kubernetes has this kind since 1.33, and an older ClusterRole lacks it. The other kinds must not wait.
                Some(Some(Err(watcher::Error::InitialListFailed(kube::Error::Api(status)))))
                    if kind == Kind::ServiceCidr && matches!(status.code, 403 | 404) =>
                {
                    match status.code {
                        403 => problems
                            .set(&about, "cannot list them, so their ranges are not served; update the ClusterRole"),
                        _ => problems.clear(&about),
                    }
                    if changes.send(Change::Unavailable(kind)).await.is_err() {
                        return;
                    }
                    // The next list that succeeds clears the problem.
                    tokio::time::sleep(ABSENT_RETRY.max(backoff.next_delay())).await;
                    break;
                }
                Some(Some(Err(error))) => {
                    problems
                        .set(&about, format!("cannot list or watch, so changes are not applied: {}", cause(&error)));
                    tokio::time::sleep(backoff.next_delay()).await;
                    if needs_list(&error) {
                        break;
                    }
                    continue;
                }
            };
            // A list starts before its first request, so that proves nothing.
            if is_failing && !matches!(change, Some(Change::ListStarted(_))) {
                backoff.reset();
                problems.clear(&about);
            }
            if let Some(change) = change
                && changes.send(change).await.is_err()
            {
                return;
            }
        }
    }
}

/// Whether resuming could fail for ever or has skipped an event. The watcher itself lists again only after error 410
/// inside a watch. Error 504 rejects a resource version from before a restore of etcd.
fn needs_list(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::WatchError(status) | watcher::Error::WatchStartFailed(kube::Error::Api(status)) => {
            matches!(status.code, 410 | 504)
        }
        watcher::Error::WatchFailed(error) => matches!(error, kube::Error::SerdeError(_)),
        _ => false,
    }
}

fn change(kind: Kind, event: Event<Raw>) -> Change {
    match event {
        Event::Init => Change::ListStarted(kind),
        Event::InitDone => Change::ListDone(kind),
        Event::Delete(raw) => Change::Delete(kind, raw.key()),
        Event::Apply(raw) | Event::InitApply(raw) => match Object::parse(kind, raw.json.get()) {
            Ok(object) => Change::Put(object),
            Err(error) => {
                tracing::warn!("cannot parse {} {}, so this version is ignored: {error}", kind.name(), raw.key());
                Change::Keep(kind, raw.key())
            }
        },
    }
}

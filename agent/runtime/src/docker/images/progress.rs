//! The progress of a pull, for status messages.

use std::collections::BTreeMap;

use bollard::models::CreateImageInfo;

use crate::docker::engine::EngineError;

#[derive(Clone, Debug)]
pub(super) enum Progress {
    /// For example `34 of 80 MB`. Empty while nothing is known.
    Running(String),
    /// The registry limits the request rate, and the next attempt is in this many seconds.
    RateLimited(u64),
    Done(Result<(), EngineError>),
}

impl Progress {
    pub(super) fn of_bytes(done: u64, total: u64) -> Progress {
        Progress::Running(match total {
            0 => String::new(),
            _ => format!("{} of {} MB", done.div_ceil(1_000_000), total.div_ceil(1_000_000)),
        })
    }
}

/// The downloaded and total bytes of each layer.
#[derive(Default)]
pub(super) struct Layers(BTreeMap<String, (u64, u64)>);

impl Layers {
    pub(super) fn update(&mut self, info: CreateImageInfo) {
        let (Some(id), Some(status)) = (info.id, info.status) else { return };
        let layer = self.0.entry(id).or_default();
        let detail = info.progress_detail.unwrap_or_default();
        let bytes = |count: Option<i64>| count.and_then(|count| u64::try_from(count).ok()).unwrap_or(0);
        match status.as_str() {
            "Downloading" => *layer = (bytes(detail.current), bytes(detail.total)),
            // Extraction reports other numbers.
            "Download complete" | "Extracting" | "Pull complete" => layer.0 = layer.1,
            _ => {}
        }
    }

    pub(super) fn progress(&self) -> Progress {
        Progress::of_bytes(self.0.values().map(|layer| layer.0).sum(), self.0.values().map(|layer| layer.1).sum())
    }
}

#[cfg(test)]
mod tests {
    use bollard::models::ProgressDetail;

    use super::*;

    #[test]
    fn progress_is_the_sum_of_the_layers() {
        let mut layers = Layers::default();
        let mut update = |id: &str, status: &str, current: i64, total: i64| {
            layers.update(CreateImageInfo {
                id: Some(id.into()),
                status: Some(status.into()),
                progress_detail: Some(ProgressDetail { current: Some(current), total: Some(total) }),
                error_detail: None,
            });
            let Progress::Running(text) = layers.progress() else { panic!("the pull has ended") };
            text
        };
        assert_eq!(update("a", "Pulling fs layer", 0, 0), "");
        assert_eq!(update("a", "Downloading", 4_000_000, 30_000_000), "4 of 30 MB");
        assert_eq!(update("b", "Downloading", 1_000_000, 50_000_000), "5 of 80 MB");
        assert_eq!(update("a", "Download complete", 0, 0), "31 of 80 MB");
        assert_eq!(update("a", "Extracting", 1, 2), "31 of 80 MB");
    }
}

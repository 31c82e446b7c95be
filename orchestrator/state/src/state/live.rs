//! What is known of a host that is not stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::image::ImageStatus;
use remuda_api::link::CheckOutcome;
use remuda_api::resource::{Condition, HostState};

/// Images remembered of one host: more than most run. Whoever has had more begins anew.
const IMAGES_MAX: usize = 256;

/// What is known of a host since this server started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Live {
    pub state: HostState,
    /// Why it is in this state; empty = it is ready.
    pub reason: String,
    /// What ran there is placed elsewhere: dead (unless the brake holds), or control-lost for too long.
    pub is_lost: bool,
    /// What must not run twice, and may run there while it is lost.
    pub copies: Copies,
    /// New connections avoid it while a service has members elsewhere: it was found suspect or dead.
    pub is_avoided: bool,
    /// When it was found reachable again, after it had been suspect or dead or this server had started (unix ms); 0 = it
    /// always was. What was found of it, and by it, before then may mean its network and nothing else.
    pub reachable_since_ms: u64,
    /// The last generation whose every step the host has done; 0 = none said.
    pub generation: u64,
    /// Its agent may still be loading new programs: it has not reported an applied assignment since its version changed,
    /// or since this server started.
    pub is_upgrading: bool,
    /// Steps that keep failing there, in words.
    pub problems: Vec<String>,
    /// Why the tunnel address that it reports is not used.
    pub rejected_address: Option<String>,
    /// What it found of the containers it checks, by endpoint id.
    pub checks: Arc<BTreeMap<u32, Vote>>,
    /// From which containers ran there: it need not fetch them, unless somebody removed them.
    pub images: Arc<BTreeSet<String>>,
    /// Set while most of its peers cannot reach it through the tunnel.
    pub tunnel_fault: Option<Condition>,
    /// Set while a tunnel path of this host fails, but the host stays in service.
    pub tunnel_warning: Option<Condition>,
    /// It stays in service only because the tunnel fails on most hosts.
    pub is_tunnel_held: bool,
    /// A disk that every new container needs is full.
    pub is_disk_full: bool,
    /// Its answers to prefetch requests, from its last report.
    pub prefetched: Vec<ImageStatus>,
    /// The published ports that it cannot open, from its last report.
    pub failed_ports: Vec<remuda_api::link::FailedPort>,
    /// The recent exits of its containers, oldest first.
    pub exits: Arc<Vec<remuda_api::link::ContainerExit>>,
    /// The state of its WireGuard devices, from its last report.
    pub encryption: Option<Arc<remuda_api::encryption::HostReport>>,
    /// How many peers it reaches natively, from its last report.
    pub native: Option<remuda_api::tunnel::native::PeerCounts>,
}

/// What is known of containers that must not run twice, on a host that is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Copies {
    /// Nobody has looked up yet how long they may run. So it is of hosts that are not lost.
    #[default]
    Unknown,
    /// It was permitted to run them at this time for the last time; ends until `seen_ms` are noted (both unix ms).
    Permitted { at_ms: u64, seen_ms: u64 },
    /// The host was found alive without its agent: nobody stops them there.
    Unwatched,
}

impl Live {
    /// Whether the tunnel to most of its peers fails.
    pub fn is_tunnel_down(&self) -> bool {
        self.tunnel_fault.is_some() || self.is_tunnel_held
    }

    /// Whether the host has not reconnected since this server started. It is ready or gone within seconds.
    pub fn is_unheard(&self) -> bool {
        self.state == HostState::Suspect && self.generation == 0 && self.reachable_since_ms == 0
    }

    pub fn note_image(&mut self, image: &str) {
        if self.images.contains(image) {
            return;
        }
        let images = Arc::make_mut(&mut self.images);
        if images.len() >= IMAGES_MAX {
            images.clear();
        }
        images.insert(image.to_owned());
    }
}

/// What one checker says of one container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    pub outcome: CheckOutcome,
    /// When it was first heard (unix ms).
    pub since_ms: u64,
    pub reason: String,
}

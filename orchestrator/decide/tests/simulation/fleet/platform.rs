//! What controllers get from the server process: measurements, keys and the progress of certificate orders.

use std::cell::{Cell, RefCell};

use remuda_api::blob::Content;
use remuda_control::Controller;
use remuda_decide::scaling::Usage;
use remuda_decide::state::{Container, State};
use remuda_decide::table::Cipher;

use super::audit::Audit;

pub const API_ADDRESS: &str = "192.0.2.254:8443";
const NONCE_BYTES: usize = 16;

#[derive(Default)]
pub struct Platform {
    /// What each container uses.
    pub cpu_cores: f64,
    /// The host name for which a certificate is being ordered.
    pub order: Option<String>,
    pub audit: RefCell<Audit>,
    /// Stands in for random numbers.
    counter: Cell<u64>,
}

impl Platform {
    fn next(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1)
    }
}

impl remuda_control::Server for Platform {
    fn usage(&self, _: &Container) -> Option<Usage> {
        Some(Usage { cpu_cores: self.cpu_cores, memory_bytes: 0 })
    }

    fn address(&self) -> &str {
        API_ADDRESS
    }

    fn ca_pem(&self) -> String {
        "authority".into()
    }

    fn cipher(&self) -> &dyn Cipher {
        self
    }

    fn new_api_key(&self) -> (String, String) {
        let number = self.next();
        (format!("key-{number}"), format!("digest-{number}"))
    }

    fn new_gossip_key(&self) -> String {
        format!("{:064x}", self.next())
    }

    fn is_ordering(&self) -> bool {
        self.order.is_some()
    }

    fn observe(&self, controller: &dyn Controller, has_run: bool, state: &State) {
        self.audit.borrow_mut().observe(controller.name(), has_run, state);
    }
}

/// Only prefixes a nonce.
impl Cipher for Platform {
    fn encrypt(&self, _: &str, bytes: &[u8]) -> Content {
        Content([format!("{:0NONCE_BYTES$x}", self.next()).as_bytes(), bytes].concat())
    }

    fn decrypt(&self, _: &str, encrypted: &Content) -> Option<Vec<u8>> {
        encrypted.0.get(NONCE_BYTES..).map(<[u8]>::to_vec)
    }
}

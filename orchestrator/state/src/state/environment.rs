//! Another environment of the same server: what must be its alone. All else of it is in a state of its own.

use ipnetwork::Ipv4Network;
use serde::{Deserialize, Serialize};

use super::FleetRecord;
use crate::table::{RestoreRule, Schema, Stored, Summary};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Environment {
    /// Its VNI, too.
    pub id: u32,
    pub name: String,
    pub overlay_pool: Ipv4Network,
    pub vip_pool: Ipv4Network,
}

impl Environment {
    /// What its own state begins with, but for secrets.
    pub fn fleet(&self) -> FleetRecord {
        FleetRecord {
            environment_id: self.id,
            environment: self.name.clone(),
            overlay_pools: vec![self.overlay_pool],
            vip_pools: vec![self.vip_pool],
            ..FleetRecord::default()
        }
    }
}

impl Stored for Environment {
    const SCHEMA: Schema<Self> = Schema {
        prefix: "environment",
        encrypted: None,
        restore: RestoreRule::Reported(|name, environment| Summary::of(format!("environment {name}"), environment)),
    };
}

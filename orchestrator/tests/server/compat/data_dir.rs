//! Rebuilds the recorded data directory with new key material.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use redb::{Database, TableDefinition};
use serde_json::{Value, json};

use super::credentials::{self, Authority, SecretsKey};
use crate::common::Identity;

/// The name and folder of each recorded environment.
pub const ENVIRONMENTS: [(&str, &str); 2] = [("default", ""), ("staging", "environments/2")];

pub struct DataDir {
    pub dir: tempfile::TempDir,
    pub ca: Authority,
    /// The records that were written, by environment and key.
    pub records: BTreeMap<&'static str, BTreeMap<String, Value>>,
    /// API keys by name.
    pub keys: BTreeMap<String, String>,
    /// The secrets of the join tokens.
    pub tokens: Vec<String>,
    pub hosts: Vec<Identity>,
}

impl DataDir {
    pub fn rebuild() -> DataDir {
        let mut data = DataDir {
            dir: tempfile::tempdir().expect("a directory"),
            ca: Authority::generate(),
            records: BTreeMap::new(),
            keys: BTreeMap::new(),
            tokens: Vec::new(),
            hosts: Vec::new(),
        };
        for (environment, folder) in ENVIRONMENTS {
            data.write_environment(environment, folder);
        }
        let admin_key = format!("{}\n", data.keys["admin"]);
        for (name, content) in
            [("ca.pem", data.ca.0.pem()), ("ca.key", data.ca.0.key().serialize_pem()), ("admin.key", admin_key)]
        {
            fs::write(data.dir.path().join(name), content).expect("written");
        }
        for name in remuda_compat::text("server/files.txt").lines() {
            assert!(data.dir.path().join(name).is_file(), "{name} was not rebuilt");
        }
        data
    }

    fn write_environment(&mut self, environment: &'static str, folder: &str) {
        let (folder, key) = (self.dir.path().join(folder), SecretsKey(rand::random()));
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join("secrets.key"), format!("{}\n", hex::encode(key.0))).expect("written");
        let mut recorded = remuda_compat::table(&format!("server/store-{environment}.json"));
        let numbers = recorded.remove("numbers").expect("the revision and format");
        let records = recorded.into_iter().map(|(name, record)| self.with_new_keys(name, record, &key)).collect();
        write_store(&folder.join("state.redb"), &numbers, &records);
        self.records.insert(environment, records);
    }

    /// Replaces the key material of a record, and renews the records that expire.
    fn with_new_keys(&mut self, mut name: String, mut record: Value, key: &SecretsKey) -> (String, Value) {
        let now_ms = remuda_orchestrator::clock::now_ms();
        let (kind, id) = name.split_once('/').unwrap_or((&name, ""));
        if let Some(plain) = record.get("sealed").and_then(Value::as_str) {
            record["sealed"] = json!(STANDARD.encode(key.encrypt(id, STANDARD.decode(plain).expect("base64"))));
        }
        match kind {
            "fleet" => record["gossip_key"] = json!(hex::encode(rand::random::<[u8; 32]>())),
            "answered" => record["at_ms"] = json!(now_ms),
            // The update of this container's service ends when it has been healthy for a day.
            "container" if id == "updates-updating-2" => record["verdict"]["since_ms"] = json!(now_ms),
            "node" => {
                let (identity, digest) = self.ca.host(u32::from_str_radix(id, 16).expect("a node ID"));
                record["keys"] = json!([digest]);
                self.hosts.push(identity);
            }
            "key" => {
                let key = format!("remuda_key_{}", credentials::secret());
                name = format!("key/{}", credentials::digest(&key));
                self.keys.insert(record["name"].as_str().expect("a name").to_owned(), key);
            }
            "token" => {
                let secret = credentials::secret();
                name = format!("token/{}", credentials::digest(&secret));
                record["expires_ms"] = json!(now_ms + 3_600_000);
                self.tokens.push(secret);
            }
            _ => {}
        }
        (name, record)
    }
}

fn write_store(path: &Path, numbers: &Value, records: &BTreeMap<String, Value>) {
    let database = Database::create(path).expect("a store");
    let transaction = database.begin_write().expect("a transaction");
    {
        let mut table = transaction.open_table(TableDefinition::<&str, u64>::new("numbers")).expect("a table");
        for (name, number) in numbers.as_object().expect("an object") {
            table.insert(name.as_str(), number.as_u64().expect("a number")).expect("inserted");
        }
        let mut table = transaction.open_table(TableDefinition::<&str, &[u8]>::new("records")).expect("a table");
        for (name, record) in records {
            table.insert(name.as_str(), record.to_string().as_bytes()).expect("inserted");
        }
    }
    transaction.commit().expect("committed");
}

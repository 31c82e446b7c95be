//! Frontends' keys as the maps have them.

use remuda_abi::frontend::{FRONTEND_DEDICATED, Frontend as FrontendValue, FrontendKey as KeyValue};
use remuda_agent_model::action::{FrontendKey, HOST_PORT_ID};

use crate::bpf::entries::{be, ip_of};

pub(super) fn key_value(vni: u32, key: FrontendKey) -> KeyValue {
    match key {
        FrontendKey::Vip(ip) => KeyValue::vip(vni, be(ip)),
        FrontendKey::VipPort { ip, protocol, port } | FrontendKey::External { ip, protocol, port } => {
            KeyValue::vip_port(vni, be(ip), port.to_be(), protocol)
        }
        FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port } => {
            KeyValue::published(vni, port.to_be(), protocol)
        }
    }
}

/// The other key that has the same entry in the map. A port has both while it changes to or from `mode: host`.
pub(super) fn twin(key: FrontendKey) -> Option<FrontendKey> {
    match key {
        FrontendKey::Published { protocol, port } => Some(FrontendKey::HostPort { protocol, port }),
        FrontendKey::HostPort { protocol, port } => Some(FrontendKey::Published { protocol, port }),
        FrontendKey::Vip(_) | FrontendKey::VipPort { .. } | FrontendKey::External { .. } => None,
    }
}

pub(super) fn key_of(key: &KeyValue, value: &FrontendValue) -> FrontendKey {
    let (protocol, port) = (key.proto, u16::from_be(key.port_be));
    match key.addr_be {
        0 if value.id & HOST_PORT_ID != 0 => FrontendKey::HostPort { protocol, port },
        0 => FrontendKey::Published { protocol, port },
        ip if value.flags & FRONTEND_DEDICATED != 0 => FrontendKey::External { ip: ip_of(ip), protocol, port },
        vip if key.proto == 0 => FrontendKey::Vip(ip_of(vip)),
        vip => FrontendKey::VipPort { ip: ip_of(vip), protocol, port },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frontend_key_survives_the_way_to_the_map_and_back() {
        let keys = [
            (FrontendKey::Vip([10, 43, 0, 7].into()), 5),
            (FrontendKey::VipPort { ip: [10, 43, 0, 7].into(), protocol: 6, port: 80 }, 5),
            (FrontendKey::Published { protocol: 6, port: 8080 }, 6),
            (FrontendKey::HostPort { protocol: 17, port: 53 }, HOST_PORT_ID | 1),
        ];
        for (key, id) in keys {
            assert_eq!(key_of(&key_value(9, key), &FrontendValue { id, ..FrontendValue::default() }), key);
        }
        let key = FrontendKey::External { ip: [198, 51, 100, 1].into(), protocol: 6, port: 80 };
        let value = FrontendValue { id: 7, flags: FRONTEND_DEDICATED, ..FrontendValue::default() };
        assert_eq!(key_of(&key_value(9, key), &value), key);
    }
}

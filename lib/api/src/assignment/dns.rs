//! How hosts are told to answer a service's name.

use serde::{Deserialize, Serialize};

use crate::dns::{AddressOrder, DnsSpec, WhenEmpty};

/// A [`DnsSpec`]; see there.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceDns {
    /// A [`AddressOrder`] by name; empty, or a word this host does not know: `shuffle`.
    #[prost(string, tag = "1")]
    pub order: String,
    /// 0 = all.
    #[prost(uint32, tag = "2")]
    pub limit: u32,
    #[prost(uint32, optional, tag = "3")]
    pub ttl_s: Option<u32>,
    #[prost(bool, tag = "4")]
    pub last_resort: bool,
    #[prost(bool, tag = "5")]
    pub rescue: bool,
    #[prost(bool, tag = "6")]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_unhealthy: bool,
}

impl ServiceDns {
    /// `None`: nothing is asked for.
    pub fn told(spec: &DnsSpec) -> Option<ServiceDns> {
        let order = match spec.order {
            AddressOrder::Shuffle => String::new(),
            other => other.name().into(),
        };
        let (limit, last_resort) = (spec.limit.unwrap_or(0), spec.when_empty == WhenEmpty::LastResort);
        let told = ServiceDns {
            order,
            limit,
            ttl_s: spec.ttl_s,
            last_resort,
            rescue: spec.rescue,
            include_unhealthy: spec.include_unhealthy,
        };
        (*spec != DnsSpec::default()).then_some(told)
    }

    pub fn address_order(&self) -> AddressOrder {
        AddressOrder::ALL.into_iter().find(|order| order.name() == self.order).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_told_of_what_is_asked_for_and_of_nothing_else() {
        assert_eq!(ServiceDns::told(&DnsSpec::default()), None);
        for order in AddressOrder::ALL {
            let when_empty = WhenEmpty::LastResort;
            let spec =
                DnsSpec { order, limit: Some(2), ttl_s: Some(0), when_empty, rescue: true, ..DnsSpec::default() };
            let told = ServiceDns::told(&spec).expect("something is asked for");
            assert_eq!((told.address_order(), told.limit, told.ttl_s), (order, 2, Some(0)));
            assert!(told.last_resort && told.rescue);
        }
        let newer = ServiceDns { order: "random-walk".into(), ..ServiceDns::default() };
        assert_eq!(newer.address_order(), AddressOrder::Shuffle);
    }
}

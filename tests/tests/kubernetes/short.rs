//! The short form: one cluster, and one pass over each subject.

use crate::site::on_remuda;
use crate::{balancers, chart, disruption, endpoints, names, paths, policy, services, sidecar};

#[test]
fn the_chart_gives_a_cluster_its_network_services_and_names() {
    on_remuda(
        &["dns.egress=enforce", balancers::POOL, balancers::CLASS],
        &[
            &services::matrix,
            &services::client_addresses,
            &services::added_address,
            &services::second_range,
            &services::http_endpoints,
            &services::unsupported_port_event,
            &endpoints::outside,
            &endpoints::udp_flows_move,
            &sidecar::annotation,
            &paths::direct_server_return,
            &balancers::ejection,
            &balancers::adaptive,
            &balancers::addresses,
            &names::records,
            &names::search_list,
            &names::answered_in_the_kernel,
            &names::egress_policy,
            &|cluster| policy::cases(cluster, 1),
            &chart::commands,
            &chart::static_plugin,
            &chart::discovery,
            &chart::network_condition,
            &disruption::selector_change,
            &disruption::rolling_upgrade,
        ],
    );
}

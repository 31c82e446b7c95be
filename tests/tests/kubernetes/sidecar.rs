//! Pods whose connections are translated per packet, as sidecar meshes need.

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::Cluster;

use crate::site::{eventually, on_remuda, probe};
use crate::{disruption, names, services};

const TARGETS: [&str; 3] = ["10.96.1.1:80", "198.51.100.2:80", "192.168.211.12:30001"];

/// Whether a proxy in the pod `client` learns each address that was dialled.
fn sees_dialled_addresses(cluster: &Cluster) -> Result<Vec<bool>> {
    let rule = "type nat hook output priority -100; meta l4proto tcp redirect to :15001;";
    cluster.shell("n1/client", &format!("nft 'table ip mesh {{ chain c {{ {rule} }}; }}'"))?;
    let seen = TARGETS.iter().map(|to| Ok(probe(cluster, "n1/client", &["sidecar", to])?.trim() == *to)).collect();
    cluster.shell("n1/client", "nft delete table ip mesh")?;
    seen
}

fn expect(cluster: &Cluster, is_per_packet: bool) -> Result<()> {
    eventually("the original destinations", &|| {
        let seen = sees_dialled_addresses(cluster)?;
        ensure!(seen == [is_per_packet; 3], "{TARGETS:?}: {seen:?}");
        Ok(())
    })
}

/// The annotation takes effect on a running pod, which then reaches the same backends.
pub fn annotation(cluster: &Cluster) -> Result<()> {
    expect(cluster, false)?;
    cluster.kubectl("-n shop annotate pod client remuda.io/service-translation=per-packet")?;
    let result = expect(cluster, true).and_then(|()| services::matrix(cluster));
    cluster.kubectl("-n shop annotate pod client remuda.io/service-translation-")?;
    result.and_then(|()| expect(cluster, false))
}

#[test]
#[ignore = "needs --full"]
fn with_per_packet_translation_sidecars_see_the_cluster_ip_and_services_work_as_before() {
    on_remuda(
        &["serviceTranslation=per-packet"],
        &[
            &services::matrix,
            &|cluster| expect(cluster, true),
            &services::http_endpoints,
            &names::records,
            &disruption::selector_change,
            &disruption::rolling_upgrade,
        ],
    );
}

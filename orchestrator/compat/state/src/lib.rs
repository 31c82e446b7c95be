//! The released paths of `remuda-state`. New code imports `remuda-decide`.

pub use remuda_decide::network::native;
pub use remuda_decide::{encryption, network, ownership, restore, traffic};
pub use remuda_records::{state, text};

pub mod workload {
    pub use remuda_decide::access::{docker_socket, identity};
    pub use remuda_decide::replicas::{leave, sidekicks, single, templates};
    pub use remuda_decide::volumes::{
        adopt as volume_adoption, anonymous as volume_anonymous, copies as volume_copies, identity as volume_identity,
        writers as volume_writers,
    };
    pub use remuda_decide::{blobs, drain, place, rollout, runtime, volumes};
}

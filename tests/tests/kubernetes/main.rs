//! The Helm chart on a cluster with real kubelets and containerd. Needs root.
//!
//! `short` runs by default, and the others with `--full`. The objects and expected results are in `fixtures`.

mod balancers;
mod chart;
mod differential;
mod disruption;
mod dual_stack;
mod endpoints;
mod etcd;
mod names;
mod paths;
mod policy;
mod released;
mod scale;
mod services;
mod short;
mod sidecar;
mod site;

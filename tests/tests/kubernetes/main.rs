//! Real Kubernetes by qb, on hosts of the laboratory: from the packages to a host that is as it was.
//!
//! As root, through `just test-kubernetes`. Each test has a laboratory of its own; they run one after the other,
//! since one cluster takes what two cores have.

mod addon_figures;
mod addon_sets;
mod addons;
mod care;
mod conformance;
mod demo;
mod disaster;
mod drains;
mod etcd;
mod events;
mod exports;
mod faults;
mod health;
mod identity;
mod install;
mod life;
mod policies;
mod ready;
mod restart;
mod rolling;
mod slow;
mod unfit;
mod unmanaged;
mod up;
mod versions;

/// The cluster.
const CLUSTER: &str = "c1";

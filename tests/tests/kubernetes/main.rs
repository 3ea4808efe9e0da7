//! Real Kubernetes by qb, on hosts of the laboratory: from the packages to a host that is as it was.
//!
//! As root, through `just test-kubernetes`. Each test has a laboratory of its own.

mod addon_figures;
mod addon_hosts;
mod addon_manifests;
mod addon_sets;
mod addons;
mod administration;
mod by_hand;
mod company;
mod components;
mod conformance;
mod demo;
mod disaster;
mod drain_choices;
mod drain_plans;
mod drains;
mod etcd;
mod events;
mod exports;
mod failover;
mod faults;
mod fencing;
mod guides;
mod harm;
mod health;
mod hosts;
mod identity;
mod install;
mod life;
mod lifecycle;
mod members;
mod moves;
mod ordinary_days;
mod outage;
mod pod_networks;
mod policies;
mod portal;
mod power;
mod ready;
mod rest;
mod restart;
mod rolling;
mod shell;
mod signed_addresses;
mod signed_options;
mod slow;
mod sso;
mod static_pods;
mod storage;
mod story;
mod template;
mod unfit;
mod unmanaged;
mod up;
mod versions;
mod volumes;
mod waves;
#[path = "../story/mod.rs"]
mod ways;

/// The cluster.
const CLUSTER: &str = "c1";

//! The relay through its public API: real connections on 127.0.0.1, a site whose state is the real
//! state machine, and agents that are just enough of one.

#![allow(clippy::unwrap_used)]

mod agent;
mod alerts;
// The tests of instances and of deployments use the rest of it.
#[allow(dead_code)]
mod client;
mod dark;
mod fleet;
mod fleet_access;
mod fleet_delivery;
mod fleet_restore;
mod flow;
mod handshake;
mod hostile;
mod join;
mod links;
mod operation;
mod orgs;
mod outbox;
mod outer;
mod packages;
#[allow(dead_code)]
mod postgres;
mod program;
mod quotas;
mod repository;
mod revocations;
mod rights;
mod rush;
mod schedules;
mod sessions;
mod signed_copies;
mod site;
mod sso;
mod sso_login;
mod tenancy;
mod tunnel;
mod views;
mod world;

//! The API through its public face: a small site in memory, requests, answers.

#![allow(clippy::unwrap_used, unreachable_pub)]

mod access;
mod api_page;
mod ask;
mod connections;
mod documents;
mod doors;
mod events;
mod install;
mod join;
mod login;
mod openapi;
mod pages;
mod reads;
mod serve;
#[path = "../../../../tests/src/skipped.rs"]
mod skipped;
mod sso;
mod stub;
mod writes;

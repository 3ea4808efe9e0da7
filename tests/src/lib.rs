//! Black-box tests of qb: whole sites of real processes on loopback addresses.
//!
//! ```text
//!   qb-demo   qb-smoke   qb-bench        one line each: guard, options, run
//!      \         |          /
//!    demo/    smoke/     bench/          what they do, stage by stage
//!          \     |      /
//!             site.rs ── agent.rs ── process.rs     directories, agents, their processes
//!             command.rs   http.rs   signing.rs     `qb`, the API's socket, intents by hand
//!             views.rs  wait.rs  signals.rs         what doors answer; conditions with deadlines
//!             relay.rs  hostile.rs  browser.rs      the relay, one in the wrong hands, a real Chromium
//!             oidc/                                 a real OpenID provider, and a browser that logs in there
//!             lying_door/                           a proxy that alters answers, and compares what gets signed
//!             meter.rs                              a proxy that counts what a relay sends
//!             many_sites/                           a fleet of real and played sites behind relays over PostgreSQL
//!             age.rs                                copies of a site and a fleet that are years old
//!             segment.rs                            machines on a segment of a test's own, which it cuts
//!             lab/  fleet/                          hosts with systemd, a site on them from its packages
//!             kubernetes/                           real Kubernetes for those hosts, built once
//!             small_release.rs                      a release of Kubernetes in miniature, on a mirror
//!             publish.rs                            published folders, and a web server for hosts
//!             releases.rs                           programs of the releases that customers have
//!             skipped.rs  stages.rs                 what a test leaves out, and says so
//!             detector.rs                           the failure detector in sites of any size, in virtual time
//!             chaos/  (qb-chaos)                    faults under load; its history must be linearizable
//!             surface/  (qb-surface)                what customers' programs rely on, of every release
//!             writers/  (qb-writers)                an API server's interruptions, as its clients see them
//! ```
//!
//! Invariants: nothing of the product is linked but `qb-model`, `qb-backup` for a sample of its format, and `qb-link` by
//! `hostile.rs`, which must speak as a relay does, and by played sites; nothing leaves 127.0.0.0/8; no
//! process outlives the program that started it; nothing sleeps for a fixed time, everything waits
//! for a condition with a deadline; a failure shows the last lines of every agent's log.

pub mod age;
pub mod agent;
pub mod bench;
pub mod binaries;
pub mod browser;
pub mod chaos;
pub mod command;
pub mod demo;
pub mod detector;
pub mod fleet;
pub mod hostile;
pub mod http;
pub mod kubernetes;
pub mod lab;
pub mod lying_door;
pub mod many_sites;
pub mod meter;
pub mod oidc;
pub mod packages;
pub mod process;
pub mod publish;
pub mod relay;
pub mod releases;
pub mod segment;
pub mod servers;
pub mod signals;
pub mod signing;
pub mod site;
mod skipped;
pub mod small_release;
pub mod smoke;
pub mod sso_login;
pub mod stages;
pub mod surface;
pub mod tls;
pub mod tunnel;
pub mod views;
pub mod wait;
pub mod writers;

pub use skipped::skipped;

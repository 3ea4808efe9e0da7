//! Answers requests: the site's API over a unix socket, TLS and relays, and requests of other members.
//!
//! What a command or page shows comes from a view in `qb_portal::view`, which is filled here:
//!
//! | shown | filled in |
//! |---|---|
//! | site, nodes (`qb node list`), clusters, admins, join tokens, alerts, history | `views` |
//! | labels, taints and add-ons of clusters | `addons` |
//! | what removing an add-on would delete | `addon_removal` |
//! | what would block a drain, and what it would cost | `drain_plan` |
//! | what the machines of an adoption run | `adoption` |
//! | what an upgrade would make of edited manifests | `manual_edits` |
//! | which components an upgrade changes, and which APIs in use it removes | `upgrade_plan` |
//! | what orders about single sign-on would change | `sso_plan` |
//! | intents, plans, audit, preflight, metrics | the file of that name |
//!
//! What nodes report, for instance their load, is collected in `monitor::reports::contents`.
//!
//! | file | what it does |
//! |---|---|
//! | `open` `tls` | open the unix socket and the TLS port |
//! | `site` | implements `qb_portal::Site`: one function for each route |
//! | `prometheus` | the metrics port |
//! | `export` | remote write, and the stream to a SIEM |
//! | `fleet_report` `last_report` | the signed report for the fleet, and what is remembered of it |
//! | `fleet_sync` | takes the fleet log from a relay, and answers with results and the report |
//! | `services` | the parts of the agent that answer requests |
//! | `first_reports` | lets plans and preflight wait for new members |
//! | `hand_back` | the plan of releasing a cluster |
//! | `peers` | answers the requests of other members |
//! | `member_knocks` | asks other members for the machines that knock there |

mod addon_removal;
pub mod addons;
mod adoption;
pub mod audit;
mod drain_plan;
mod export;
mod first_reports;
pub mod fleet_report;
mod fleet_sync;
mod hand_back;
mod inspection;
pub mod intents;
pub mod last_report;
mod manual_edits;
pub mod member_knocks;
mod metrics;
mod open;
pub mod peers;
pub mod plan;
pub mod preflight;
mod prometheus;
pub mod services;
pub mod site;
mod sso_plan;
mod standing;
pub mod tls;
mod upgrade_plan;
pub mod views;

pub use open::open;

//! Applications: a Helm chart, a kustomize folder or manifests become the bundle of an add-on.
//!
//! ```text
//!   flags, files > Input > same as signed? > render > plan > seal Secrets > bundle with images > sign > wait
//! ```
//!
//! | file | what |
//! |---|---|
//! | `command.rs` | from the flags to the work: a manifest in the order, or an application |
//! | `args.rs`, `input.rs` | what is given, and its fingerprint |
//! | `chart.rs`, `values.rs`, `manifests.rs`, `programs.rs` | the sources; Helm and kustomize |
//! | `served.rs` | charts for `qb serve`, from its allowed hosts |
//! | `render.rs`, `kinds.rs`, `live.rs` | rendering for what a cluster has |
//! | `generated.rs` | passwords and certificates that a chart generates |
//! | `markers.rs`, `recipe.rs` | the same for many sites, each of which makes its own |
//! | `images.rs`, `mentions.rs`, `image_names.rs` | the images that objects name, and what only looks like one |
//! | `capabilities.rs` | keeps a chart from seeing APIs that its cluster lacks |
//! | `memory.rs` | the values that the portal's form starts with |
//! | `difference.rs`, `plan.rs` | what changes |
//! | `site.rs`, `fleet.rs`, `prepared.rs` | the order for one site, for many, and for those of a template |
//! | `unfinished.rs` | orders of the fleet that the reports of its sites do not show yet |

pub mod args;
mod capabilities;
mod chart;
pub(in crate::cmd) mod command;
mod difference;
pub(in crate::cmd) mod fleet;
mod generated;
mod image_names;
mod images;
mod input;
mod kinds;
mod live;
pub(in crate::cmd) mod manifests;
mod markers;
mod memory;
mod mentions;
mod plan;
mod prepared;
mod programs;
mod recipe;
mod render;
mod served;
mod site;
mod unfinished;
mod values;

pub(in crate::cmd) use chart::is_path;
pub(in crate::cmd) use input::Input;
pub(in crate::cmd) use prepared::Prepared;
pub(in crate::cmd) use qb_orders::site::is_application;
pub use values::Values as ChartValues;

/// Why a site cannot get a chart that generates values, and the remedy. It follows "because".
pub(in crate::cmd) const OLD_AGENTS: &str =
    "agents of 0.3 cannot generate values: upgrade the agents first, or give the values to the chart";

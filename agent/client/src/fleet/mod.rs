//! A connection to a fleet: its verified log, new entries, the reports of its sites, and the way to each site.

mod ahead;
mod append;
mod checkpoint;
mod conflict;
mod history;
mod members;
mod order;
pub mod progress;
pub mod reports;
pub mod select;
mod session;
mod site_copy;
pub mod sites;

pub use append::{Appended, refused};
pub use checkpoint::Start;
pub use order::{NewOrder, ORDER_LIFE_MS};
pub use session::{FleetSession, relay_client};
pub use site_copy::SiteCopy;

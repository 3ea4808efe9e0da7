//! `qb node set-ntp`.

use qb_orders::Request;

use crate::change::Change;
use crate::cmd::{checked, planning};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::typed_command;

use super::find::find_member;

/// `qb node set-ntp`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node set-ntp lyon-r1-01 ntp1.example.org ntp2.example.org
  qb node set-ntp lyon-r1-01 192.0.2.1 --plan
  qb node set-ntp lyon-r1-01 --reset")]
pub struct NtpArgs {
    /// The node
    pub node: String,
    /// Up to 8 host names or IP addresses
    #[arg(required_unless_present = "reset", value_name = "SERVER")]
    pub servers: Vec<String>,
    /// Return to the machine's own configuration
    #[arg(long, conflicts_with = "servers")]
    pub reset: bool,
}

impl NtpArgs {
    /// Their request.
    ///
    /// # Errors
    /// They name no server.
    pub(super) fn request(&self) -> Result<Request, CliError> {
        let words = self.servers.iter().flat_map(|text| text.split(',')).flat_map(str::split_whitespace);
        let servers = Vec::from_iter(words.map(str::to_owned));
        if servers.is_empty() && !self.reset {
            return Err(CliError::usage("No time server was given: name at least one, or use --reset."));
        }
        Ok(Request::SetNtp { node: self.node.clone(), servers })
    }
}

pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    name: &str,
    servers: Vec<String>,
) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, name)?;
    let request = Request::SetNtp { node: node.id.to_string(), servers };
    let order = planning::order(&request, &planning::site(session).await?)?;
    let done = format!("The site stored the setting; an alert fires if {} cannot apply it", node.name);
    session.set(&Change::of(order, typed_command()), &done).await.map(drop)
}

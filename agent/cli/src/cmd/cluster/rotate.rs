//! `qb cluster rotate-ca`: replaces a cluster's certificate authorities and its key for service accounts.

use qb_model::Name;
use qb_model::action::Action;

use super::follow::{Goal, follow};
use crate::args::values;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::typed_command;

/// The arguments of `qb cluster rotate-ca`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster rotate-ca prod --plan
  qb cluster rotate-ca prod --pause 2d --no-wait
  qb cluster rotate-ca prod --set-pause 0m --confirm prod

While a rotation runs, the command follows it, and orders another one only with --queue.")]
pub struct RotateArgs {
    /// The cluster
    pub cluster: Name,
    /// How long old certificates and tokens stay valid after all nodes use the new ones; at most 7d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = values::minutes)]
    pub pause: u16,
    /// Change the pause of the rotation that is running; 0m ends it
    #[arg(long, value_name = "TIME", value_parser = values::minutes, conflicts_with = "pause")]
    pub set_pause: Option<u16>,
}

impl RotateArgs {
    /// The order.
    pub fn action(&self) -> Action {
        let cluster = self.cluster.clone();
        match self.set_pause {
            Some(pause_minutes) => Action::ClusterRotationPause { cluster, pause_minutes },
            None => Action::ClusterRotateCa { cluster, pause_minutes: self.pause },
        }
    }
}

pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    name: &Name,
    action: Action,
) -> Result<(), CliError> {
    let running = session.api.cluster(name).await?.rotation.filter(|rotation| rotation.step != "done");
    let is_new = matches!(action, Action::ClusterRotationPause { .. })
        || session.ctx.globals.plan.is_some()
        || session.ctx.globals.queue;
    if let Some(running) = running.filter(|_| !is_new) {
        session.ctx.out.hint(&format!(
            "{name} is rotating already, with a pause of {} min. To change that: qb cluster rotate-ca {name} --set-pause 30m",
            running.pause_minutes
        ));
        let view = session.api.intent(&running.intent, std::time::Duration::ZERO).await?;
        return follow(session, &view, name, Goal::Rotated).await;
    }
    let change = Change { confirm: Confirm::Type(name.to_string()), ..Change::new(action, typed_command()) };
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.print_accepted(&view, &format!("{name} rotates its certificate authorities"));
    follow(session, &view, name, Goal::Rotated).await
}

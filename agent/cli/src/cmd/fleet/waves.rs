//! Plans the waves of a rollout from its flags.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_client::fleet::select::site_list;
use qb_drivers::addon_sets::Choice;
use qb_model::SiteId;
use qb_model::care::SITE_WINDOW;
use qb_model::fleet::rollout::Rollout;
use qb_model::fleet::step::{Part, Step};
use qb_model::fleet::summary::SiteInput;
pub(super) use qb_model::fleet::waves::signers;
use qb_model::fleet::waves::{Ranking, Waves};

use crate::args::values::millis;
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;
use crate::text::now;

/// The default of `--soak`.
const SOAK: Duration = Duration::from_secs(10 * 60);
/// The default of `--health-timeout`.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Plans a rollout of `steps`, and adds each site's place to its part. `sites` are sorted by name and keep that order,
/// except that canaries come first, and last the sites that would prove nothing or whose report is stale.
pub(in crate::cmd) fn plan(
    fleet: &FleetSession<'_>,
    steps: &[Step],
    sites: &[SiteInput],
    sizes: &Waves,
    parts: &mut BTreeMap<SiteId, Part>,
) -> Result<Rollout, CliError> {
    let args = &fleet.ctx.globals.rollout;
    let now = now();
    let addon_version = |lines: &[String]| Choice::read(lines).ok().flatten().map(|choice| choice.version);
    let ranking = Ranking::new(fleet.log.id(), sites, steps, &args.canary, now, addon_version)
        .map_err(|error| CliError::refused(error.to_string()).remedy("qb fleet status"))?;
    for (left_out, why) in ranking.left_out() {
        fleet
            .ctx
            .out
            .print_err(&format!("The rollout cannot include {}: {why}.", site_list(left_out, false)));
    }
    if ranking.sites.is_empty() || ranking.sites.len() < parts.len() {
        return Err(CliError::refused("The waves cannot be planned without these sites.")
            .remedy("qb fleet status; for new sites, leave out --waves"));
    }
    if let Some(name) = ranking.missing_canary(&args.canary) {
        return Err(CliError::usage(format!("The canary {name} is not among the rollout's sites."))
            .remedy("qb fleet status"));
    }
    let stale = ranking.stale_before_last_wave(sizes, now);
    if !stale.is_empty() {
        fleet.ctx.out.print_err(&format!(
            "Warning: later waves wait for {}, for which the relay has only an old report. A machine that was revoked since then can sign the result. Check them: qb fleet status",
            site_list(&stale, false)
        ));
    }
    let (waves, members) = ranking
        .waves(sizes)
        .map_err(|error| CliError::usage(sentence(&format!("Cannot plan the rollout: {error}"))))?;
    for (site, member) in members {
        parts.entry(site).or_default().wave = Some(member);
    }
    Ok(Rollout {
        waves,
        soak_ms: millis(args.soak.unwrap_or(SOAK)),
        deadline_ms: millis(args.health_timeout.unwrap_or(HEALTH_TIMEOUT)),
        max_failures: args.max_failures.unwrap_or(0),
        window: if args.ignore_windows { String::new() } else { SITE_WINDOW.to_owned() },
    })
}

//! `qb node policy` and `qb node drain-policy`.

use clap::builder::BoolishValueParser;
use qb_model::action::Action;
use qb_model::care::MaintenancePolicy;
use qb_model::drain::{DrainChoices, DrainKind, DrainOptions};
use qb_notify::Window;

use crate::args::drain::DrainPolicyArgs;
use crate::cmd::setting;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

/// `qb node policy`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node policy
  qb node policy --window \"sat,sun 2-5 Europe/Paris\" --consent on
  qb node policy --drain-upgrades off")]
pub struct MaintenancePolicyArgs {
    /// The maintenance window that --window site refers to; "none" clears it
    #[arg(long, value_name = "DAYS HOURS ZONE")]
    pub window: Option<String>,
    /// Whether drains, restarts and updates wait until somebody on site consents
    #[arg(long, value_parser = BoolishValueParser::new(), value_name = "on|off")]
    pub consent: Option<bool>,
    /// Whether an upgrade of a cluster drains each node first
    #[arg(long, value_parser = BoolishValueParser::new(), value_name = "on|off")]
    pub drain_upgrades: Option<bool>,
}

impl MaintenancePolicyArgs {
    /// Whether something is to be set.
    pub fn changes(&self) -> bool {
        self.window.is_some() || self.consent.is_some() || self.drain_upgrades.is_some()
    }
}

/// The action that sets the typed fields of the maintenance policy.
pub(in crate::cmd) fn action(args: &MaintenancePolicyArgs) -> Result<Action, CliError> {
    let window = args.window.as_deref().map(str::trim).map(|text| if text == "none" { "" } else { text });
    window.map(Window::parse).transpose().map_err(|e| CliError::usage(format!("--window: {e}.")))?;
    let changes = setting::given([
        ("window", window.map(str::to_owned)),
        ("consent", args.consent.map(|is_on| is_on.to_string())),
        ("drain_upgrades", args.drain_upgrades.map(|is_on| is_on.to_string())),
    ]);
    setting::action(&Action::MaintenanceSet(MaintenancePolicy::default()), &changes)
}

/// The action that sets the typed fields of the drain policy.
pub(in crate::cmd) fn drain_action(args: &DrainPolicyArgs) -> Result<Action, CliError> {
    let DrainChoices { delete_emptydir_data, force, timeout_s, on_timeout } = args.drain.choices();
    let flags = [
        ("delete_emptydir_data", delete_emptydir_data.map(|is_on| is_on.to_string())),
        ("force", force.map(|is_on| is_on.to_string())),
        ("timeout_s", timeout_s.map(|seconds| seconds.to_string())),
        ("on_timeout", on_timeout.map(|then| then.word().to_owned())),
    ];
    let changes = if args.reset {
        flags.map(|(field, _)| (field.to_owned(), None)).into()
    } else {
        setting::given(flags)
    };
    setting::action(&Action::DrainSet(DrainChoices::default()), &changes)
}

pub(super) async fn show(session: &Session<'_>) -> Result<(), CliError> {
    let (set, out) = (session.api.operations().await?.maintenance, &session.ctx.out);
    if out.documents() {
        return out.document(&set);
    }
    let consent = match (set.consent, set.consent_until) {
        (false, _) => "off".to_owned(),
        (true, None) => "on, not given; on any machine: sudo touch /etc/qb/consent".to_owned(),
        (true, Some(until)) => format!("on, given until {}", out.clock().moment(until)),
    };
    let window = if set.window.is_empty() { "none".to_owned() } else { clean(&set.window) };
    let drains = if set.drain_upgrades { "on" } else { "off" };
    out.print(&format!("window          {window}\nconsent         {consent}\ndrain-upgrades  {drains}"))
}

pub(super) async fn show_drains(session: &Session<'_>) -> Result<(), CliError> {
    let (set, out) = (session.api.operations().await?.drains, &session.ctx.out);
    if out.documents() {
        return out.document(&set);
    }
    let usual = DrainOptions::defaults(DrainKind::Maintenance);
    let data = match set.delete_emptydir_data {
        Some(true) => "on",
        Some(false) => "off",
        None => "on, except for detaches and healing",
    };
    let force = if set.force.unwrap_or(usual.force) { "on, except for upgrades" } else { "off" };
    let timeout = match set.timeout_s.unwrap_or(usual.timeout_s) {
        seconds if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        seconds => format!("{seconds}s"),
    };
    let then = clean(set.on_timeout.as_deref().unwrap_or(usual.on_timeout.word()));
    out.print(&format!(
        "delete-emptydir-data  {data}\nforce                 {force}\ntimeout               {timeout}\non-timeout            {then}"
    ))
}

//! `qb cluster addon`: add-ons of the catalogue and manifests, which qb applies to a cluster and keeps applied.

pub mod application;
pub mod catalogue;
pub(in crate::cmd) mod own;
pub(in crate::cmd) mod set;
pub(in crate::cmd) mod sign;
pub(in crate::cmd) mod upgrade;

use std::path::PathBuf;

use qb_drivers::addon_sets::Choice;
use qb_drivers::addons::manifest::{self, Problem};
use qb_model::action::Action;
use qb_model::limits::{ADDON_BYTES, ADDON_LINES};
use qb_model::{Name, validate};
use qb_portal::view::{AddonState, AddonView};

use crate::args::Format;
use crate::args::mirror::MirrorArgs;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::bundle::addon::catalogue as sets;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::{Paint, Tone};
use crate::out::table::{Cell, Column, Table};
use crate::text::{Clock, clean, typed_command};

use set::AddonSetArgs;

/// The largest manifest file that is read, in bytes. A valid one is smaller, however its lines end.
pub(in crate::cmd) const FILE_BYTES: u64 = 4 * ADDON_BYTES as u64;

/// `qb cluster addon`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb cluster addon catalogue
  qb cluster addon set clus100 traefik
  qb cluster addon list clus100")]
pub enum AddonCommand {
    /// List the add-ons that qb knows, or show the versions and options of one
    #[command(alias = "catalog")]
    #[command(after_help = "Examples:
  qb cluster addon catalogue
  qb cluster addon catalogue metallb
  qb cluster addon catalogue -o json")]
    Catalogue {
        /// The add-on
        addon: Option<Name>,
        /// A folder with newer or custom add-ons, as addons/NAME.toml
        #[arg(long, value_name = "DIR")]
        catalogue: Option<PathBuf>,
    },
    /// Add an add-on, or change it
    Set(Box<AddonSetArgs>),
    /// List the add-ons of a cluster, with their errors
    #[command(after_help = "Examples:
  qb cluster addon list clus100
  qb cluster addon list clus100 --watch
  qb cluster addon list clus100 -o json")]
    List {
        /// The cluster
        cluster: Name,
    },
    /// Upgrade catalogue add-ons to the newest version that supports the cluster's Kubernetes version
    #[command(after_help = "Examples:
  qb cluster addon upgrade clus100 --plan
  qb cluster addon upgrade clus100
  qb cluster addon upgrade clus100 traefik")]
    Upgrade {
        /// The cluster
        cluster: Name,
        /// The add-ons; default: all
        #[arg(value_name = "ADDON")]
        addons: Vec<Name>,
        /// Where to download from.
        #[command(flatten)]
        mirror: MirrorArgs,
    },
    /// Remove an add-on and the objects that it created, except those that contain data or objects it did not create
    #[command(after_help = "Examples:
  qb cluster addon remove clus100 metrics --plan
  qb cluster addon remove clus100 metrics
  qb cluster addon remove clus100 shop --delete namespace/shop")]
    Remove {
        /// The cluster
        cluster: Name,
        /// The add-on
        addon: Name,
        /// Delete this object of the add-on even if it is not empty: namespace/NAME, crd/NAME, pv/NAME or pvc/NAMESPACE/NAME
        #[arg(long, value_name = "KIND/NAME", value_delimiter = ',', value_parser = object_name)]
        delete: Vec<String>,
    },
}

/// Reads the name of an object as it is signed. The kind may be written in full or short, as for kubectl.
fn object_name(text: &str) -> Result<String, String> {
    let (kind, name) = text.split_once('/').unwrap_or_default();
    let signed = match kind.to_ascii_lowercase().as_str() {
        "ns" | "namespaces" => format!("namespace/{name}"),
        "customresourcedefinition" => format!("crd/{name}"),
        "persistentvolume" => format!("pv/{name}"),
        "persistentvolumeclaim" => format!("pvc/{name}"),
        kind => format!("{kind}/{name}"),
    };
    if qb_model::action::is_object_name(&signed) {
        return Ok(signed);
    }
    Err("give namespace/NAME, crd/NAME, pv/NAME or pvc/NAMESPACE/NAME".to_owned())
}

/// The lines of a manifest, as they are signed. `source` names its file in errors.
///
/// # Errors
/// The manifest is empty or too large, is not a manifest of Kubernetes, or contains control characters or a Secret.
pub fn manifest_lines(text: &str, source: &str) -> Result<Vec<String>, CliError> {
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    validate::manifest(&lines).map_err(|e| {
        CliError::usage(format!("{source}: the {e}.")).remedy(
            match text.len() >= ADDON_BYTES || lines.len() > ADDON_LINES {
                true => "set a larger manifest as an application: qb cluster addon set CLUSTER ADDON -f FILE",
                false => "correct the file",
            },
        )
    })?;
    // The site checks the lines that choose an add-on of the catalogue.
    if Choice::read(&lines).is_ok_and(|choice| choice.is_some()) {
        return Ok(lines);
    }
    manifest::check(&(lines.join("\n") + "\n")).map_err(|error| {
        let text = format!("{source}, {}.", clean(&error.to_string()));
        let refusal =
            if error.problem == Problem::Secret { CliError::refused(text) } else { CliError::usage(text) };
        refusal.remedy(error.problem.remedy())
    })?;
    Ok(lines)
}

/// As [`manifest_lines`], but a tab or an invisible character in a value is escaped.
///
/// # Errors
/// See there.
pub(in crate::cmd) fn signable_lines(text: &str, source: &str) -> Result<Vec<String>, CliError> {
    let lines = manifest::signable(&Vec::from_iter(text.lines().map(str::to_owned)));
    manifest_lines(&(lines.join("\n") + "\n"), source)
}

/// Signs the removal of an add-on. One that deletes data is confirmed by name.
pub(in crate::cmd) async fn remove(
    session: &mut Session<'_>,
    (cluster, addon): (&Name, &Name),
    action: Action,
) -> Result<(), CliError> {
    let mut change = Change::new(action, typed_command());
    if !change.action.named_objects().is_empty() {
        change.confirm = Confirm::Type(addon.to_string());
    }
    let site = session.verified().await?;
    if let Some(lost) = sets(None)?.remove(addon).and_then(|known| known.set.removal)
        && checked::addons(&site, cluster, &[]).iter().any(|has| has.name == *addon && has.version.is_some())
    {
        session.ctx.out.print_err(&lost);
        change.confirm = Confirm::Type(addon.to_string());
    }
    if let Some(view) = session.change(&change).await? {
        let next = format!("qb cluster addon list {cluster}");
        session.finish(&view, &format!("add-on {addon} of {cluster} is removed"), Some(&next))?;
    }
    Ok(())
}

/// The tone and the word for the state of an add-on.
fn state(addon: &AddonView) -> (Tone, &'static str) {
    match (addon.state, addon.removed) {
        (AddonState::Failed, _) => (Tone::Broken, "failed"),
        (AddonState::Applied, false) => (Tone::Good, "applied"),
        (_, true) => (Tone::Busy, "removing"),
        (AddonState::Waits, false) => (Tone::Busy, "waiting"),
    }
}

/// The table of `qb cluster addon list`.
pub fn table(addons: &[AddonView], clock: &Clock, paint: &Paint) -> Table {
    let columns = [
        Column::new("ADD-ON"),
        Column::new("STATE"),
        Column::number("LINES", 3),
        Column::cut("SINCE", 2),
        Column::new("VERSION"),
        Column::cut("OPTIONS", 2),
        Column::cut("WHY", 1),
    ];
    let mut table = Table::new(columns);
    for addon in addons {
        let (tone, word) = state(addon);
        let why: Vec<String> = [&addon.text, &addon.remedy]
            .into_iter()
            .filter(|part| !part.is_empty())
            .map(|part| clean(part))
            .collect();
        table.row([
            addon.name.as_str().into(),
            Cell::state(tone, word, paint),
            if addon.version.is_some() { "-".to_owned() } else { addon.lines.to_string() }.into(),
            clock.ago(addon.since).into(),
            addon.version.as_ref().map_or("-", |version| version.as_str()).into(),
            clean(&addon.values.join(" ")).into(),
            why.join("; ").into(),
        ]);
    }
    table
}

pub(super) async fn list(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    let (ctx, known) = (session.ctx, sets(None)?);
    print_or_watch(session, true, async |session| {
        let cluster = session.api.cluster(name).await?;
        let newest = |addon: &AddonView| {
            let set =
                known.get(&addon.name).filter(|_| !application::is_application(&set::values_of(addon)))?;
            let version =
                qb_orders::addon::way(&set.set, addon.version.as_ref()?, &[&cluster.version])?.pop()?;
            Some(format!("{} {version}", addon.name))
        };
        let (newer, addons): (Vec<String>, _) =
            (cluster.addons.iter().filter_map(newest).collect(), cluster.addons.clone());
        let table = table(&addons, &ctx.out.clock(), &ctx.out.paint);
        let footer = match addons.is_empty() {
            true => Some(format!("{name} has no add-on.  Next: qb cluster addon catalogue")),
            false => (!newer.is_empty())
                .then(|| format!("Newer: {}.  Next: qb cluster addon upgrade {name}", newer.join(", "))),
        };
        // Errors of kubectl are printed in full below the table.
        let wide = ctx.out.format == Format::Wide;
        let mut text = if table.is_empty() { String::new() } else { ctx.out.render(&table) };
        for addon in addons.iter().filter(|a| !wide && a.state == AddonState::Failed) {
            text.push_str(&format!("\n{}: {}\n  {}\n", addon.name, clean(&addon.text), clean(&addon.remedy)));
        }
        let lines = addons.iter().map(|a| format!("{} {} {}", a.name, state(a).1, clean(&a.text))).collect();
        let items = addons.into_iter().map(|a| (a.name.to_string(), a)).collect();
        Ok(Listing { items, text, footer, lines })
    })
    .await
}

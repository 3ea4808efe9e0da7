//! `qb release`: the releases of Kubernetes in the catalogue of this program. Needs no site and no network.

use qb_drivers::catalogue::{Catalogue, CatalogueError, Extent, Release, Tested};
use serde::Serialize;

use crate::args::Format;
use crate::error::{CliError, sentence};
use crate::out::Out;
use crate::out::filter::hidden_rows;
use crate::out::paint::{Paint, Tone};
use crate::out::table::{Cell, Column, Table};

/// The number of minor versions that are printed without `--all`.
const SHOWN: usize = 6;

/// The verbs of `qb release`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  qb release list\n  qb release list --all\n  qb release list -o json")]
pub enum ReleaseCommand {
    /// List releases of Kubernetes with their end of support and how far they were tested; works offline
    #[command(after_help = "Examples:
  qb release list
  qb release list --all
  qb release list -o name")]
    List {
        /// List every known release, also older ones
        #[arg(long)]
        all: bool,
    },
}

/// A release in the output of `-o json`.
#[derive(Debug, Serialize)]
pub struct ReleaseView {
    /// The version of Kubernetes.
    pub version: String,
    /// The last day with support.
    pub end_of_support: String,
    /// Whether it is supported today.
    pub supported: bool,
    /// The version of containerd.
    pub containerd: String,
    /// The version of etcd.
    pub etcd: String,
    /// Architectures such as `amd64`.
    pub architectures: Vec<&'static str>,
    /// The oldest supported kernel.
    pub kernel: String,
    /// Versions that a cluster can be upgraded to, nearest first.
    pub next: Vec<String>,
    /// The names of the container images.
    pub images: Vec<String>,
    /// Further images of its bundle, which kubeadm does not name.
    pub extra_images: Vec<String>,
    /// Which patch release of its minor version qb's tests ran, and how far; null if none.
    pub tested: Option<Tested>,
    /// Whether `qb up` and `qb cluster create` download it unless another version is given.
    pub default: bool,
}

impl ReleaseView {
    /// `today` as `2027-06-28`.
    fn new(catalogue: &Catalogue, release: &Release, today: &str) -> Self {
        let part = |name| release.part(name).map(ToString::to_string).unwrap_or_default();
        Self {
            version: release.version.to_string(),
            end_of_support: release.end_of_support.clone(),
            // Dates in this format can be compared as texts.
            supported: today <= release.end_of_support.as_str(),
            containerd: part("containerd"),
            etcd: part("etcd"),
            architectures: catalogue.archs(release),
            kernel: release.kernel.clone(),
            next: catalogue.next(release).iter().map(|to| to.version.to_string()).collect(),
            images: release.images.clone(),
            extra_images: release.extra_images.clone(),
            tested: release.tested.clone(),
            default: catalogue.default_release() == Some(release),
        }
    }

    /// How far it was run, in a few words. Names the patch release if another one ran in its place.
    fn tested_summary(&self) -> String {
        let Some(tested) = &self.tested else { return "not run".to_owned() };
        let extent = match tested.extent {
            Extent::Cluster => "whole cluster",
            Extent::Partial => "in part",
        };
        if tested.version.as_str() == self.version {
            extent.to_owned()
        } else {
            format!("{extent} ({})", tested.version)
        }
    }
}

/// The releases to print, newest first: all, or the newest ones of the latest minor versions. Also returns the
/// number of known releases.
///
/// # Errors
/// The catalogue cannot be read.
pub fn releases(all: bool, today: &str) -> Result<(Vec<ReleaseView>, usize), CatalogueError> {
    let catalogue = Catalogue::read()?;
    let shown: Vec<&Release> = if all {
        catalogue.releases().iter().collect()
    } else {
        let is_shown =
            |(at, release): &(usize, &Release)| *at < SHOWN || catalogue.default_release() == Some(*release);
        catalogue.newest().into_iter().enumerate().filter(is_shown).map(|(_, release)| release).collect()
    };
    let views = shown.into_iter().map(|release| ReleaseView::new(&catalogue, release, today)).collect();
    Ok((views, catalogue.releases().len()))
}

/// The table of `qb release list`.
pub fn table(releases: &[ReleaseView], paint: &Paint) -> Table {
    let mut table = Table::new([
        Column::new("VERSION"),
        Column::new("SUPPORT"),
        Column::cut("CONTAINERD", 2),
        Column::cut("ETCD", 1),
        Column::cut("MACHINES", 3),
        Column::cut("NEXT", 4),
        Column::cut("TESTED", 5),
    ]);
    for release in releases {
        let (tone, word) = if release.supported { (Tone::Good, "until") } else { (Tone::Unknown, "ended") };
        let machines = format!("{}, Linux {}", release.architectures.join(" "), release.kernel);
        let row: [Cell; 7] = [
            release.version.as_str().into(),
            Cell::state(tone, &format!("{word} {}", release.end_of_support), paint),
            release.containerd.as_str().into(),
            release.etcd.as_str().into(),
            machines.into(),
            release.next.join(" ").into(),
            release.tested_summary().into(),
        ];
        table.row(row);
    }
    table
}

/// Runs the command.
///
/// # Errors
/// The catalogue cannot be read, or stdout is closed.
pub fn run(out: &Out, verb: &ReleaseCommand) -> Result<(), CliError> {
    let ReleaseCommand::List { all } = verb;
    let (views, known) =
        releases(*all, &out.clock().day()).map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    match out.format {
        Format::Json | Format::Yaml => return out.document(&views),
        Format::Name => {
            return out.print(&views.iter().map(|r| format!("{}\n", r.version)).collect::<String>());
        }
        Format::Table | Format::Wide | Format::Csv => out.print(&out.render(&table(&views, &out.paint)))?,
    }
    if let Some(default) = views.iter().find(|release| release.default) {
        out.hint(&format!(
            "The default is {}: the newest patch of the newest minor version that ran as a whole cluster.",
            default.version
        ));
    }
    if let Some(text) = hidden_rows(views.len(), known, "release") {
        out.hint(&format!("{text}  All: qb release list --all"));
    }
    Ok(())
}

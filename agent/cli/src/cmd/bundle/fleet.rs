//! `qb fleet bundle`: bundles that are uploaded once to the relay, from which the sites of a fleet download them.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use hyper::Method;
use qb_drivers::bundle::packed;
use qb_model::{Digest, PublicKey};
use qb_orders::{Bundle, Missing};
use qb_portal::fleet_bundles::{FleetBundleView, PIECE_BYTES, UploadView};
use sha2::{Digest as _, Sha256};

use super::fleet_bundle::FleetBundle;
use super::same_files::{self, Places};
use super::usage::Usage;
use super::{push, tree};
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::follow::watch::{Listing, print_once};
use crate::out::byte_bar::ByteBar;
use crate::out::table::{Cell, Column, Table};
use crate::text::{SHORT_ID_DIGITS, age, begins, bytes, clean, now, plural};

/// The verbs of `qb fleet bundle`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb fleet bundle push k8s-1.36.qbb
  qb fleet bundle list
  qb fleet bundle remove 3f9a51c2")]
pub enum FleetBundleCommand {
    /// Upload a bundle to the relay, or continue an upload; sites download it when an order names it
    #[command(after_help = "Examples:
  qb fleet bundle push k8s-1.36.qbb
  qb fleet bundle push k8s-1.36.qbb -o json
  qb bundle push k8s-1.36.qbb --all-sites")]
    Push {
        /// The bundle's file
        file: PathBuf,
    },
    /// List the fleet's bundles at the relay, with their age and what uses them
    #[command(after_help = "Examples:
  qb fleet bundle list
  qb fleet bundle list -o json
  qb fleet bundle list -o name")]
    List,
    /// Delete a bundle from the relay; sites keep their copies
    #[command(after_help = "Examples:
  qb fleet bundle list
  qb fleet order list
  qb fleet bundle remove 3f9a51c2")]
    Remove {
        /// The bundle's id in `qb fleet bundle list`, or its digest
        #[arg(value_name = "DIGEST", allow_hyphen_values = true)]
        bundle: String,
    },
}

/// The fleet's bundles as the relay lists them, complete or not.
pub(super) async fn views(fleet: &FleetSession<'_>) -> Result<Vec<FleetBundleView>, CliError> {
    fleet.client.get(&fleet.path("/bundles")).await
}

/// The fleet's complete bundles.
///
/// # Errors
/// The relay cannot be reached.
pub async fn stored(fleet: &FleetSession<'_>) -> Result<Vec<FleetBundle>, CliError> {
    let views = views(fleet).await?;
    Ok(views.iter().filter(|view| view.received == view.size).filter_map(FleetBundle::of_view).collect())
}

/// Bundles as a plan chooses from them.
pub(in crate::cmd) fn for_plan<'a>(bundles: impl IntoIterator<Item = &'a FleetBundle>) -> Vec<Bundle> {
    let mut all = Vec::from_iter(bundles);
    all.sort_by_key(|it| (super::signed::preference(&it.manifest), it.digest));
    all.iter()
        .map(|it| Bundle { digest: it.digest, name: it.name.clone(), version: it.version.clone() })
        .collect()
}

/// The error of a plan for a fleet, which words a missing bundle for it.
pub(in crate::cmd) fn plan_error(error: qb_orders::Error) -> CliError {
    let Some(Missing { name, version }) = error.missing.as_deref() else { return error.into() };
    let build = match name.strip_prefix("addon-") {
        Some(addon) => format!("qb bundle build --addon {addon}"),
        None => format!("qb bundle build --driver {name}"),
    };
    let (wanted, typed) = version
        .as_ref()
        .map_or((String::new(), "VERSION".to_owned()), |it| (format!(" {it}"), it.to_string()));
    CliError::usage(format!("The fleet has no bundle of {name}{wanted} by a known publisher.")).remedy(
        format!(
            "{build} --version {typed} -o FILE, then: qb fleet bundle push FILE\n\
         if a colleague built it, name it with --bundle, or in a template add their key under `publishers`",
        ),
    )
}

/// The one digest that begins with `id`.
fn select(digests: impl Iterator<Item = Digest>, id: &str) -> Result<Digest, CliError> {
    if id.replace(' ', "").len() < SHORT_ID_DIGITS {
        let text = format!(
            "{} is neither a file nor the id of a bundle, which has {SHORT_ID_DIGITS} digits.",
            clean(id)
        );
        return Err(CliError::usage(text).remedy("qb fleet bundle list"));
    }
    let found = Vec::from_iter(digests.filter(|digest| begins(digest, id)));
    let text = match found[..] {
        [digest] => return Ok(digest),
        [] => format!("The fleet has no bundle {}.", clean(id)),
        _ => format!("{} matches {} bundles of the fleet.", clean(id), found.len()),
    };
    Err(CliError::usage(text).remedy("qb fleet bundle list"))
}

/// The bundle that a command line names: a file, which is uploaded, or the id of a stored one. A relay could make
/// a bundle of its own with the same id, so one whose publisher is not known needs its whole digest.
///
/// # Errors
/// There is no such bundle, its publisher is not known, or the upload fails.
pub async fn resolve(
    fleet: &FleetSession<'_>,
    file_or_id: &str,
    is_known: fn(&FleetSession<'_>, &PublicKey) -> bool,
) -> Result<FleetBundle, CliError> {
    if Path::new(file_or_id).is_file() {
        return upload(fleet, Path::new(file_or_id)).await;
    }
    let mut all = stored(fleet).await?;
    let digest = select(all.iter().map(|bundle| bundle.digest), file_or_id)?;
    all.retain(|bundle| bundle.digest == digest);
    let bundle = all.swap_remove(0);
    if file_or_id != digest.to_string() && !is_known(fleet, &bundle.publisher) {
        let text = format!("The fleet does not accept the publisher of bundle {}.", digest.short());
        return Err(CliError::refused(text).remedy(
            "give its file or its whole digest; to accept the publisher: qb bundle trust PUBLISHER KEY --all-sites",
        ));
    }
    Ok(bundle)
}

/// Verifies a file, and uploads what the relay lacks of it, compressed. Sends nothing with `--plan`.
///
/// # Errors
/// The file is damaged, the org's quota is used up, or the connection fails. A second call continues the upload.
pub async fn upload(fleet: &FleetSession<'_>, path: &Path) -> Result<FleetBundle, CliError> {
    send(fleet, path, WhenFull::DeleteUnused).await
}

/// What an upload does if the org's quota is used up.
#[derive(PartialEq)]
pub(super) enum WhenFull {
    /// See [`make_room`].
    DeleteUnused,
    /// For a relay that lacks the reports of some sites, and so cannot tell what is unused.
    Fail,
}

/// See [`upload`].
pub(super) async fn send(
    fleet: &FleetSession<'_>,
    path: &Path,
    when_full: WhenFull,
) -> Result<FleetBundle, CliError> {
    let bundle = FleetBundle::of_head(&push::beginning(path)?)?;
    // The relay cannot verify it, and would serve a damaged file to every site.
    tree::verify_file(path, &[bundle.publisher], &fleet.ctx.out)?;
    let mut file = File::open(path).map_err(|e| CliError::file("read", path, &e))?;
    if fleet.ctx.globals.plan.is_some() {
        return Ok(bundle);
    }
    let unreadable = |e: io::Error| CliError::failed(format!("Cannot read the bundle's file: {e}."));
    let size = file.seek(SeekFrom::End(0)).map_err(unreadable)?;
    let sha256 = Digest(Sha256::digest(read_piece(&mut file, 0).map_err(unreadable)?).into());
    let path = fleet.path(&format!("/bundles/{}?size={size}&sha256={sha256}", bundle.digest));
    let mut bar = ByteBar::new(&fleet.ctx.out, format!("{} {}", bundle.name, bundle.version), size);
    // The first request has no bytes, and only asks where to continue.
    let begin = async || put(fleet, format!("{path}&offset=0"), Vec::new(), size).await;
    let mut begun = begin().await;
    let is_refused =
        |error: &CliError| error.problem.as_ref().is_some_and(|problem| problem.code == "bundle");
    if begun.as_ref().is_err_and(is_refused)
        && when_full == WhenFull::DeleteUnused
        && Box::pin(make_room(fleet, &bundle.digest)).await?
    {
        begun = begin().await;
    }
    let mut offset = begun?.received;
    if (1..size).contains(&offset) {
        fleet.ctx.out.hint(&format!("Continuing an earlier upload after {}.", bytes(offset)));
    }
    let is_large = size - offset > PIECE_BYTES;
    let mut stored = if is_large { places_of_stored(fleet).await? } else { Vec::new() };
    let (places, mut sent) = (same_files::places(&bundle.manifest, size), 0);
    while offset < size {
        bar.set(offset, size);
        let piece = read_piece(&mut file, offset).map_err(unreadable)?;
        if let Some((other, at)) = same_files::find(&places, &(offset..offset + piece.len() as u64), &stored)
        {
            let sha256 = Digest(Sha256::digest(&piece).into());
            let url =
                format!("{path}&offset={offset}&copy_bundle={other}&copy_offset={at}&copy_sha256={sha256}");
            match put(fleet, url, Vec::new(), size).await?.received {
                received if received > offset => offset = received,
                // That bundle is damaged, or was deleted.
                _ => stored.retain(|(digest, _)| *digest != other),
            }
            continue;
        }
        let body = packed::pack(&piece).unwrap_or(piece);
        sent += body.len() as u64;
        let received = put(fleet, format!("{path}&offset={offset}"), body, size).await?.received;
        if received <= offset {
            return Err(replaced());
        }
        offset = received;
    }
    if is_large {
        bar.finish();
        fleet.ctx.out.hint(&format!("Uploaded {} for a bundle of {}.", bytes(sent), bytes(size)));
    }
    Ok(bundle)
}

fn read_piece(file: &mut File, offset: u64) -> io::Result<Vec<u8>> {
    let mut piece = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(PIECE_BYTES).read_to_end(&mut piece)?;
    Ok(piece)
}

/// Deletes the bundles of applications that nothing needs any more, after the relay has refused the `new` one. Returns
/// whether there were any. Bundles that somebody has pushed are never deleted.
async fn make_room(fleet: &FleetSession<'_>, new: &Digest) -> Result<bool, CliError> {
    let views = views(fleet).await?;
    // Then the relay has refused it for another reason than its quota.
    if views.iter().any(|view| view.digest == *new) {
        return Ok(false);
    }
    let mut all = Vec::from_iter(views.iter().filter_map(FleetBundle::of_view));
    let usage = Usage::read(fleet, &all).await?;
    all.retain(|it| it.is_application() && usage.is_obsolete(&it.digest, it.manifest.created_ms, now()));
    for bundle in &all {
        remove(fleet, &bundle.digest).await?;
    }
    if !all.is_empty() {
        fleet.ctx.out.hint(&format!(
            "The relay was full. Deleted {} of applications that no site runs or waits for.",
            plural(all.len(), "old bundle")
        ));
    }
    Ok(!all.is_empty())
}

async fn remove(fleet: &FleetSession<'_>, digest: &Digest) -> Result<(), CliError> {
    fleet.client.change(Method::DELETE, &fleet.path(&format!("/bundles/{digest}")), &()).await.map(drop)
}

/// Sends one request of the upload of a file with `size` bytes. The answer names no more than that.
async fn put(
    fleet: &FleetSession<'_>,
    url: String,
    body: Vec<u8>,
    size: u64,
) -> Result<UploadView, CliError> {
    let view: UploadView = fleet.client.send(&url, "application/octet-stream", body.into()).await?;
    if view.received > size { Err(replaced()) } else { Ok(view) }
}

fn replaced() -> CliError {
    CliError::failed("The upload was deleted or replaced at the relay while it was running.")
        .remedy("repeat the command")
}

/// Where the files of the fleet's complete bundles are.
async fn places_of_stored(fleet: &FleetSession<'_>) -> Result<Vec<(Digest, Places)>, CliError> {
    let places = |view: &FleetBundleView| {
        let bundle = FleetBundle::of_view(view).filter(|_| view.received == view.size)?;
        Some((bundle.digest, same_files::places(&bundle.manifest, view.size)))
    };
    Ok(views(fleet).await?.iter().filter_map(places).collect())
}

async fn list(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let mut table = Table::new([
        Column::new("NAME"),
        Column::new("VERSION"),
        Column::number("SIZE", 3),
        Column::new("STATE"),
        Column::new("ID"),
        Column::new("AGE"),
        Column::new("USED BY"),
        Column::cut("PUBLISHER", 4),
    ]);
    let (mut items, views) = (Vec::new(), views(fleet).await?);
    let valid = Vec::from_iter(views.iter().filter_map(FleetBundle::of_view));
    let usage = Box::pin(Usage::read(fleet, &valid)).await?;
    for view in views {
        let bundle = valid.iter().find(|bundle| bundle.digest == view.digest);
        let state = match &bundle {
            _ if view.received < view.size => "incomplete",
            Some(_) => "complete",
            None => "invalid",
        };
        let created = bundle.as_ref().map(|it| it.manifest.created_ms);
        let (age, (clusters, order)) = (created.map(|at| age(now().since(at))), usage.of(&view.digest));
        let texts = bundle.map(|b| [b.name.to_string(), b.version.to_string(), b.publisher.to_string()]);
        let [name, version, publisher] = texts.unwrap_or_default();
        let item = serde_json::json!({ "digest": view.digest, "name": name, "version": version, "publisher": publisher,
            "size": view.size, "received": view.received, "state": state, "created_ms": created, "clusters": clusters, "order": order });
        items.push((view.digest.to_string(), item));
        table.row(
            [
                name,
                version,
                bytes(view.size),
                state.to_owned(),
                view.digest.short(),
                age.unwrap_or_default(),
                usage.describe(&view.digest),
                publisher,
            ]
            .map(Cell::from),
        );
    }
    let footer =
        items.is_empty().then(|| "The fleet has no bundle.  Next: qb fleet bundle push FILE".to_owned());
    let text = if table.is_empty() { String::new() } else { fleet.ctx.out.render(&table) };
    print_once(fleet.ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}

/// Runs the command.
///
/// # Errors
/// The relay cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: FleetBundleCommand) -> Result<(), CliError> {
    let fleet = ctx.fleet().await?;
    match verb {
        FleetBundleCommand::List => return list(&fleet).await,
        FleetBundleCommand::Push { file } => {
            let bundle = upload(&fleet, &file).await?;
            if ctx.out.documents() {
                return ctx.out.document(&bundle);
            }
            let FleetBundle { name, version, digest, .. } = bundle;
            let id = digest.short();
            ctx.out.hint(&format!(
                "The relay has bundle {name} {version} ({id}). Sites download it when an order names it."
            ));
        }
        FleetBundleCommand::Remove { bundle } => {
            let digest = select(views(&fleet).await?.iter().map(|view| view.digest), &bundle)?;
            remove(&fleet, &digest).await?;
            if ctx.out.documents() {
                return ctx.out.document(&serde_json::json!({ "v": 1, "digest": digest }));
            }
            let id = digest.short();
            ctx.out.hint(&format!(
                "Deleted bundle {id} from the relay. Sites that still need it wait until it is pushed again."
            ));
        }
    }
    Ok(())
}

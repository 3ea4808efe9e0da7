//! `qb backup fetch`: reads a target from this computer, when the site may be gone.

use std::path::Path;

use qb_model::Name;
use qb_targets::{Listing as Stored, Store, StoredCopy, Version};
use serde_json::json;

use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::text::{Clock, bytes, clean, names, plural};

use super::place::{PlaceArgs, open, target};
use super::{id, secret};

/// The copy of this name, the newest one of this cluster or site, or the backup of a cluster that an id, `latest` or a time
/// names. `all` is sorted newest first.
fn choose<'a>(all: &'a [StoredCopy], which: &str, clock: &Clock) -> Result<&'a StoredCopy, CliError> {
    let of = |copy: &'a StoredCopy| {
        copy.cluster.as_ref().map(Name::as_str).or(copy.site.rsplit_once('-').map(|(name, _)| name))
    };
    let mut fitting: Vec<_> =
        all.iter().filter(|copy| copy.name() == which || of(copy) == Some(which)).collect();
    if fitting.is_empty() {
        let until = id::until(which, clock);
        fitting.extend(all.iter().filter(|copy| match (&copy.cluster, until) {
            (None, _) => false,
            (Some(_), Some(until)) => copy.taken <= until,
            (Some(cluster), None) => id::is_in_second(which, cluster, copy.taken),
        }));
    }
    let mut fitting = fitting.into_iter();
    let newest = fitting.next().ok_or_else(|| {
        CliError::failed(format!("The target has no backup {}.", clean(which)))
            .remedy("leave out the name to list all")
    })?;
    match fitting.find(|other| (&other.site, &other.cluster) != (&newest.site, &newest.cluster)) {
        None => Ok(newest),
        Some(other) => Err(CliError::usage(format!(
            "{which} matches several backups at the target: {}.",
            names(&[newest.name(), other.name()])
        ))
        .remedy("give the whole name of the file")),
    }
}

/// The region of AWS's variables or profile, unless the address names its own. Empty leaves the choice to the address.
fn usual_region(address: &str, region: Option<String>) -> String {
    region.filter(|_| !qb_targets::names_region(address)).unwrap_or_default()
}

/// The target at a place, and what makes an error of a failure to read it.
pub(super) fn connect(place: &PlaceArgs) -> Result<(Store, impl Fn(std::io::Error) -> CliError), CliError> {
    let (mut target, (secret, region)) = (target("target".parse()?, place)?, secret::for_fetch(place)?);
    target.region = place.region.clone().unwrap_or_else(|| usual_region(&target.url, region));
    let store = open(&target, &secret)?;
    Ok((store, move |e| CliError::failed(sentence(&clean(&format!("cannot read {}: {e}", target.url))))))
}

/// Downloads the segments of audit archives that a folder lacks. They stay encrypted.
pub(super) async fn audit(ctx: &Ctx, place: &PlaceArgs, folder: &Path) -> Result<(), CliError> {
    let (store, failed) = connect(place)?;
    let all = store.list().await.map_err(&failed)?;
    if all.segments.is_empty() {
        return Err(CliError::failed("The target has no audit archive.").remedy(
            "a site copies its first segment after 1,000 entries or 1 MiB; until then: qb audit export",
        ));
    }
    let unwritable = |e: std::io::Error| CliError::file("write", folder, &e);
    std::fs::create_dir_all(folder).map_err(unwritable)?;
    for copy in all.segments.iter().filter(|copy| !folder.join(copy.name()).exists()) {
        let part = tempfile::NamedTempFile::new_in(folder).map_err(unwritable)?;
        store.get(&all, copy, None, part.path()).await.map_err(&failed)?;
        part.persist(folder.join(copy.name())).map_err(|e| unwritable(e.error))?;
    }
    let folder = folder.display().to_string();
    if ctx.out.documents() {
        return ctx.out.document(&json!({"v": 1, "folder": folder, "segments": all.segments.len()}));
    }
    let number = plural(all.segments.len(), "encrypted segment");
    ctx.out.hint(&format!("{folder} has {number}.  Next: qb audit verify --archive {folder} --with NAME"));
    Ok(())
}

pub(super) async fn run(
    ctx: &Ctx,
    place: &PlaceArgs,
    which: Option<&str>,
    (cluster, version): (Option<&Name>, Option<&str>),
) -> Result<(), CliError> {
    let (store, failed) = connect(place)?;
    // A whole name is found even in a folder with more files than can be listed.
    let beginning = which.filter(|name| StoredCopy::parse(name, 0).is_some()).unwrap_or_default();
    let mut all = store.list_beginning(beginning).await.map_err(&failed)?;
    if let Some(note) = all.note {
        ctx.out.hint(&sentence(note));
    }
    all.copies.retain(|copy| cluster.is_none() || copy.cluster.as_ref() == cluster);
    let Some(which) = which else { return list(ctx, &all) };
    let copy = choose(&all.copies, which, &ctx.out.clock())?;
    let versions = all.versions(copy);
    let find = |id: &str| {
        versions.iter().copied().find(|version| version.id == id).ok_or_else(|| {
            CliError::failed(format!("The target has no version {} of {}.", clean(id), copy.name()))
                .remedy("leave out the name and --version-id to list all")
        })
    };
    let version = version.map(find).transpose()?;
    let to = ctx.file().map_or_else(|| copy.name().into(), Path::to_path_buf);
    let unwritable = |e: std::io::Error| CliError::file("write", &to, &e);
    let part = tempfile::NamedTempFile::new_in(to.parent().unwrap_or(&to)).map_err(unwritable)?;
    let version = store.get(&all, copy, version, part.path()).await.map_err(failed)?;
    if let Some(version) = version.filter(|version| !version.is_latest) {
        ctx.out.print_err(&format!(
            "Warning: {} was {} at the target. This is its version {}, stored {}.",
            copy.name(),
            if all.is_deleted(copy) { "deleted" } else { "stored again or overwritten" },
            clean(&version.id),
            ctx.out.clock().moment(version.stored)
        ));
    }
    part.persist(&to).map_err(|e| unwritable(e.error))?;
    let file = to.display().to_string();
    if ctx.out.documents() {
        return ctx.out.document(&json!({"v": 1, "file": file}));
    }
    ctx.out.print(&file)?;
    ctx.out.hint(&format!(
        "The backup from {} is saved as an encrypted file.  Next: qb backup drill {file} --with NAME",
        ctx.out.clock().moment(copy.taken)
    ));
    Ok(())
}

/// A line for each version of the copies that were deleted or have several.
fn history(ctx: &Ctx, all: &Stored) -> Option<String> {
    let columns =
        [Column::new("NAME"), Column::new("VERSION"), Column::new("STORED"), Column::number("SIZE", 1)];
    let (mut table, mut is_empty) = (Table::new(columns), true);
    for copy in all.copies.iter().filter(|copy| all.is_deleted(copy) || all.versions(copy).len() > 1) {
        for version in all.versions(copy) {
            let stored = ctx.out.clock().moment(version.stored);
            table.row([copy.name(), clean(&version.id), stored, bytes(version.bytes)].map(Into::into));
            is_empty = false;
        }
    }
    (!is_empty).then(|| {
        format!("\nDeleted or overwritten, but still there as these versions:\n{}", ctx.out.render(&table))
    })
}

fn list(ctx: &Ctx, all: &Stored) -> Result<(), CliError> {
    let mut table = Table::new([Column::new("NAME"), Column::new("AGE"), Column::number("SIZE", 1)]);
    for copy in &all.copies {
        table.row([copy.name(), ctx.out.clock().ago(copy.taken), bytes(copy.bytes)].map(Into::into));
    }
    let version = |it: &Version| json!({"id": it.id, "size": it.bytes, "stored": it.stored});
    let items = all.copies.iter().map(|copy| {
        let versions = Vec::from_iter(all.versions(copy).into_iter().map(version));
        let mut item =
            json!({"name": copy.name(), "cluster": copy.cluster, "taken": copy.taken, "size": copy.bytes});
        // Targets without versions keep the released form.
        if !versions.is_empty() {
            item["deleted"] = json!(all.is_deleted(copy));
            item["versions"] = json!(versions);
        }
        (copy.name(), item)
    });
    let (text, footer) = if all.copies.is_empty() {
        (String::new(), Some("The target has no backups.".to_owned()))
    } else {
        (ctx.out.render(&table) + history(ctx, all).as_deref().unwrap_or_default(), None)
    };
    print_once(ctx, &Listing { items: items.collect(), text, footer, lines: Vec::new() }, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_in_an_address_beats_that_of_a_profile() {
        let of = |address| usual_region(address, Some("us-west-2".into()));
        assert_eq!(of("https://s3.eu-west-3.amazonaws.com/backups"), "");
        assert_eq!(of("https://s3.example.com/backups"), "us-west-2");
    }
}

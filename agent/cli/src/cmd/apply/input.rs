//! Reads the files and folders that `qb apply` is given, and the files that they name.

use std::path::{Path, PathBuf};

use qb_drivers::yaml::{self, Dialect, Error};

use super::file::{AddonSpec, SiteFile};
use super::origins::Origins;
use super::registries;
use crate::cmd::cluster::addon::FILE_BYTES;
use crate::cmd::cluster::addon::own::OwnManifest;
use crate::error::CliError;
use crate::local::files;
use crate::text::clean;

/// Longest file in bytes: 10,000 nodes with their labels.
pub(super) const MAX: u64 = 8 << 20;

fn has_extension(path: &Path, among: &[&str]) -> bool {
    path.extension().is_some_and(|own| among.iter().any(|known| own.eq_ignore_ascii_case(known)))
}

/// The file itself, or the YAML files and tables directly in a folder.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, CliError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed = std::fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut all: Vec<PathBuf> = listed.map_err(|e| CliError::file("read", path, &e))?;
    all.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        // Office marks an open file with one whose name begins with `~$`.
        !name.starts_with('.')
            && !name.starts_with("~$")
            && has_extension(file, &["yaml", "yml", "csv", "tsv"])
    });
    all.sort();
    Ok(all)
}

/// Parses the documents of a file. A section with nothing below it, as when its entries are commented out, is empty.
pub(super) fn documents<T: serde::de::DeserializeOwned>(text: &str) -> Result<Vec<T>, Error> {
    yaml::documents(text, Dialect::Own)
}

/// Describes a parser error without the parser's option names and Rust types.
fn yaml_error(path: &Path, error: &Error) -> CliError {
    let text = match error.original_error() {
        Error::DuplicateMappingKey { key: Some(key), .. } => format!("key `{key}` appears twice"),
        _ => yaml::describe(error),
    };
    let line = error.location().map(|at| format!(" line {}", at.line())).unwrap_or_default();
    invalid(&format!("{}{line}: {text}", path.display()))
}

/// What the given files and folders hold.
#[derive(Default)]
pub(super) struct Input {
    /// The YAML documents, each with its file.
    pub documents: Vec<(PathBuf, SiteFile)>,
    /// The tables, which are not read yet.
    pub tables: Vec<PathBuf>,
}

/// The error for a mistake in a file.
pub(super) fn invalid(why: &str) -> CliError {
    CliError::failed(format!("{}.", clean(why))).remedy("for an example: qb site export")
}

/// Reads files and folders, with the manifests that they name.
///
/// # Errors
/// A file cannot be read or is invalid.
pub(super) fn read(paths: &[PathBuf]) -> Result<Input, CliError> {
    let mut input = Input::default();
    for path in paths.iter().map(|path| files_of(path)).collect::<Result<Vec<_>, _>>()?.concat() {
        if has_extension(&path, &["csv", "tsv", "xlsx", "xls", "ods"]) {
            input.tables.push(path);
            continue;
        }
        let text = files::read_text(&path, MAX)?;
        let mut parts: Vec<SiteFile> = documents(&text).map_err(|e| yaml_error(&path, &e))?;
        parts.iter_mut().zip(Origins::of(&path, &text)).for_each(|(part, origins)| part.origins = origins);
        for mut part in parts.into_iter().filter(|part| *part != SiteFile::default()) {
            resolve_files(&mut part, &path)?;
            input.documents.push((path.clone(), part));
        }
    }
    Ok(input)
}

/// Reads the manifests that the file at `path` names, and makes its other paths relative to the working directory.
fn resolve_files(part: &mut SiteFile, path: &Path) -> Result<(), CliError> {
    let beside = |file: &str| path.with_file_name(file.replace('\\', "/"));
    for (cluster, spec) in &mut part.clusters {
        let locate =
            |keys: &[&str], error| part.origins.locate(&[&["clusters", cluster], keys].concat(), error);
        for (name, addon) in &mut spec.addons {
            resolve_addon(name, addon, beside).map_err(|error| locate(&["addons", name], error))?;
        }
        registries::resolve_files(&mut spec.registries, beside)
            .map_err(|why| locate(&["registries"], invalid(why)))?;
    }
    let targets = part.backups.iter_mut().flat_map(|backups| backups.targets.values_mut());
    let channels = part.alerts.iter_mut().flat_map(|alerts| alerts.channels.values_mut());
    for (field, value) in targets.chain(channels).flatten() {
        if ["secret_file", "secret-file", "trust"].contains(&field.as_str()) && !value.contains('\n') {
            *value = beside(value).display().to_string();
        }
    }
    Ok(())
}

/// Reads and checks the manifest of an add-on. One that is too large for an order becomes an application.
fn resolve_addon(
    name: &str,
    addon: &mut AddonSpec,
    beside: impl Fn(&str) -> PathBuf,
) -> Result<(), CliError> {
    if addon.is_application() {
        return addon.resolve_application(beside).map_err(|why| invalid(&format!("add-on {name} {why}")));
    }
    let is_of_catalogue = addon.version.is_some() || !addon.options.is_empty();
    match (addon.file.take(), addon.manifest.is_empty(), is_of_catalogue) {
        (Some(file), true, false) => {
            let file = beside(&file);
            let is_large = file.metadata().is_ok_and(|it| it.is_dir() || it.len() > FILE_BYTES);
            let text = if is_large { String::new() } else { files::read_text(&file, MAX)? };
            let source = file.display().to_string();
            match (!is_large)
                .then(|| OwnManifest::read(&text, &source))
                .transpose()?
                .filter(OwnManifest::fits)
            {
                Some(own) => addon.manifest = own.check_fits().map(|()| text)?,
                None => addon.files = vec![source],
            }
        }
        (None, false, false) => {
            let source = format!("manifest of add-on {}", clean(name));
            OwnManifest::read(&addon.manifest, &source)?.check_fits()?;
        }
        (None, true, _) => {}
        _ => {
            return Err(invalid(&format!(
                "add-on {name} takes `file`, or `manifest`, or `version` and `options`"
            )));
        }
    }
    Ok(())
}

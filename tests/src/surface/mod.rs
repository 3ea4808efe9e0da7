//! The surface of a release: everything that programs of customers rely on, recorded from its programs and
//! packages, and compared with that of every release before.
//!
//! | file | what |
//! |---|---|
//! | `record` | promises as data, and what breaks one |
//! | `commands` | commands, arguments, flags, exit codes: from `--help` |
//! | `manual` | `docs/cli.md`, from the same help |
//! | `documents` | what `-o json` prints: from a site that is taken through its life |
//! | `routes` | the API: from the OpenAPI document of a door, and the relay's own routes; those of `qb serve`, from its document |
//! | `settings` | keys of configuration files, variables: from what the programs say of a wrong file |
//! | `packages` | packages, paths, units, users: from the debs, or from their descriptions |
//! | `stored` | samples of the folders and files that a release writes |
//! | `words` | codes that scripts match on: from the sources |
//!
//! `tests/releases/VERSION/` holds the records of a release. `just record-release FOLDER` makes them from the
//! folder of its packages, in the sources that it was made of.

pub mod commands;
pub mod documents;
pub mod manual;
pub mod packages;
pub mod record;
pub mod routes;
pub mod settings;
pub mod stored;
pub mod words;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::binaries::Binaries;
use crate::fleet::Packages;
use crate::http;
use crate::releases::RELEASES;
use record::{Broken, Record, broken};

/// The records of a release by subject, as their files are called.
pub type Surface = BTreeMap<String, Record>;

/// The root of the sources.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The records of all releases, by version.
///
/// # Errors
/// There is none, or one cannot be read.
pub fn recorded() -> Result<BTreeMap<String, Surface>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
    let mut all = BTreeMap::new();
    for release in std::fs::read_dir(&folder).context("no release is recorded")? {
        let release = release?;
        // Beside them lies what reads their samples.
        if !release.path().is_dir() {
            continue;
        }
        let mut surface = Surface::new();
        for file in std::fs::read_dir(release.path())? {
            let path = file?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                let text = std::fs::read_to_string(&path)?;
                let subject = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                surface.insert(subject, Record::parse(&text).with_context(|| path.display().to_string())?);
            }
        }
        all.insert(release.file_name().to_string_lossy().into_owned(), surface);
    }
    ensure!(!all.is_empty(), "no release is recorded in {}", folder.display());
    Ok(all)
}

/// What programs and packages say of themselves: commands, settings, packages, the routes of `qb serve`. `packages` is the folder of the debs;
/// without it their descriptions count. What `before` names is looked for one by one.
///
/// # Errors
/// A program does not run, or a package cannot be read.
pub fn described(binaries: &Binaries, packages: Option<&Path>, before: &[&Surface]) -> Result<Surface> {
    let mut commands = Record::default();
    for program in [&binaries.qb, &binaries.agent, &binaries.exec, &binaries.relay] {
        commands.0.extend(commands::record(program, &of_subject(before, "commands"))?.0);
    }
    let packages = match packages {
        Some(folder) => packages::of_release(folder)?,
        None => packages::of_sources(&root())?,
    };
    // Releases before 0.4.0 lack the command.
    let serve = commands.0.contains_key("qb serve").then(|| routes::of_serve(&binaries.qb)).transpose()?;
    let all = [("commands", commands), ("packages", packages), ("settings", settings::record(binaries)?)];
    Ok(all
        .into_iter()
        .chain(serve.map(|record| ("serve", record)))
        .map(|(subject, record)| (subject.to_owned(), record))
        .collect())
}

fn of_subject(before: &[&Surface], subject: &str) -> Vec<Record> {
    before.iter().filter_map(|surface| surface.get(subject)).cloned().collect()
}

/// The whole surface: what the programs describe, what a site with addresses 127.0.`net`.*, and the words of the sources.
///
/// # Errors
/// As [`described`], or a program does not do what it did in every release.
pub fn of(binaries: &Binaries, packages: Option<&Path>, before: &[&Surface], net: u8) -> Result<Surface> {
    let mut surface = described(binaries, packages, before)?;
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let mut recorder = documents::Recorder::open(dir.path(), net, binaries)?;
    let documents = recorder.documents().map_err(|e| e.context(recorder.site.tails(10)))?;
    let mut routes = routes::record(&http::get(&recorder.site.door()?, "/v1/openapi.json")?)?;
    let id = recorder.site.view()?.id;
    routes.0.extend(routes::of_relay(&recorder.relay, &id)?.0);
    let words = words::record(&root(), &of_subject(before, "words"))?;
    let seen = [("documents", documents), ("routes", routes), ("words", words)];
    surface.extend(seen.map(|(subject, record)| (subject.to_owned(), record)));
    Ok(surface)
}

/// The packages of a release, where somebody has them; else says that nothing is compared.
pub fn released(version: &str) -> Option<Packages> {
    let Some(all) = std::env::var_os(RELEASES) else {
        crate::skipped(&format!(
            "{RELEASES} names no folder of released packages, so no release is compared"
        ));
        return None;
    };
    Some(Packages { dir: Path::new(&all).join(version) })
}

/// The promises of a release that another surface does not keep.
pub fn broken_promises(before: &Surface, now: &Surface) -> Vec<Broken> {
    let nothing = Record::default();
    before.iter().flat_map(|(subject, record)| broken(record, now.get(subject).unwrap_or(&nothing))).collect()
}

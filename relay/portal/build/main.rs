//! Lists the portal's built pages as a table of embedded files, for `src/pages.rs`.
//!
//! `just web` builds them into `dist`. Where that is impossible, under `cargo install --git`, this script builds them
//! with npm itself. Without pages the table is empty. Fails when they are larger than their budget.

mod npm;
mod source;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use source::{Situation, Source, decide};

/// Bytes of the pages as they are stored, which a first visit loads over the worst line of a site.
const BUDGET: u64 = 200_000;
/// Set to anything, programs are built without pages.
const DECLINE: &str = "QB_WITHOUT_PAGES";
/// Cargo puts this file into each copy of a repository that it makes.
const CARGOS_MARK: &str = "../../.cargo-ok";

fn main() -> io::Result<()> {
    let Some((root, out)) = env::var_os("CARGO_MANIFEST_DIR").zip(env::var_os("OUT_DIR")) else {
        return Err(io::Error::other("cargo did not name its folders"));
    };
    let (root, out) = (Path::new(&root), Path::new(&out));
    // The folder is in the tree even when no page is built, so that cargo can watch it.
    println!("cargo::rerun-if-changed=dist");
    println!("cargo::rerun-if-env-changed={DECLINE}");
    let dist = root.join("dist");
    let cargos_copy = root.join(CARGOS_MARK).is_file();
    let source = decide(Situation {
        built: dist.join("index.html").is_file(),
        declined: env::var_os(DECLINE).is_some_and(|value| !value.is_empty()),
        cargos_copy,
        npm: cargos_copy && npm::is_installed(),
    });
    let pages = match source {
        Source::Dist => Some(dist),
        Source::Npm => Some(npm::build(&root.join("web"), out)?),
        Source::Declined => None,
        Source::Warn(text) => {
            println!("cargo::warning={text}");
            None
        }
        Source::Fail(text) => {
            println!("cargo::error={text}");
            return Err(io::Error::other("the pages are missing"));
        }
    };
    let table = pages.as_deref().map_or_else(|| Ok("&[]".to_owned()), table)?;
    fs::write(out.join("pages.rs"), table)
}

/// The source text of the table of files.
fn table(dist: &Path) -> io::Result<String> {
    let mut files = files_of(dist)?;
    files.extend(files_of(&dist.join("assets"))?);
    files.sort();
    let mut table = String::from("&[\n");
    let mut bytes = 0;
    for path in files {
        // Charts, forms and some pages are loaded only when they are shown.
        if !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("lazy.")) {
            bytes += fs::metadata(&path)?.len();
        }
        let name = path.strip_prefix(dist).map_err(io::Error::other)?;
        let _ = writeln!(table, "({:?}, include_bytes!({:?})),", name.display().to_string(), path);
    }
    table.push(']');
    if bytes > BUDGET {
        return Err(io::Error::other(format!("the pages have {bytes} bytes, their budget is {BUDGET}")));
    }
    Ok(table)
}

/// The files of a folder, hidden ones left out; none if it is not there.
fn files_of(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        let hidden = entry.file_name().to_string_lossy().starts_with('.');
        if !hidden && entry.file_type()?.is_file() {
            files.push(entry.path());
        }
    }
    Ok(files)
}

//! Builds the pages with npm below the build's own folder, since cargo's copy of a repository is not ours to change.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

/// What the pages are made of, in `relay/portal/web`.
const SOURCES: [&str; 5] = ["src", "scripts", "package.json", "package-lock.json", "tsconfig.json"];

/// Names a folder with a module that `scripts/module.mjs` has built already.
const MODULE_DIR: &str = "QB_MODULE_DIR";

/// Whether npm can be started.
pub(crate) fn is_installed() -> bool {
    let version = Command::new("npm").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

/// Builds the pages of `web` below `out` and returns their folder.
///
/// # Errors
/// A file cannot be copied, or npm fails; its own words go to stderr, which cargo then shows.
pub(crate) fn build(web: &Path, out: &Path) -> io::Result<PathBuf> {
    let copy = out.join("portal/web");
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    fs::create_dir_all(&copy)?;
    for name in SOURCES {
        copy_all(&web.join(name), &copy.join(name))?;
    }
    let module = match env::var_os(MODULE_DIR) {
        Some(folder) => PathBuf::from(folder),
        None => build_module(web, &out.join("wasm"))?,
    };
    for step in [&["ci", "--no-audit", "--no-fund"][..], &["run", "build"]] {
        let status = Command::new("npm")
            .args(step)
            .env(MODULE_DIR, &module)
            .current_dir(&copy)
            .stdout(io::stderr())
            .status()?;
        if !status.success() {
            return Err(io::Error::other(format!("`npm {}` failed in {}", step.join(" "), copy.display())));
        }
    }
    // `scripts/build.mjs` writes beside the folder of the sources.
    Ok(out.join("portal/dist"))
}

/// Builds the pages' WebAssembly module in the folder `out`, and returns that.
fn build_module(web: &Path, out: &Path) -> io::Result<PathBuf> {
    let workspace =
        web.ancestors().nth(3).ok_or_else(|| io::Error::other("the pages are outside the workspace"))?;
    let status = Command::new("node").arg(web.join("scripts/module.mjs")).args([workspace, out]).status()?;
    if !status.success() {
        return Err(io::Error::other("the pages' WebAssembly module cannot be built"));
    }
    Ok(out.to_owned())
}

fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy_all(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

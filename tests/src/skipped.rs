//! Reports what a test left out for want of an input, so that it is counted as skipped. Tests of other crates include this file.

use std::fs::File;
use std::io::Write as _;

/// Variable that names the file of such reports, one a line. `.ci/suites.py` and `.ci/skips` set it.
const REPORTS: &str = "QB_SKIPPED";

/// Says on stderr what is not tested and why, and adds that to the file that `QB_SKIPPED` names, if it is set.
///
/// # Panics
/// That file cannot be written: the test then fails, since its suite would otherwise count as passed.
pub fn skipped(what: &str) {
    eprintln!("skipped: {what}");
    let Some(path) = std::env::var_os(REPORTS) else { return };
    // One write, so that the lines of tests that run at once stay whole. The harness names the thread after the test.
    let line =
        format!("test {}: {}\n", std::thread::current().name().unwrap_or("unknown"), what.replace('\n', " "));
    let file = File::options().create(true).append(true).open(&path);
    if let Err(e) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        panic!("cannot write {}, which {REPORTS} names: {e}", path.display());
    }
}

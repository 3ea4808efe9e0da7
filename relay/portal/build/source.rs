//! Decides where the pages that go into the program come from.

/// What the build script finds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Situation {
    /// `just web` has built the pages into `dist`.
    pub(crate) built: bool,
    /// `QB_WITHOUT_PAGES` is set.
    pub(crate) declined: bool,
    /// The sources are cargo's own copy of a repository, as `cargo install --git` makes it: nobody can run `just web`
    /// there, and cargo shows no warnings about them.
    pub(crate) cargos_copy: bool,
    /// npm can be started.
    pub(crate) npm: bool,
}

/// Where the pages come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// From `dist`.
    Dist,
    /// The build script builds them with npm.
    Npm,
    /// The program has no pages, because somebody chose that.
    Declined,
    /// The program has no pages, and cargo shows this warning.
    Warn(&'static str),
    /// The build ends with this error.
    Fail(&'static str),
}

const NOT_BUILT: &str = "the web portal's pages are not built, so programs will have none: run `just web`, \
    or set QB_WITHOUT_PAGES=1 if that is intended";
const NO_NPM: &str = "the web portal's pages are built with Node.js 26 or newer, and `npm` was not found. \
    Install it from https://nodejs.org and repeat the command, \
    or set QB_WITHOUT_PAGES=1 to install the program without the portal";

/// Decides where the pages come from.
pub(crate) fn decide(found: Situation) -> Source {
    match found {
        Situation { built: true, .. } => Source::Dist,
        Situation { declined: true, .. } => Source::Declined,
        Situation { cargos_copy: false, .. } => Source::Warn(NOT_BUILT),
        Situation { npm: true, .. } => Source::Npm,
        Situation { npm: false, .. } => Source::Fail(NO_NPM),
    }
}

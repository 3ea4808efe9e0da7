//! The parts of an opened deb or rpm.

use crate::spec::{self, Arch};
use std::fmt;
use std::ops::Range;

/// What a package says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) name: String,
    /// With the release.
    pub(crate) version: String,
    pub(crate) arch: Arch,
}

impl Identity {
    /// None if name or version (with its release) are not what this builder lets through.
    pub(crate) fn new(name: &str, version: &str, arch: Arch) -> Option<Identity> {
        let (upstream, release) = version.split_once('-')?;
        spec::check_name(name).ok()?;
        spec::check_version("version", upstream).ok()?;
        spec::check_version("release", release).ok()?;
        Some(Identity { name: name.to_owned(), version: version.to_owned(), arch })
    }
}

/// What surrounds the vendor's files in a site's package.
pub(crate) struct Pieces {
    pub(crate) head: Vec<u8>,
    pub(crate) tail: Vec<u8>,
}

/// A part of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// What holds the parts together: magic numbers, member headers, padding, lead.
    Frame,
    /// A deb's control fields.
    Control,
    /// A deb's checksums.
    Md5sums,
    /// A deb's list of configuration files.
    Conffiles,
    /// A maintainer script.
    Script(String),
    /// An rpm's digests of header and payload.
    Digests,
    /// An rpm header's index.
    Index,
    /// A tag of an rpm's header that follows from the files.
    Derived(u32),
    /// A tag of an rpm's list of files.
    FileList(u32),
    /// Another tag of an rpm's header.
    Tag(u32),
    /// The vendor's files.
    Payload,
    /// The package's end, with the site's file.
    SiteFile,
}

impl Part {
    /// Which part names a change best: what people write before what follows from it.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Part::Script(_) => 0,
            Part::Payload => 1,
            // A deb's fields hold the installed size, which follows from the files.
            Part::Control | Part::Conffiles | Part::Tag(_) => 2,
            Part::SiteFile => 3,
            Part::FileList(_) => 4,
            Part::Md5sums | Part::Digests | Part::Derived(_) => 5,
            Part::Index => 6,
            Part::Frame => 7,
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Part::Frame => f.write_str("the package's frame"),
            Part::Control => f.write_str("the control fields"),
            Part::Md5sums => f.write_str("the checksums of files"),
            Part::Conffiles => f.write_str("the list of configuration files"),
            Part::Script(name) => write!(f, "the script {name}"),
            Part::Digests => f.write_str("the digests of header and payload"),
            Part::Index => f.write_str("the header's index"),
            Part::Derived(tag) => write!(f, "tag {tag} of the header, which follows from the files"),
            Part::FileList(tag) => write!(f, "the list of files (tag {tag})"),
            Part::Tag(tag) => write!(f, "tag {tag} of the header"),
            Part::Payload => f.write_str("the vendor's files"),
            Part::SiteFile => f.write_str("the site's file at the package's end"),
        }
    }
}

/// Where a part lies in a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) part: Part,
    pub(crate) range: Range<usize>,
}

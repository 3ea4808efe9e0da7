//! Reads the sealed segments that `qb backup fetch --audit` has downloaded.

use std::path::{Path, PathBuf};

use qb_backup::{OpenError, Opener, SEGMENT_BYTES, Segment, SegmentDescription, Span};
use qb_model::{Name, SiteId};
use qb_targets::StoredCopy;
use zeroize::Zeroizing;

use crate::cmd::backup::show::seed;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::files;
use crate::proof::audit::records;
use crate::text::count;

/// The segments of one site in a folder, and the keys that open them.
pub(super) struct Folder {
    /// Newest first.
    files: Vec<(Span, PathBuf)>,
    seeds: Vec<Zeroizing<[u8; 32]>>,
}

impl Folder {
    pub(super) fn open(ctx: &Ctx, path: &Path, keys: &[Name], site: SiteId) -> Result<Self, CliError> {
        let unreadable = |error| CliError::file("read", path, &error);
        let mut files = Vec::new();
        for entry in std::fs::read_dir(path).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let copy = StoredCopy::parse(&entry.file_name().to_string_lossy(), 0);
            let span = copy.filter(|copy| copy.is_of(site)).and_then(|copy| Span::parse(&copy.segment?));
            files.extend(span.map(|span| (span, entry.path())));
        }
        if files.is_empty() {
            return Err(CliError::failed(format!("{} has no audit archive of this site.", path.display()))
                .remedy("download it: qb backup fetch ADDRESS --audit FOLDER"));
        }
        files.sort_by(|one, other| other.cmp(one));
        Ok(Self { files, seeds: keys.iter().map(|key| seed(ctx, key)).collect::<Result<_, _>>()? })
    }

    pub(super) fn read(&self, path: &Path) -> Result<Segment, CliError> {
        let wrong =
            |why: &dyn std::fmt::Display| CliError::failed(format!("Cannot read {}: {why}.", path.display()));
        let sealed = files::read(path, 2 * SEGMENT_BYTES)?;
        for seed in &self.seeds {
            let mut bytes = Vec::new();
            match Opener::<_, SegmentDescription>::read(&sealed[..]).and_then(|it| it.open(seed, &mut bytes))
            {
                Ok(_) => return Segment::decode(&bytes).map_err(|error| wrong(&error)),
                Err(OpenError::Key) => {}
                Err(error) => {
                    return Err(wrong(&error).remedy("download it again, or remove it from the folder"));
                }
            }
        }
        Err(wrong(&"none of the given keys opens it").remedy(
            "add --with NAME for a recovery key of that time; for an owner's key if the site had none",
        ))
    }

    /// The files that the door's log leads back to, oldest first. Others hold history that a restore has discarded, or
    /// lie before a gap. Segments of different writers may overlap.
    pub(super) async fn linked(&self, session: &Session<'_>) -> Result<Vec<&Path>, CliError> {
        let (mut linked, mut oldest) = (Vec::new(), None::<Segment>);
        for (span, path) in &self.files {
            let head = match &oldest {
                Some(oldest) if span.first >= oldest.span().first => None,
                Some(oldest) => oldest.head_at(span.last),
                None => {
                    let page = records(&session.api.audit_page(span.last).await?)?;
                    page.first().filter(|record| record.index == span.last).map(|record| record.head)
                }
            };
            if head.is_some_and(|head| Span::short(&head) == span.head) {
                oldest = Some(self.read(path)?);
                linked.push(path.as_path());
            }
        }
        if let (None, Some((newest, _))) = (oldest, self.files.first()) {
            let text = format!(
                "The site's log does not continue the archive, which ends at entry {}.",
                count(newest.last)
            );
            return Err(CliError::failed(text)
                .remedy("download the newest segments: qb backup fetch ADDRESS --audit FOLDER"));
        }
        linked.reverse();
        Ok(linked)
    }
}

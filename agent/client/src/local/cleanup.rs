//! Deletes files of `qb` that would otherwise pile up with every order. A file that cannot be deleted is harmless, and is
//! tried again the next time.

use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};

use qb_model::Millis;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::limits::{DAY_MS, ENVELOPE_BYTES};
use qb_model::trust::revocation::{DELIVERY_MS, UNTIL_DELIVERED};

use super::files;

/// Milliseconds for which an intent stays after it has expired: the site's time may be behind this computer's.
const GRACE_MS: u64 = 30 * DAY_MS;

fn json_files(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|path| path.extension().is_some_and(|ending| ending == "json"))
}

/// Deletes all JSON files of a cache but the `count` that were changed last.
pub fn keep_newest(folder: &Path, count: usize) {
    let mut all = Vec::from_iter(json_files(folder));
    all.sort_by_cached_key(|path| Reverse(fs::metadata(path).and_then(|meta| meta.modified()).ok()));
    for path in all.into_iter().skip(count) {
        let _ = fs::remove_file(path);
    }
}

/// Deletes the intents that `qb` has stored and that no site accepts any more.
pub fn remove_expired_intents(folder: &Path, now: Millis) {
    for path in json_files(folder) {
        let bytes = files::read(&path, ENVELOPE_BYTES as u64).unwrap_or_default();
        let intent = Envelope::parse(&bytes).ok().and_then(|signed| Intent::parse(signed.payload()).ok());
        let Some(intent) = intent else { continue };
        let is_lasting = intent.note.as_deref() == Some(UNTIL_DELIVERED);
        let deadline = if is_lasting { intent.issued_ms.plus(DELIVERY_MS) } else { intent.expires_ms };
        if path.ends_with(format!("{}.json", intent.id)) && deadline.plus(GRACE_MS) < now {
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use qb_model::action::Action;
    use qb_model::dsse::SecretKey;
    use qb_model::intent::Anchor;
    use qb_model::{Digest, SiteId};

    use super::*;

    #[test]
    fn a_cache_keeps_its_newest_files() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["c.json", "other", "a.json", "b.json"];
        for (age, name) in (0..).zip(names) {
            let file = fs::File::create(folder.path().join(name)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(100 - age)).unwrap();
        }
        keep_newest(folder.path(), 2);
        assert_eq!(names.map(|name| folder.path().join(name).exists()), [true, true, true, false]);
    }

    #[test]
    fn an_intent_stays_until_it_has_long_expired() {
        let (folder, issued) = (tempfile::tempdir().unwrap(), Millis(1_800_000_000_000));
        let store = |id: &str, name: &str, note: Option<&str>| {
            let intent = Intent {
                v: 1,
                site: SiteId(Digest([1; 32])),
                id: id.parse().unwrap(),
                by: "mira".parse().unwrap(),
                issued_ms: issued,
                expires_ms: issued.plus(DAY_MS),
                anchor: Anchor { index: 1, hash: Digest([2; 32]) },
                after: None,
                expect: Vec::new(),
                action: Action::IntentCancel { intent: Digest([3; 32]) },
                note: note.map(str::to_owned),
            };
            let path = folder.path().join(format!("{name}.json"));
            fs::write(&path, intent.sign(&[&SecretKey::from_bytes(&[4; 32])]).unwrap().to_bytes()).unwrap();
            path
        };
        let (one, two) = ("01J00000000000000000000001", "01J00000000000000000000002");
        let paths = [store(one, one, None), store(two, two, Some(UNTIL_DELIVERED)), store(one, "copy", None)];
        for (days, left) in [(30, [true; 3]), (390, [false, true, true]), (400, [false, false, true])] {
            remove_expired_intents(folder.path(), issued.plus(days * DAY_MS));
            assert_eq!(paths.each_ref().map(|path| path.exists()), left, "after {days} days");
        }
    }
}

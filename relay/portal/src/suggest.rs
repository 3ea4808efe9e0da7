//! Suggests known names for a name that does not exist.

use crate::limits::{SEGMENT_BYTES, SUGGEST_FROM};

/// Names that a list shows before "and 9 more".
const LISTED: usize = 3;

/// Up to three of the `known` names that are close to `name`, the closest first.
pub(crate) fn nearest<'a, S: AsRef<str>>(name: &str, known: &'a [S]) -> Vec<&'a str> {
    if name.is_empty() || name.len() > SEGMENT_BYTES {
        return Vec::new();
    }
    let most = (name.len() / 3).max(1);
    let mut found: Vec<(usize, &str)> = known
        .iter()
        .take(SUGGEST_FROM)
        .map(AsRef::as_ref)
        .filter(|k| k.len() <= SEGMENT_BYTES)
        .map(|k| (if k.starts_with(name) { 0 } else { strsim::levenshtein(name, k) }, k))
        .filter(|(d, _)| *d <= most)
        .collect();
    found.sort_unstable();
    found.into_iter().take(LISTED).map(|(_, k)| k).collect()
}

/// `a, b, c and 9 more`.
pub(crate) fn list<S: AsRef<str>>(names: &[S]) -> String {
    let head: Vec<&str> = names.iter().take(LISTED).map(AsRef::as_ref).collect();
    let rest = names.len().saturating_sub(LISTED);
    let text = head.join(", ");
    if rest == 0 { text } else { format!("{text} and {rest} more") }
}

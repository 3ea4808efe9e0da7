//! Merges the values of an add-on from the catalogue. Its signed lines end with `values:` and one line for each value,
//! so this needs no YAML parser.

use std::collections::BTreeMap;

use crate::basics::ids::Digest;

const FIRST_LINE: &str = "apiVersion: addons.qb.io/v1";
const VALUES: &str = "values:";
const NO_VALUES: &str = "values: {}";

/// The lines before the values, and the line of each value by its name. None if the lines have another form.
pub(super) fn split(lines: &[String]) -> Option<(&[String], BTreeMap<&str, &String>)> {
    let at = lines.iter().position(|line| line == VALUES || line == NO_VALUES)?;
    let mut values = BTreeMap::new();
    for line in &lines[at + 1..] {
        let (name, value) = line.strip_prefix("  ")?.split_once(": ")?;
        let is_name = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        if !is_name || !is_one_line(value) {
            return None;
        }
        values.insert(name, line);
    }
    (lines[0] == FIRST_LINE).then_some((&lines[..at], values))
}

/// Whether a YAML scalar ends on its line. An open quote or bracket would swallow the signed values after it.
fn is_one_line(value: &str) -> bool {
    let is_closed = match value.strip_prefix('\'') {
        Some(rest) => rest.strip_suffix('\'').is_some_and(|inner| !inner.replace("''", "").contains('\'')),
        None => value.starts_with(|first: char| first.is_alphanumeric() || first == '/'),
    };
    is_closed && !value.contains(['\u{2028}', '\u{2029}'])
}

/// The lines `new` with those values of `old` that `new` lacks and `reset` does not name.
pub(super) fn merge(new: &[String], old: &[String], reset: &[String]) -> Vec<String> {
    let (Some((head, given)), Some((_, mut values))) = (split(new), split(old)) else { return new.to_vec() };
    values.retain(|name, _| !reset.iter().any(|one| one == name));
    values.extend(given);
    let title = if values.is_empty() { NO_VALUES } else { VALUES };
    head.iter().cloned().chain([title.to_owned()]).chain(values.into_values().cloned()).collect()
}

/// The bundle of an add-on from the catalogue.
pub(super) fn bundle(lines: &[String]) -> Option<Digest> {
    lines.first().filter(|first| *first == FIRST_LINE)?;
    lines.iter().find_map(|line| line.strip_prefix("bundle: "))?.trim_matches('\'').parse().ok()
}

/// Whether these are the lines of an add-on from the catalogue whose values can be kept.
pub(crate) fn is_mergeable(lines: &[String]) -> bool {
    split(lines).is_some()
}

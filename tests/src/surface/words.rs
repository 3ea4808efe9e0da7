//! Codes that scripts match on: codes of refusals, waits, findings and alerts, names of actions and metrics. They
//! are read from the model's tables, or else from the literals in the sources.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use qb_model::alerts::Rule;
use qb_model::orders::action::ACTIONS;
use qb_model::preflight::{CODES, Severity};

use super::record::{Promise, Record};

/// The folders of the product's sources.
const SOURCES: [&str; 6] =
    ["consensus/model/src", "consensus/src", "mesh/src", "agent", "relay", "packaging/src"];
/// Of which words a literal is, by the beginning of its file's path and by what stands before it.
const PLACES: [(&str, &str, &str); 13] = [
    ("wait", "consensus/model/src/plan/", ""),
    ("wait", "", "WaitingOn::itself("),
    ("wait", "", "WaitingOn::person("),
    ("refusal", "consensus/model/src/orders/outcome.rs", ","),
    ("refusal", "consensus/model/src/orders/outcome.rs", "{"),
    ("refusal", "consensus/model/src/", "code:"),
    ("refusal", "", "refuse("),
    ("refusal", "", "refused("),
    ("refusal", "", "Problem::new("),
    ("refusal", "relay/portal/src/error.rs", "&str ="),
    ("alert", "relay/src/site/alerts.rs", "rule:"),
    ("metric", "agent/src/", ""),
    ("metric", "relay/src/", ""),
];

/// The words of the sources below a folder. Those of `before` count as long as they stand anywhere in them.
///
/// # Errors
/// The sources cannot be read.
pub fn record(root: &Path, before: &[Record]) -> Result<Record> {
    let mut record = Record::default();
    for code in CODES {
        // An error may become a warning, which stops less, and never the other way round.
        let severity =
            if code.severity == Severity::Error { &["error", "warning"][..] } else { &["warning"] };
        let ignored = if code.may_ignore { &["ignored"][..] } else { &[] };
        let promise = Promise::default().gives(severity.iter().copied()).takes(ignored.iter().copied());
        record.add(format!("finding {}", code.code), promise);
    }
    for rule in Rule::all() {
        record.add(format!("alert {}", rule.word()), Promise::default());
    }
    for action in ACTIONS {
        record.add(format!("action {action}"), Promise::default());
    }
    let mut all = BTreeSet::new();
    for (file, text) in sources(root)? {
        for (at, word) in literals(&text) {
            let place = text[..at].trim_end();
            let kind = PLACES.iter().find(|(kind, begin, mark)| {
                file.starts_with(begin) && place.ends_with(mark) && is_one(kind, word)
            });
            if let Some((kind, ..)) = kind {
                record.add(format!("{kind} {word}"), Promise::default());
            }
            all.insert(word.to_owned());
        }
    }
    for (old, promise) in before.iter().flat_map(|record| &record.0) {
        if old.split_once(' ').is_some_and(|(_, word)| all.contains(word)) {
            record.0.entry(old.clone()).or_insert_with(|| promise.clone());
        }
    }
    Ok(record)
}

fn is_one(kind: &str, word: &str) -> bool {
    match kind {
        "wait" => word.contains('.'),
        // The exception is the channel of notifications in PostgreSQL.
        "metric" => word.starts_with("qb_") && word != "qb_relay",
        _ => true,
    }
}

/// The product's sources without comments and tests, with their paths.
fn sources(root: &Path) -> Result<Vec<(String, String)>> {
    let mut left: Vec<PathBuf> = SOURCES.iter().map(|folder| root.join(folder)).collect();
    let mut found = Vec::new();
    while let Some(path) = left.pop() {
        let name = path.strip_prefix(root)?.to_string_lossy().into_owned();
        if name.contains("test") || name.contains("/web") {
            continue;
        }
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).with_context(|| format!("cannot read {name}"))?;
            left.extend(entries.collect::<Result<Vec<_>, _>>()?.iter().map(std::fs::DirEntry::path));
        } else if name.ends_with(".rs") {
            let text = std::fs::read_to_string(&path)?;
            let code = text.split("\n#[cfg(test)]\nmod ").next().unwrap_or_default().lines();
            let code: Vec<&str> = code.filter(|line| !line.trim_start().starts_with("//")).collect();
            found.push((name, code.join("\n")));
        }
    }
    ensure!(!found.is_empty(), "there are no sources below {}", root.display());
    Ok(found)
}

/// Literals that look like codes, with where they begin.
fn literals(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '_' | '.' | '-');
    text.match_indices('"').filter_map(move |(at, _)| {
        let rest = &text[at + 1..];
        let word = &rest[..rest.find(|c| !plain(c))?];
        let whole = rest[word.len()..].starts_with('"') && word.starts_with(|c: char| c.is_ascii_lowercase());
        whole.then_some((at, word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_whole_words() {
        let text = r#"f("a_b", "A", "c d", 'x', "e.f-1", "", "9")"#;
        assert_eq!(literals(text).map(|(_, word)| word).collect::<Vec<_>>(), ["a_b", "e.f-1"]);
    }
}

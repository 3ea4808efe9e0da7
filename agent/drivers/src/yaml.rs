//! The one reader of the YAML that people, charts and kubeadm write, with one set of limits. As Kubernetes, Helm and k3s, it reads
//! YAML 1.1: `0400` is a number to the base 8, `yes` is true, and `<<` merges.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde_json::Value;
pub use serde_saphyr::Error;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span};
use serde_saphyr::{DuplicateKeyPolicy, MessageFormatter as _, UserMessageFormatter};

/// Most bytes of all texts of a small file, with its aliases expanded.
const TEXT_BYTES: usize = 64 << 20;

/// What differs between kinds of files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Of a repeated key the last value counts, as for kubectl, Helm and k3s.
    Kubernetes,
    /// Of a repeated key the first value counts. It shows what the last one hides.
    FirstKeys,
    /// For qb's own files: a repeated key is an error, and a missing text is empty.
    Own,
}

fn parse<T: DeserializeOwned>(text: &str, dialect: Dialect) -> Result<Vec<T>, Error> {
    // The limits count what aliases expand to, so the number of aliases needs none of its own.
    let scale = 1 + (text.len() >> 20);
    let budget = serde_saphyr::budget! {
        max_events: scale * 1_000_000,
        max_nodes: scale * 250_000,
        max_documents: scale * 10_000,
        max_total_scalar_bytes: TEXT_BYTES + text.len(),
        enforce_alias_anchor_ratio: false,
    };
    let duplicate_keys = match dialect {
        Dialect::Kubernetes => DuplicateKeyPolicy::LastWins,
        Dialect::FirstKeys => DuplicateKeyPolicy::FirstWins,
        Dialect::Own => DuplicateKeyPolicy::Error,
    };
    let options = serde_saphyr::options! {
        legacy_octal_numbers: true,
        duplicate_keys: duplicate_keys,
        null_as_string: dialect == Dialect::Own,
        budget: budget,
    };
    serde_saphyr::from_multiple_with_options(text, options)
}

/// The values that have neither quotes nor a tag, up to the first error.
fn unquoted(text: &str) -> impl Iterator<Item = (String, Span)> {
    Parser::new_from_str(text).map_while(Result::ok).filter_map(|(event, span)| match event {
        Event::Scalar { value, style: ScalarStyle::Plain { .. }, tag: None, .. } => {
            Some((value.into_owned(), span))
        }
        _ => None,
    })
}

/// The values of a valid text that have neither quotes nor a tag.
pub fn unquoted_values(text: &str) -> BTreeSet<String> {
    unquoted(text).map(|(value, _)| value).collect()
}

/// Puts quotes around what looks like a number but is too large for one, such as the commit id `12e4567`. Go reads it as text.
fn quote_overflows(text: &str) -> String {
    let overflows = |value: &str| {
        value.ends_with(|c: char| c.is_ascii_digit()) && value.parse::<f64>().is_ok_and(f64::is_infinite)
    };
    let (mut out, mut done) = (String::new(), 0);
    for (value, span) in unquoted(text).filter(|(value, _)| overflows(value)) {
        let Some(range) = span.byte_range() else { continue };
        out.extend([text.get(done..range.start).unwrap_or_default(), "\"", &value, "\""]);
        done = range.end;
    }
    out + text.get(done..).unwrap_or_default()
}

/// The documents of a text that are not empty.
///
/// # Errors
/// It is not YAML, does not fit `T`, or is beyond the limits. See [`line`] and [`describe`].
pub fn documents<T: DeserializeOwned>(text: &str, dialect: Dialect) -> Result<Vec<T>, Error> {
    let text = text.trim_start_matches('\u{feff}');
    match parse(text, dialect) {
        Err(error) if matches!(error.original_error(), Error::NonFiniteFloat { .. }) => {
            parse(&quote_overflows(text), dialect)
        }
        other => other,
    }
}

/// The only document of a file that kubeadm, the kubelet or the API server reads; null if it has none.
///
/// # Errors
/// It is not YAML, has several documents, or is beyond the limits. The text may quote a value.
pub(crate) fn single(text: &str) -> Result<Value, String> {
    let mut all: Vec<Value> = documents(text, Dialect::Kubernetes).map_err(|e| located(&e))?;
    if all.len() > 1 {
        return Err("it has more than one YAML document".to_owned());
    }
    Ok(all.pop().unwrap_or_default())
}

/// The text of such a file, in block style, since other code finds settings by their lines. The library writes YAML 1.2, and
/// so drops the quotes of `"on"` or `"1_000"`, which Kubernetes needs. They are put back.
///
/// # Errors
/// The library cannot write it, or the text would be read as other values.
pub(crate) fn to_text(document: &Value) -> Result<String, String> {
    let mut quoted = Vec::new();
    let mut text =
        serde_yaml_ng::to_string(&with_markers(document, &mut quoted)).map_err(|e| e.to_string())?;
    for (number, original) in quoted.iter().enumerate() {
        text = text.replace(&marker(number), &Value::from(*original).to_string());
    }
    if single(&text).is_ok_and(|read| read == *document) {
        Ok(text)
    } else {
        Err("one of its values cannot be written as YAML".to_owned())
    }
}

/// Changes a document in YAML. None if that leaves it as it is.
pub(crate) fn edit(
    text: &str,
    change: impl FnOnce(&mut Value) -> Result<(), String>,
) -> Result<Option<String>, String> {
    let before = single(text)?;
    let mut after = before.clone();
    change(&mut after)?;
    (after != before).then(|| to_text(&after)).transpose()
}

fn marker(number: usize) -> String {
    format!("qb-quoted-{number}-text")
}

/// A copy in which a [`marker`] stands for each text that would lose needed quotes. Those are added to `quoted`.
fn with_markers<'a>(value: &'a Value, quoted: &mut Vec<&'a str>) -> Value {
    fn mark<'a>(text: &'a str, quoted: &mut Vec<&'a str>) -> String {
        let written = serde_yaml_ng::to_string(text).unwrap_or_default();
        if single(&written).is_ok_and(|read| read == text) {
            return text.to_owned();
        }
        quoted.push(text);
        marker(quoted.len() - 1)
    }
    match value {
        Value::String(text) => mark(text, quoted).into(),
        Value::Array(all) => all.iter().map(|item| with_markers(item, quoted)).collect(),
        Value::Object(all) => Value::Object(
            all.iter().map(|(key, item)| (mark(key, quoted), with_markers(item, quoted))).collect(),
        ),
        other => other.clone(),
    }
}

/// The cause of an error, with its line. It may quote a value.
pub(crate) fn located(error: &Error) -> String {
    format!("line {}: {}", line(error), describe(error))
}

/// The line of an error, from 1.
pub fn line(error: &Error) -> usize {
    error.location().map_or(1, |at| usize::try_from(at.line()).unwrap_or(usize::MAX).max(1))
}

/// The cause if a text is beyond the limits. It quotes nothing.
pub fn excess(error: &Error) -> Option<&'static str> {
    matches!(error.original_error(), Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. })
        .then_some("it is nested too deeply, or is too large with its aliases expanded")
}

/// The cause of an error, without its place. It may quote a value.
pub fn describe(error: &Error) -> String {
    excess(error).map_or_else(
        || UserMessageFormatter.format_message(error.original_error()).into_owned(),
        str::to_owned,
    )
}

/// Documents as lines that every reader of YAML takes for the same values: JSON, with invisible characters escaped.
pub fn to_lines<'a>(documents: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    let escape = |c: char| {
        let is_hidden = c.is_control()
            || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
            || !qb_model::strict::is_plain_text(c.encode_utf8(&mut [0; 4]));
        if is_hidden { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }
    };
    let lines = |value| {
        Vec::from_iter(format!("---\n{value:#}").lines().map(|line| line.chars().map(escape).collect()))
    };
    documents.into_iter().flat_map(lines).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(text: &str) -> Result<Vec<Value>, Error> {
        documents(text, Dialect::Kubernetes)
    }

    #[test]
    fn files_are_read_as_go_reads_them() {
        for (text, value) in [
            ("\u{feff}{a: yes, b: 0644, c: 'NO', a: on}", json!({"a": true, "b": 420, "c": "NO"})),
            (
                "é: [12e4567, '12e4567', 1e3, &a 9e999, *a]",
                json!({"é": ["12e4567", "12e4567", 1000.0, "9e999", "9e999"]}),
            ),
            ("a: &a {x: 1}\nb: {<<: *a, z: 2}", json!({"a": {"x": 1}, "b": {"x": 1, "z": 2}})),
            (&format!("[&a 1{}]", ", *a".repeat(999)), json!(vec![1; 1000])),
        ] {
            assert_eq!(read(text).unwrap(), [value]);
        }
        assert_eq!(line(&read("a: 12e4567\nb: .inf").unwrap_err()), 2);
    }

    #[test]
    fn what_would_take_all_memory_or_time_is_refused() {
        let aliases = format!("[&a {}{}]", "x".repeat(300_000), ", *a".repeat(20_000));
        assert!(excess(&read(&aliases).unwrap_err()).is_some());
        assert!(read(&format!("a: {}{}", "[".repeat(100_000), "]".repeat(100_000))).is_err());
    }

    #[test]
    fn a_file_of_a_node_has_at_most_one_document() {
        assert_eq!(single("# nothing\n"), Ok(Value::Null));
        assert_eq!(single("---\na: 1\n---\n"), Ok(json!({"a": 1})));
        assert!(single("a: 1\n---\nb: 2\n").is_err());
    }

    #[test]
    fn a_written_file_keeps_the_types_of_its_values() {
        assert_eq!(to_text(&json!({"a": ["b", 1]})).unwrap(), "a:\n- b\n- 1\n");
        assert_eq!(to_text(&json!({"a": "on", "y": ["no"]})).unwrap(), "a: \"on\"\n\"y\":\n- \"no\"\n");
        for text in ["on", "NO", "y", "0644", "1_000", "12e4567", "a: no\nb: no\n"] {
            let document = json!({"env": [{"value": text}]});
            assert_eq!(single(&to_text(&document).unwrap()), Ok(document));
        }
    }

    #[test]
    fn the_kubelets_file_is_read_as_the_kubelet_reads_it_and_within_the_limits() {
        use crate::groups::files::parse;
        let read = parse("failSwapOn: no\nmaxPods: 1\nmaxPods: 0200\n").unwrap();
        assert_eq!(Value::Object(read), json!({"failSwapOn": false, "maxPods": 128}));
        let aliases = format!("a: [&a {}{}]", "x".repeat(300_000), ", *a".repeat(20_000));
        assert!(parse(&aliases).unwrap_err().contains("too large"));
    }

    #[test]
    fn written_lines_are_plain_text_and_read_back_the_same() {
        let all = [
            json!({"a": ["NO", "01250", "a\tb\n", "\u{7f}\u{85}\u{2028}\u{202e}😀\\", 3]}),
            json!({"b": {}}),
        ];
        let lines = to_lines(&all);
        assert!(lines.iter().all(|line| qb_model::strict::is_plain_text(line)), "{lines:?}");
        assert_eq!(read(&lines.join("\n")).unwrap(), all);
    }
}

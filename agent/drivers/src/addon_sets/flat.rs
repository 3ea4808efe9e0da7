//! Writes and reads the lines of a [`Choice`] without a YAML library, for which the pages' WebAssembly module has no room.
//!
//! It writes what `serde_yaml_ng` writes, and reads only that layout: one value a line, plain or in single quotes.

use super::application::Application;
use super::{Choice, Values};

const HOOKS: &str = "  hooks-not-run:";

/// Whether YAML reads this text without quotes as one value, and drops nothing of it.
fn is_one_value(text: &str) -> bool {
    let has_indicator = text.starts_with(|first| " #,[]{}&*!|>'\"%@`".contains(first))
        || matches!(text.as_bytes(), [] | [b'-' | b'?'] | [b'-' | b'?', b' ', ..])
        || matches!(text.as_bytes(), [b'-', b'-', b'-', ..] | [b'.', b'.', b'.', ..] | [.., b' ' | b':']);
    !has_indicator && !text.as_bytes().windows(2).any(|pair| pair == b": " || pair == b" #")
}

/// Whether YAML takes this text without quotes for a number, a boolean or null. The parser of floats is too large to ask.
fn is_typed(text: &str) -> bool {
    let has_digits = |part: &str, radix| !part.is_empty() && part.chars().all(|c| c.is_digit(radix));
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_decimal = has_digits(&[whole, fraction].concat(), 10)
        && has_digits(exponent.strip_prefix(['-', '+']).unwrap_or(exponent), 10);
    let has_radix =
        |(prefix, radix): (&str, u32)| unsigned.strip_prefix(prefix).is_some_and(|it| has_digits(it, radix));
    is_decimal
        || [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().any(has_radix)
        || [".inf", ".Inf", ".INF"].contains(&unsigned)
        || "~ null Null NULL true True TRUE false False FALSE .nan .NaN .NAN".split(' ').any(|it| it == text)
}

fn scalar(text: &str) -> String {
    if is_one_value(text) && !is_typed(text) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "''"))
    }
}

fn read_scalar(text: &str) -> Option<String> {
    let Some(rest) = text.strip_prefix('\'') else { return is_one_value(text).then(|| text.to_owned()) };
    let inner = rest.strip_suffix('\'')?;
    let value = inner.replace("''", "'");
    (value.replace('\'', "''") == inner).then_some(value)
}

/// The lines that follow the first one.
pub(super) fn write(choice: &Choice) -> Vec<String> {
    let mut lines = vec![
        format!("version: {}", scalar(choice.version.as_str())),
        format!("bundle: {}", scalar(&choice.bundle.to_string())),
        format!("kubernetes: {}", choice.kubernetes.map_or_else(|| "null".to_owned(), String::from)),
    ];
    if let Some(Application { timeout_s, hooks_not_run }) = &choice.application {
        lines.push("application:".to_owned());
        lines.push(format!("  timeout-s: {timeout_s}"));
        if !hooks_not_run.is_empty() {
            lines.push(HOOKS.to_owned());
        }
        for hook in hooks_not_run {
            lines.push(format!("  - {}", scalar(hook)));
        }
    }
    lines.push(if choice.values.is_empty() { "values: {}" } else { "values:" }.to_owned());
    for (name, value) in &choice.values {
        lines.push(format!("  {}: {}", scalar(name), scalar(value)));
    }
    lines
}

/// The choice in the lines that follow the first one; none if they have another layout.
pub(super) fn read(mut lines: &[String]) -> Option<Choice> {
    // Takes the next line if it begins so, and returns its rest.
    let mut take = |start: &str| {
        let (first, later) = lines.split_first()?;
        let rest = first.strip_prefix(start)?;
        lines = later;
        Some(rest)
    };
    let version = read_scalar(take("version: ")?)?.parse().ok()?;
    let bundle = read_scalar(take("bundle: ")?)?.parse().ok()?;
    let kubernetes = match take("kubernetes: ")? {
        "null" => None,
        text => Some(text.parse().ok()?),
    };
    let mut application = None;
    if let Some(rest) = take("application:") {
        let timeout_s = take("  timeout-s: ").filter(|_| rest.is_empty())?.parse().ok()?;
        let mut hooks_not_run = Vec::new();
        if let Some(rest) = take(HOOKS) {
            while let Some(hook) = take("  - ").filter(|_| rest.is_empty()) {
                hooks_not_run.push(read_scalar(hook)?);
            }
            hooks_not_run.first()?;
        }
        application = Some(Application { timeout_s, hooks_not_run });
    }
    let (title, mut values) = (take("values:")?, Values::new());
    while let Some(line) = take("  ") {
        let (name, value) = line.split_once(": ")?;
        values.insert(read_scalar(name)?, read_scalar(value)?);
    }
    let is_whole = lines.is_empty() && title == if values.is_empty() { " {}" } else { "" };
    is_whole.then_some(Choice { version, bundle, kubernetes, application, values })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;
    use qb_model::Digest;

    use super::*;

    /// Printable texts, and many that resemble other types of YAML. Floats that overflow get quotes only here, so there are none.
    fn texts() -> impl Strategy<Value = String> {
        let words = "[-+]?(~|null|NULL|nULL|True|false|on|\\.inf|\\.NaN|inf|nan)";
        prop_oneof!["[ -~é]{0,3}", "[-+.01exob_]{1,4}", "[-?:#'. a]{1,6}", "[-0-9./,]{1,40}", words]
    }

    fn choices() -> impl Strategy<Value = Choice> {
        let application = (any::<u32>(), prop::collection::vec(texts(), 0..3))
            .prop_map(|(timeout_s, hooks_not_run)| Application { timeout_s, hooks_not_run });
        let values = prop::collection::btree_map("[a-z][a-z.-]{0,4}", texts(), 0..12);
        let head = ("1\\.[0-9]\\.0(-rc\\.1)?", any::<[u8; 32]>(), prop::option::of("1\\.25-(1\\.30)?"));
        (head, prop::option::of(application), values).prop_map(
            |((version, bundle, minors), application, values)| Choice {
                version: version.parse().unwrap(),
                bundle: Digest(bundle),
                kubernetes: minors.map(|text| text.parse().unwrap()),
                application,
                values,
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn it_writes_and_reads_the_lines_of_the_yaml_library(choice in choices()) {
            let lines = choice.lines().split_off(1);
            prop_assert_eq!(&write(&choice), &lines);
            prop_assert_eq!(read(&lines), Some(choice));
        }

        #[test]
        fn other_lines_mean_the_same_or_are_refused(choice in choices(), at in 0..20_usize, end in texts()) {
            let mut lines = write(&choice);
            let at = at % lines.len();
            lines[at].push_str(&end);
            if let Some(found) = read(&lines) {
                prop_assert_eq!(Some(found), serde_yaml_ng::from_str::<Choice>(&lines.join("\n")).ok());
            }
        }
    }
}

//! Shows where the random values of a chart end up. Pure.
//!
//! Two renderings show which fields differ, but not whether a field is a password, holds one, or is the hash of one. So
//! in a copy of the chart, each of Helm's random functions returns a marker that names the function and the call.

use qb_drivers::addon_sets::application::recipe::Generator;

use super::capabilities::token_length;

/// How a marker begins. Its case shows whether the chart has changed that of the value.
const START: &str = "Qbrnd";
/// Digits of a marker after [`START`]: one for the function, then its argument, then those that tell calls apart.
const DIGITS: [usize; 3] = [1, 4, 12];
const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const NUMBERS: &str = "0123456789";
/// The functions that are replaced, by their digit.
const FUNCTIONS: [&str; 6] = ["randAlphaNum", "randAscii", "randAlpha", "randNumeric", "randBytes", "uuidv4"];

/// What tells the markers of two calls apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Calls {
    /// Random digits.
    Distinct,
    /// Nothing, so that each rendering gives the same checksums.
    Alike,
}

fn is_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.$".contains(byte)
}

/// A template whose random functions return markers. Lines keep their numbers.
pub(super) fn marked(template: &[u8], calls: Calls) -> Vec<u8> {
    let (mut out, mut rest, mut is_action, mut is_changed) = (Vec::new(), template, false, false);
    while !rest.is_empty() {
        let word = if is_action { rest.iter().take_while(|byte| is_word(byte)).count() } else { 0 };
        let length = if is_action { word.max(token_length(rest)) } else { 1 };
        is_action = if is_action { !rest.starts_with(b"}}") } else { rest.starts_with(b"{{") };
        match FUNCTIONS.iter().position(|name| name.as_bytes() == &rest[..word]) {
            Some(digit) => {
                let call = format!("include \"{START}{digit}\"");
                out.extend(if FUNCTIONS[digit] == "uuidv4" { format!("({call} 0)") } else { call }.bytes());
                is_changed = true;
            }
            None => out.extend(&rest[..length]),
        }
        rest = &rest[length..];
    }
    let [_, argument, call] = DIGITS;
    let call = if calls == Calls::Alike { "0".repeat(call) } else { format!("{{{{randNumeric {call}}}}}") };
    for digit in (0..FUNCTIONS.len()).filter(|_| is_changed) {
        let marker = format!("{START}{digit}{{{{printf \"%0{argument}d\" (int .)}}}}{call}");
        out.extend(format!("{{{{define \"{START}{digit}\"}}}}{marker}{{{{end}}}}").bytes());
    }
    out
}

/// The bytes of the marker with which a text begins, and what makes such a value; none if it begins with none.
pub(super) fn read(text: &str) -> Option<(usize, Generator)> {
    let start = text.get(..START.len()).filter(|start| start.eq_ignore_ascii_case(START))?;
    let end = START.len() + DIGITS.iter().sum::<usize>();
    let digits = text.get(START.len()..end).filter(|all| all.bytes().all(|byte| byte.is_ascii_digit()))?;
    let (function, rest) = digits.split_at(DIGITS[0]);
    let length = rest[..DIGITS[1]].parse().ok()?;
    let (has_lower, has_upper) = (start.contains(char::is_lowercase), start.contains(char::is_uppercase));
    let letters = LETTERS.chars().filter(|c| if c.is_lowercase() { has_lower } else { has_upper });
    let text = |alphabet: String| Generator::Text { alphabet, length };
    let generator = match *FUNCTIONS.get(function.parse::<usize>().ok()?)? {
        // A site cannot know how the text around a value would quote punctuation.
        "randAlphaNum" | "randAscii" => text(letters.chain(NUMBERS.chars()).collect()),
        "randAlpha" => text(letters.collect()),
        "randNumeric" => text(NUMBERS.to_owned()),
        "randBytes" if start == START => Generator::Bytes(length),
        "uuidv4" if has_lower => Generator::Uuid,
        _ => return None,
    };
    Some((end, generator))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_of_random_functions_are_replaced() {
        let marked = |text: &str| String::from_utf8(marked(text.as_bytes(), Calls::Alike)).unwrap();
        let calls = marked("{{ default (randAlpha 5) .a }}\n{{8|randAlphaNum}}{{ uuidv4 | quote }}");
        let expected = "{{ default (include \"Qbrnd2\" 5) .a }}\n{{8|include \"Qbrnd0\"}}{{ (include \"Qbrnd5\" 0) | quote }}";
        assert_eq!(calls.split_once("{{define").unwrap().0, expected);
        let same =
            r#"randAlpha {{/* randAlpha */}}{{ print "randAlpha" .randAlpha $uuidv4 $.a.uuidv4 }} uuidv4"#;
        assert_eq!(marked(same), same);
    }
}

//! What people read: six words or a short fingerprint of a key, to compare, and
//! lengths of time.

use bip39::Language;
use sha2::{Digest as _, Sha256};

/// A node's error in at most `bytes` bytes, of which there should be 100 or more. A longer one loses its middle, and says
/// where to read it: the beginning names what failed, and programs print the cause last.
pub fn abridged(text: &str, bytes: usize) -> String {
    const GAP: &str = " [... `qb node logs NODE` has the whole text ...] ";
    if text.len() <= bytes {
        return text.to_owned();
    }
    let room = bytes.saturating_sub(GAP.len());
    let head = (0..=room / 3).rev().find_map(|end| text.get(..end)).unwrap_or_default();
    let tail = (text.len() - (room - head.len())..).find_map(|start| text.get(start..)).unwrap_or_default();
    format!("{head}{GAP}{tail}")
}

/// The beginning of a text in at most `bytes` bytes. If it is cut, its end names the `command` that shows all of it.
pub fn beginning(text: &str, bytes: usize, command: &str) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    let note = format!(" [... `{command}` has the whole text]");
    let head = (0..=bytes.saturating_sub(note.len())).rev().find_map(|end| text.get(..end));
    format!("{}{note}", head.unwrap_or_default())
}

/// The first 66 bits of SHA-256 as six words of the English BIP-39 list.
pub fn words(bytes: &[u8; 32]) -> [&'static str; 6] {
    let hash = Sha256::digest(bytes);
    let list = Language::English.word_list();
    std::array::from_fn(|at| {
        let index = (0..11).fold(0usize, |acc, bit| {
            let bit = at * 11 + bit;
            (acc << 1) | usize::from((hash[bit / 8] >> (7 - bit % 8)) & 1)
        });
        list[index]
    })
}

/// The first 80 bits of SHA-256 in Crockford base32, lower case, in groups of four:
/// `dk4v-81qs-mz6n-3xtp`.
pub fn fingerprint(bytes: &[u8; 32]) -> String {
    const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
    let hash = Sha256::digest(bytes);
    let mut out = String::with_capacity(19);
    for at in 0..16 {
        if at > 0 && at % 4 == 0 {
            out.push('-');
        }
        let index = (0..5).fold(0usize, |acc, bit| {
            let bit = at * 5 + bit;
            (acc << 1) | usize::from((hash[bit / 8] >> (7 - bit % 8)) & 1)
        });
        out.push(char::from(ALPHABET[index]));
    }
    out
}

/// Milliseconds as people read them: `41 s`, `7 min`, `9 h`, `3 d`.
pub fn span(ms: u64) -> String {
    match ms / 1_000 {
        s @ 0..120 => format!("{s} s"),
        s @ 120..7_200 => format!("{} min", s / 60),
        s @ 7_200..172_800 => format!("{} h", s / 3_600),
        s => format!("{} d", s / 86_400),
    }
}

/// A number with its noun: `1 node`, `3 nodes`.
pub(crate) fn count(n: usize, noun: &str) -> String {
    if n == 1 { format!("1 {noun}") } else { format!("{n} {noun}s") }
}

/// The first `most` names, and the number of the others: `a, b and 3 more`.
pub fn listed<T: ToString>(names: impl IntoIterator<Item = T>, most: usize) -> String {
    let mut names = names.into_iter();
    let shown = Vec::from_iter(names.by_ref().take(most).map(|name| name.to_string())).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Defines one function for each message. Tests get `MESSAGES`, to print them all with sample values.
macro_rules! messages {
    ($($name:ident($($value:ident),*) $text:literal;)*) => {
        $(pub(crate) fn $name($($value: impl std::fmt::Display),*) -> String {
            format!($text $(, $value = $value)*)
        })*
        #[cfg(test)]
        const MESSAGES: &[(&str, &str)] = &[$((stringify!($name), $text)),*];
    };
}
pub(crate) use messages;

#[cfg(test)]
pub(crate) mod tests;

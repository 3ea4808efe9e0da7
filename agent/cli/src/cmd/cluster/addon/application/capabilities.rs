//! Keeps a chart from seeing APIs that its cluster lacks. Pure.
//!
//! `helm template` adds `--api-versions` to every version that Helm was compiled with, also removed and alpha ones, and no
//! flag takes those away. So in a copy of the chart, the argument of each `.APIVersions.Has` passes through a filter.

use std::collections::BTreeSet;
use std::io::{self, Read};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use super::programs::OUTPUT_BYTES;

/// What templates call.
pub(super) const HAS: &str = ".APIVersions.Has";

/// A regular expression for the names that may reach Helm's list. That has no kinds of its own, so all kinds may.
pub(super) fn filter(api_versions: &BTreeSet<String>) -> String {
    let has_kind = |api: &&String| {
        api.rsplit_once('/').is_some_and(|(_, last)| last.starts_with(|c: char| c.is_ascii_uppercase()))
    };
    let escape = |c: char| match c.is_ascii_alphanumeric() || c == '/' {
        true => c.to_string(),
        false => format!("\\x{{{:x}}}", u32::from(c)),
    };
    let versions = api_versions.iter().filter(|api| !has_kind(api));
    let versions = versions.map(|api| String::from_iter(api.chars().map(escape)) + "|");
    format!("^({}.*/[A-Z][^/]*)$", String::from_iter(versions))
}

/// The bytes of the string, character or comment with which a part of an action begins; else 1.
pub(super) fn token_length(code: &[u8]) -> usize {
    let (start, end): (usize, &[u8]) = match code {
        [b'/', b'*', ..] => (2, b"*/"),
        [b'"' | b'\'' | b'`', ..] => (1, &code[..1]),
        _ => return 1,
    };
    let mut at = start;
    while at < code.len() && !code[at..].starts_with(end) {
        at += if code[at] == b'\\' && matches!(end, b"\"" | b"'") { 2 } else { 1 };
    }
    code.len().min(at + end.len())
}

/// The bytes of the operand with which a part of an action begins; 0 if none does.
fn operand_length(code: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0_usize);
    while let Some(byte) = code.get(at) {
        match byte {
            b'}' => break,
            b'-' if at == 0 => break,
            b')' | b'|' | b' ' | b'\t' | b'\r' | b'\n' if depth == 0 => break,
            b'(' => depth += 1,
            b')' => depth -= 1,
            _ => {}
        }
        at += token_length(&code[at..]);
    }
    at
}

/// A template in which each `.APIVersions.Has X` asks for the empty name unless X matches `filter`. Lines keep their numbers.
pub(super) fn filtered(template: &[u8], filter: &str) -> Vec<u8> {
    let (mut out, mut rest, mut is_action) = (Vec::new(), template, false);
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix(HAS.as_bytes()).filter(|_| is_action) {
            let (space, code) = after.split_at(after.len() - after.trim_ascii_start().len());
            let (operand, after) = code.split_at(operand_length(code));
            if !space.is_empty() && !operand.is_empty() {
                let call = format!("(regexFind `{filter}` ");
                out.extend([HAS.as_bytes(), space, call.as_bytes(), operand, b")"].concat());
                rest = after;
                continue;
            }
        }
        let length = if is_action { token_length(rest) } else { 1 };
        is_action = if is_action { !rest.starts_with(b"}}") } else { rest.starts_with(b"{{") };
        out.extend(&rest[..length]);
        rest = &rest[length..];
    }
    out
}

/// A copy of a chart's archive with each template changed by `rewrite`, also in the archives of its subcharts down to `depth`.
///
/// # Errors
/// The archive is damaged.
pub(super) fn rewritten_archive(
    archive: &mut dyn Read,
    rewrite: &dyn Fn(&[u8]) -> Vec<u8>,
    depth: u8,
) -> io::Result<Vec<u8>> {
    let mut copy = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
    for entry in tar::Archive::new(GzDecoder::new(archive).take(OUTPUT_BYTES)).entries()? {
        let (mut entry, mut bytes) = (entry?, Vec::new());
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        entry.read_to_end(&mut bytes)?;
        // NAME/charts/NAME/charts/FILE.tgz, and not an archive among a chart's own files.
        let parts = Vec::from_iter(path.split('/'));
        let is_in_charts = parts.len() >= 3
            && parts.len() % 2 == 1
            && parts.iter().skip(1).step_by(2).all(|it| *it == "charts");
        if is_in_charts && path.ends_with(".tgz") && depth > 0 {
            bytes = rewritten_archive(&mut bytes.as_slice(), rewrite, depth - 1)?;
        } else if is_template(&path) {
            bytes = rewrite(&bytes);
        }
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        copy.append_data(&mut header, path, bytes.as_slice())?;
    }
    copy.into_inner()?.finish()
}

/// Whether a path in an archive is a template of the chart or of a subchart, and not a file that they read.
fn is_template(path: &str) -> bool {
    let mut folders = path.split('/').skip(1).step_by(2);
    folders.find(|folder| *folder != "charts") == Some("templates")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_arguments_of_calls_are_filtered() {
        for (template, operand) in [
            (r#"{{ if $.Capabilities.APIVersions.Has X}}é{{ end }}"#, r#""a/v1""#),
            (r#"{{- if and (.context.Capabilities.APIVersions.Has X) "}}" -}}"#, ".version"),
            (
                "{{ print `\\` '\"' (.Capabilities.APIVersions.Has\n  X|not) }}",
                r#"(printf "%s)\"" (f $a)).b"#,
            ),
        ] {
            let [before, after] =
                [operand, &format!("(regexFind `F` {operand})")].map(|it| template.replace('X', it));
            assert_eq!(String::from_utf8(filtered(before.as_bytes(), "F")).unwrap(), after);
        }
        for same in [
            r#"# .Capabilities.APIVersions.Has "a" {{ 1 }} .Capabilities.APIVersions.Has "a""#,
            r#"{{/* it's .Capabilities.APIVersions.Has "a" */}}{{ fail "no .Capabilities.APIVersions.Has \"a\"" }}"#,
            r#"{{ "a" | .Capabilities.APIVersions.Has -}}{{ "a" | .Capabilities.APIVersions.Has | not }}"#,
            r#"{{ "unfinished\"#,
        ] {
            assert_eq!(filtered(same.as_bytes(), "F"), same.as_bytes(), "{same}");
        }
        let paths =
            ["a/templates/x", "a/charts/b/templates/c/x", "a/files/templates/x", "templates/values.yaml"];
        assert_eq!(paths.map(is_template), [true, true, false, false]);
    }
}

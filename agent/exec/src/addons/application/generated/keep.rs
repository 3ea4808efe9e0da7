//! Finds the generated values that a cluster has already, whoever made them: this site, Helm, or the computer that signed
//! an earlier version. Pure.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qb_drivers::addon_sets::application::path;
use qb_drivers::addon_sets::application::recipe::{Field, Generator, Piece, Recipe, pem_length};
use serde_json::Value;

use crate::service::progress::StepError;

/// Each occurrence of a value, by a name that later versions give it too, with the value's number in this version.
pub(super) fn places(recipe: &Recipe) -> Vec<(String, usize)> {
    let of_field = |field: &Field| {
        let numbers = Piece::values(&field.pieces).into_iter().enumerate();
        Vec::from_iter(numbers.map(|(at, number)| (format!("{} {at}", field.name()), number)))
    };
    recipe.fields.iter().flat_map(of_field).collect()
}

/// What follows `before` in a text. Other lines may have changed, so its last line is enough if that occurs once.
fn following<'a>(text: &'a str, before: &str) -> Option<&'a str> {
    let line = before.rsplit('\n').next().filter(|line| !line.is_empty() && text.matches(line).count() == 1);
    Some(text.split_once(before).or_else(|| text.split_once(line?))?.1)
}

/// The bytes of the value with which a text begins, if `after` follows it. Its length says nothing: the chart may have
/// changed that, or somebody has chosen the password.
fn length(text: &str, after: &str) -> Option<usize> {
    let line = text.split('\n').next()?;
    let after = after.split('\n').next()?;
    let delimiter = after.chars().next().filter(|first| !first.is_ascii_alphanumeric());
    let end = || if after.is_empty() { Some(line.len()) } else { line.find(after) };
    pem_length(text).or_else(end).or_else(|| line.find(delimiter?))
}

/// Adds the values in a text that has the form of these pieces, unless they are known already.
fn extract(pieces: &[Piece], mut text: &str, found: &mut BTreeMap<usize, String>) {
    let literal = |at: Option<usize>| match at.and_then(|at| pieces.get(at)) {
        Some(Piece::Text(text)) => Some(text.as_str()),
        None => Some(""),
        // Nothing says where one value ends and the next begins.
        Some(_) => None,
    };
    for (at, piece) in pieces.iter().enumerate().filter(|(_, piece)| !matches!(piece, Piece::Text(_))) {
        let divided = literal(at.checked_sub(1)).zip(literal(Some(at + 1))).and_then(|(before, after)| {
            let rest = following(text, before)?;
            Some(rest.split_at(if pieces.len() == 1 { rest.len() } else { length(rest, after)? }))
        });
        let Some((value, rest)) = divided else { continue };
        text = rest;
        match piece {
            Piece::Value(number) if !value.is_empty() => {
                found.entry(*number).or_insert_with(|| value.to_owned());
            }
            Piece::Base64(inner) => {
                let decoded = BASE64.decode(value).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                decoded.iter().for_each(|text| extract(inner, text, found));
            }
            _ => {}
        }
    }
}

/// The values by their numbers: those in the `live` objects, else those that their places had `last`. Without `last`, the
/// cluster has never made values for the application.
///
/// # Errors
/// A field of such a cluster has a password that cannot be told from the text around it.
pub(super) fn present(
    recipe: &Recipe,
    live: &[Value],
    last: Option<&BTreeMap<String, String>>,
) -> Result<Vec<Option<String>>, StepError> {
    let text = |field: &Field| path::find(field.object.find(live)?, &field.path)?.as_str();
    let texts =
        recipe.fields.iter().filter_map(|field| Some((field, text(field).filter(|it| !it.is_empty())?)));
    let mut found = BTreeMap::new();
    texts.clone().for_each(|(field, text)| extract(&field.pieces, text, &mut found));
    for (place, number) in places(recipe) {
        if let Some(value) = last.and_then(|last| last.get(&place)) {
            found.entry(number).or_insert_with(|| value.clone());
        }
    }
    // No stored data depends on a certificate, so a new one is harmless.
    let is_lost = |number: &usize| {
        !found.contains_key(number) && !matches!(recipe.values.get(*number), Some(Generator::Certificate(_)))
    };
    let mut unreadable = texts.filter(|(field, _)| Piece::values(&field.pieces).iter().any(is_lost));
    if let Some((field, _)) = unreadable.next().filter(|_| last.is_none()) {
        return Err(StepError::new(
            format!("cannot find the generated value in {}, whose form has changed", field.name()),
            "set the add-on again with that value in --values, or accept new values with --regenerate",
        ));
    }
    Ok((0..recipe.values.len()).map(|number| found.remove(&number)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_although_the_text_around_it_has_changed() {
        let pem = "-----BEGIN X-----\nab\n-----END X-----";
        for (form, text, expected) in [
            ("$", "two\nlines", vec!["two\nlines"]),
            ("pg://shop:$@new/db", "pg://shop:old-one@old/db", vec!["old-one"]),
            ("pg://shop:$@db", "pg://shop:p@ss@db", vec!["p@ss"]),
            ("new: 1\nuser: $\nkey: $", "user: a\nold: 2\nkey: b\ngone: 3", vec!["a", "b"]),
            ("new: 1\nkey: $\n", "key: a\nkey: b\n", vec![]),
            ("$\n$\n", &format!("{pem}\n{pem}\n"), vec![pem, pem]),
            ("pg://shop:$@db", "pg://other:a@db", vec![]),
            ("$$", "ab", vec![]),
            ("key=$\n", "key=\n", vec![]),
        ] {
            let mut pieces = Vec::new();
            for (at, literal) in form.split('$').enumerate() {
                pieces.extend(at.checked_sub(1).map(Piece::Value));
                pieces.extend((!literal.is_empty()).then(|| Piece::Text(literal.to_owned())));
            }
            let mut found = BTreeMap::new();
            extract(&[Piece::Base64(pieces)], &BASE64.encode(text), &mut found);
            assert_eq!(Vec::from_iter(found.into_values()), expected, "{form}");
        }
    }
}

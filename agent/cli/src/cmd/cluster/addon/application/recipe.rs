//! Turns the values that a chart generates into a [`Recipe`], by which each site makes its own. Pure.
//!
//! A field of the rendering with [markers](super::markers) gives the pieces of its text. They count only if the ordinary
//! rendering has the same text around values of the right lengths. A field that does not fit may be computed from another
//! one, as a hash is. Then no value can differ by site, and all are [shared](Generator::Shared).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets::application::path::{Part, Path, describe, find, find_mut};
use qb_drivers::addon_sets::application::recipe::{Certificate, Field, Generator, Piece, Recipe, pem_length};
use serde_json::Value;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::{Pem, parse_x509_pem};

use super::difference::changed_paths;
use super::generated::Outcome;
use super::kinds::{identity, is_secret, title};
use super::markers;

/// Fewest characters of a value that is searched for in other fields. Shorter ones occur by chance.
const SEARCHED_CHARS: usize = 8;
/// How many encodings in base64 may lie in each other.
const ENCODINGS: u8 = 4;
/// Bytes of DER from which an RSA key has 4,096 bits. One of 2,048 bits has about 1,200.
const LARGE_KEY_BYTES: usize = 2_000;

/// For each of `objects`, the same one in another rendering. Those with generated names are paired in their sequence.
fn counterparts<'a>(objects: &[Value], other: &'a [Value]) -> Vec<Option<&'a Value>> {
    let own = BTreeSet::from_iter(objects.iter().map(identity));
    let named = BTreeMap::from_iter(other.iter().map(|object| (identity(object), object)));
    let mut renamed = other.iter().filter(|object| !own.contains(&identity(object)));
    let pair = |object: &Value| {
        named
            .get(&identity(object))
            .copied()
            .or_else(|| renamed.next().filter(|it| it["kind"] == object["kind"]))
    };
    objects.iter().map(pair).collect()
}

/// Whether a field is a name, a label or an annotation. Charts change these to restart pods or to run a Job again.
fn is_metadata(path: &[Part]) -> bool {
    path.contains(&Part::Field("metadata".to_owned()))
}

/// The places of the checksums in the metadata that differ between two renderings.
pub(super) fn checksums(first: &[Value], second: &[Value]) -> Vec<(usize, Path)> {
    let is_checksum = |text: &str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut all = changes(first, second);
    all.retain(|(object, path)| {
        is_metadata(path) && find(&first[*object], path).and_then(Value::as_str).is_some_and(is_checksum)
    });
    all
}

/// Gives these places the values of a rendering whose markers are all alike. A checksum of a Secret then changes only with
/// what the chart does not generate, so an upgrade restarts no pod in vain.
pub(super) fn settle(objects: &mut [Value], checksums: &[(usize, Path)], alike: &[Value]) {
    let alike = counterparts(objects, alike);
    for (object, path) in checksums {
        let stable = alike[*object].and_then(|other| find(other, path));
        if let Some((place, stable)) = find_mut(&mut objects[*object], path).zip(stable) {
            place.clone_from(stable);
        }
    }
}

/// The fields that differ between two renderings. An object without a counterpart has an empty path.
fn changes(first: &[Value], second: &[Value]) -> Vec<(usize, Path)> {
    let pairs = first.iter().zip(counterparts(first, second)).enumerate();
    let paths =
        |one, other: Option<&Value>| other.map_or_else(|| vec![Path::new()], |it| changed_paths(one, it));
    pairs.flat_map(|(at, (one, other))| paths(one, other).into_iter().map(move |path| (at, path))).collect()
}

/// The bytes of the base64 with which a text begins, and the text that it encodes, if any.
fn encoded(text: &str) -> (usize, Option<String>) {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+/".contains(c));
    let length = text.len() - rest.len() + rest.bytes().take(2).take_while(|byte| *byte == b'=').count();
    (length, STANDARD.decode(&text[..length]).ok().and_then(|bytes| String::from_utf8(bytes).ok()))
}

fn push_text(pieces: &mut Vec<Piece>, text: &str) {
    match pieces.last_mut() {
        Some(Piece::Text(last)) => last.push_str(text),
        _ => pieces.push(Piece::Text(text.to_owned())),
    }
}

/// A generated value.
#[derive(Clone)]
struct Found {
    /// Its marker or its PEM block in the marked rendering.
    marker: String,
    /// None for a PEM block.
    generator: Option<Generator>,
    /// What the ordinary rendering has in its place.
    sample: String,
}

/// The values that were found so far, by their numbers.
#[derive(Clone, Default)]
struct Values(Vec<Found>);

impl Values {
    /// The number of the value that has this marker. None if it had another sample before.
    fn number(&mut self, marker: &str, generator: Option<Generator>, sample: &str) -> Option<usize> {
        if let Some(at) = self.0.iter().position(|found| found.marker.eq_ignore_ascii_case(marker)) {
            return (self.0[at].sample == sample).then_some(at);
        }
        self.0.push(Found { marker: marker.to_owned(), generator, sample: sample.to_owned() });
        Some(self.0.len() - 1)
    }

    /// The piece with which two texts begin to differ, and its bytes in each; none if they begin with none.
    fn piece(&mut self, marked: &str, plain: &str, depth: Option<u8>) -> Option<(Piece, usize, usize)> {
        if let Some((length, generator)) = markers::read(marked) {
            let sample = plain.get(
                ..match generator {
                    Generator::Text { length, .. } => usize::from(length),
                    Generator::Bytes(count) => usize::from(count).div_ceil(3) * 4,
                    _ => "00000000-0000-0000-0000-000000000000".len(),
                },
            )?;
            return Some((
                Piece::Value(self.number(&marked[..length], Some(generator), sample)?),
                length,
                sample.len(),
            ));
        }
        if let Some((one, other)) = pem_length(marked).zip(pem_length(plain)) {
            let (marker, sample) = (&marked[..one], &plain[..other]);
            return Some((
                Piece::Value((marker != sample).then(|| self.number(marker, None, sample))??),
                one,
                other,
            ));
        }
        let depth = depth?.checked_sub(1)?;
        let ((one, marked), (other, plain)) = (encoded(marked), encoded(plain));
        let (marked, plain) = marked.zip(plain).filter(|(marked, plain)| marked != plain)?;
        Some((Piece::Base64(self.pieces(&marked, &plain, depth)?), one, other))
    }

    /// The pieces of a field; none unless its two texts differ only in values.
    fn pieces(&mut self, mut marked: &str, mut plain: &str, depth: u8) -> Option<Vec<Piece>> {
        let (mut pieces, mut is_in_word) = (Vec::new(), false);
        while let Some(first) = marked.chars().next() {
            if let Some((piece, one, other)) = self.piece(marked, plain, (!is_in_word).then_some(depth)) {
                pieces.push(piece);
                (marked, plain) = (&marked[one..], &plain[other..]);
                continue;
            }
            let text;
            (text, marked) = marked.split_at(first.len_utf8());
            plain = plain.strip_prefix(text)?;
            push_text(&mut pieces, text);
            is_in_word = first.is_ascii_alphanumeric() || "+/".contains(first);
        }
        plain.is_empty().then_some(pieces)
    }

    /// Pieces in which the values that occur in these `names` are text. Objects have the same names at all sites.
    fn with_names(&self, pieces: Vec<Piece>, names: &[&str]) -> Vec<Piece> {
        let mut all = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Text(text) => push_text(&mut all, &text),
                Piece::Value(at) if names.iter().any(|name| name.contains(&self.0[at].sample)) => {
                    push_text(&mut all, &self.0[at].sample);
                }
                Piece::Value(_) => all.push(piece),
                Piece::Base64(inner) => all.push(Piece::Base64(self.with_names(inner, names))),
            }
        }
        all
    }

    /// What makes each value, followed by the keys that no object has. None for a value that a site cannot make.
    fn generators(&self) -> Vec<Option<Generator>> {
        let pem = |found: &Found| Some(parse_x509_pem(found.sample.as_bytes()).ok()?.1);
        let blocks = Vec::from_iter(self.0.iter().map(pem));
        let mut all = Vec::from_iter(self.0.iter().map(|found| found.generator.clone()));
        for (at, block) in blocks.iter().enumerate() {
            let Some(block) = block else { continue };
            if block.label == "RSA PRIVATE KEY" {
                all[at] =
                    Some(Generator::Key(if block.contents.len() < LARGE_KEY_BYTES { 2_048 } else { 4_096 }));
            } else if let Some(wanted) = certificate(block, &blocks, all.len()) {
                all.extend((wanted.key == all.len()).then_some(Some(Generator::Key(2_048))));
                all[at] = Some(Generator::Certificate(wanted));
            }
        }
        all
    }
}

/// What a block certifies; none unless one of the generated `blocks` has signed it. Its key has the number `spare` if it
/// is not among them.
fn certificate(block: &Pem, blocks: &[Option<Pem>], spare: usize) -> Option<Certificate> {
    let own = block.parse_x509().ok()?;
    let x509_parser::public_key::PublicKey::RSA(public) = own.public_key().parsed().ok()? else {
        return None;
    };
    let position = |is_it: &dyn Fn(&Pem) -> bool| blocks.iter().position(|it| it.as_ref().is_some_and(is_it));
    let key = position(&|it| {
        it.label == "RSA PRIVATE KEY"
            && it.contents.windows(public.modulus.len()).any(|bytes| bytes == public.modulus)
    });
    let issuer =
        position(&|it| it.parse_x509().is_ok_and(|it| own.verify_signature(Some(it.public_key())).is_ok()))?;
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let short = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(short.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    let names = own.subject_alternative_name().ok()?;
    let seconds = own.validity().not_after.timestamp() - own.validity().not_before.timestamp();
    let common_name = own.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    Some(Certificate {
        key: key.unwrap_or(spare),
        issuer,
        common_name: common_name.unwrap_or_default().to_owned(),
        names: names.iter().flat_map(|it| &it.value.general_names).map(name).collect::<Option<_>>()?,
        is_authority: own.is_ca(),
        days: u32::try_from((seconds + 43_200) / 86_400).ok()?,
    })
}

/// Takes the generated values out of `objects`, the first of two ordinary renderings. `marked` is the rendering with
/// markers, or empty if the chart refuses them. Secrets are normalized, and come last. The recipe has no fields if the
/// chart generates no text.
pub(super) fn take(objects: &mut [Value], second: &[Value], marked: &[Value]) -> (Recipe, Outcome) {
    let (marked, changes) = (counterparts(objects, marked), changes(objects, second));
    let (mut values, mut outcome, mut fields) = (Values::default(), Outcome::default(), Vec::new());
    let text = |object: usize, path: &[Part]| find(&objects[object], path).and_then(Value::as_str);
    let label = |object: usize, path: &[Part]| format!("{} {}", title(&objects[object]), describe(path));
    let renamed = changes.iter().filter(|(_, path)| describe(path) == "metadata.name");
    let names = Vec::from_iter(renamed.clone().filter_map(|(object, path)| text(*object, path)));
    // A site finds the values that it has by the name of their Secret.
    outcome.new.extend(renamed.filter(|(at, _)| is_secret(&objects[*at])).map(|(at, path)| label(*at, path)));
    for (object, path) in changes.iter().filter(|(_, path)| !is_metadata(path)) {
        let Some(plain) = text(*object, path) else {
            outcome.new.insert(label(*object, path).trim_end().to_owned());
            continue;
        };
        let mut tried = values.clone();
        let other = marked[*object].and_then(|other| find(other, path)?.as_str());
        let pieces = match other.and_then(|other| tried.pieces(other, plain, ENCODINGS)) {
            Some(pieces) => {
                values = tried;
                values.with_names(pieces, &names)
            }
            None if names.contains(&plain) => continue,
            None => {
                outcome.unexplained.insert(label(*object, path));
                values.0.push(Found { marker: String::new(), generator: None, sample: plain.to_owned() });
                vec![Piece::Value(values.0.len() - 1)]
            }
        };
        if !Piece::values(&pieces).is_empty() {
            fields.extend(Field::new(*object, &objects[*object], path.clone(), pieces));
        }
    }
    fields.sort_by_key(|field| serde_json::json!(field.pieces).to_string().len());
    for field in &fields {
        find_mut(&mut objects[field.number], &field.path).into_iter().for_each(|place| *place = "".into());
    }
    let (generators, rest) = (values.generators(), serde_json::json!(objects).to_string());
    for field in &fields {
        let is_unknown = |at: &usize| {
            let sample = &values.0[*at].sample;
            generators[*at].is_none() || (sample.len() >= SEARCHED_CHARS && rest.contains(sample))
        };
        outcome.unexplained.extend(Piece::values(&field.pieces).iter().any(is_unknown).then(|| field.name()));
    }
    let own = generators.into_iter().collect::<Option<Vec<_>>>().filter(|_| outcome.unexplained.is_empty());
    if own.is_some() { &mut outcome.by_site } else { &mut outcome.shared }
        .extend(fields.iter().map(Field::name));
    let values =
        own.unwrap_or_else(|| values.0.into_iter().map(|found| Generator::Shared(found.sample)).collect());
    (Recipe { values, fields, regenerate: false }, outcome)
}

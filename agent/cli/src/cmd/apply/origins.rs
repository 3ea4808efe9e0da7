//! The file and line of each key in the files, for errors that are found after parsing.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use qb_drivers::yaml::{self, Dialect};
use serde::de::{self, Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Spanned;

use crate::error::CliError;
use crate::text::clean;

/// How many levels of keys are recorded: enough for `clusters.NAME.options.NAME`.
const DEPTH: usize = 4;

/// `FILE line N` by the keys that lead there. It is no part of what a file describes, so all are equal.
#[derive(Debug, Clone, Default)]
pub(super) struct Origins(BTreeMap<Vec<String>, String>);

impl PartialEq for Origins {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Origins {
    /// Those of each document of a file. A text that has no outline is named without lines.
    pub(super) fn of(path: &Path, text: &str) -> impl Iterator<Item = Self> {
        let file = path.display().to_string();
        let outlines: Vec<Outline> = yaml::documents(text, Dialect::Own).unwrap_or_default();
        outlines.into_iter().chain(std::iter::repeat_with(Outline::default)).map(move |outline| {
            let mut all = Self(BTreeMap::from([(Vec::new(), file.clone())]));
            all.record(&file, &[], outline);
            all
        })
    }

    fn record(&mut self, file: &str, above: &[String], outline: Outline) {
        for (key, inner) in outline.0.into_iter().filter(|_| above.len() < DEPTH) {
            let keys = [above, &[key.value]].concat();
            self.record(file, &keys, inner);
            self.0.insert(keys, format!("{file} line {}", key.referenced.line()));
        }
    }

    /// Adds those of another document, which win.
    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// The place of these keys, or that of the nearest key above them.
    pub(super) fn place(&self, keys: &[&str]) -> Option<&str> {
        let keys = Vec::from_iter(keys.iter().map(|&key| key.to_owned()));
        (0..=keys.len()).rev().find_map(|length| self.0.get(&keys[..length])).map(String::as_str)
    }

    /// Puts the [place](Self::place) of these keys before an error.
    pub(super) fn locate(&self, keys: &[&str], error: CliError) -> CliError {
        match self.place(keys) {
            Some(place) => CliError { text: format!("{}: {}", clean(place), error.text), ..error },
            None => error,
        }
    }
}

/// The keys of a mapping with what is below them. Any other value has none.
#[derive(Default)]
struct Outline(Vec<(Spanned<String>, Outline)>);

impl<'de> Deserialize<'de> for Outline {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

macro_rules! without_keys {
    ($($visit:ident($($kind:ty)?)),*) => {$(
        fn $visit<E: de::Error>(self $(, _: $kind)?) -> Result<Self, E> {
            Ok(self)
        }
    )*};
}

impl<'de> Visitor<'de> for Outline {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    without_keys! {
        visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str), visit_unit(), visit_none()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some(entry) = entries.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

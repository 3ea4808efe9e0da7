//! Checks of signed values that several documents share. No state is needed here.

use std::fmt;
use std::ops::RangeInclusive;

use crate::basics::ids::PublicKey;
use crate::basics::limits::{RECOVERY_KEYS, URL_BYTES};
pub use crate::orders::action::check_manifest as manifest;
use crate::orders::action::{Action, NewKey, Recovery};
use crate::orders::registry::prelude::check_fields;
use crate::signing::key::check_public_key;
use crate::signing::strict::is_plain_text;

pub(crate) const UNSORTED: &str = "must be sorted and hold each element once";

/// A member whose value is out of its bounds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} {rule}")]
pub struct ValueError {
    /// The member.
    pub field: &'static str,
    /// What is wrong with it.
    pub rule: String,
}

impl ValueError {
    pub(crate) fn new(field: &'static str, rule: impl fmt::Display) -> Self {
        Self { field, rule: rule.to_string() }
    }
}

/// Fails with "{field} {rule}" unless the value is valid.
pub(crate) fn ensure(is_valid: bool, field: &'static str, rule: impl fmt::Display) -> Result<(), ValueError> {
    if is_valid { Ok(()) } else { Err(ValueError::new(field, rule)) }
}

pub(crate) fn number(field: &'static str, is: u64, range: RangeInclusive<usize>) -> Result<(), ValueError> {
    let (min, max) = range.into_inner();
    let allowed = if max == usize::MAX { format!("{min} or more") } else { format!("{min} to {max}") };
    ensure((min as u64..=max as u64).contains(&is), field, format_args!("is {is}, allowed are {allowed}"))
}

/// Checks the length of a list.
pub(crate) fn count(field: &'static str, have: usize, min: usize, max: usize) -> Result<(), ValueError> {
    let fits = (min..=max).contains(&have);
    ensure(fits, field, format_args!("has {have} elements, allowed are {min} to {max}"))
}

pub(crate) fn sorted_unique<T: Ord>(field: &'static str, list: &[T]) -> Result<(), ValueError> {
    ensure(list.is_sorted_by(T::lt), field, UNSORTED)
}

/// Checks a text for people: its length in bytes, and that it hides nothing.
pub(crate) fn text(field: &'static str, value: &str, min: usize, max: usize) -> Result<(), ValueError> {
    let have = value.len();
    ensure((min..=max).contains(&have), field, format_args!("has {have} bytes, allowed are {min} to {max}"))?;
    ensure(is_plain_text(value), field, "holds a control character or a bidirectional control")
}

/// The address of a relay: `https://`, or `http://localhost` for trying out; ASCII without spaces,
/// quotes, user names, query or fragment.
pub(crate) fn url(field: &'static str, value: &str) -> Result<(), ValueError> {
    let fail = |rule| Err(ValueError::new(field, rule));
    if value.len() > URL_BYTES {
        return fail("is longer than 256 bytes");
    }
    let local = value.strip_prefix("http://").filter(|rest| {
        let host = rest.split(['/', ':']).next();
        host == Some("localhost") || host == Some("127.0.0.1")
    });
    let Some(rest) = value.strip_prefix("https://").or(local) else {
        return fail("does not begin with https:// (or http://localhost)");
    };
    let allowed = |c: u8| c.is_ascii_alphanumeric() || b"-._~:/[]%".contains(&c);
    if !rest.bytes().all(allowed) {
        return fail("holds a character outside letters, digits and -._~:/[]%");
    }
    if rest.is_empty() || rest.starts_with('/') || rest.starts_with(':') {
        return fail("has no host");
    }
    Ok(())
}

/// The beginning of a value, to quote in an error.
pub(crate) fn cut(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Refuses weak keys.
pub(crate) fn key(field: &'static str, key: &PublicKey) -> Result<(), ValueError> {
    check_public_key(key).map_err(|e| ValueError::new(field, e))
}

/// Keys as they are added: bounds and order, and that each is a good key.
pub(crate) fn keys(keys: &[NewKey], max: usize) -> Result<(), ValueError> {
    count("keys", keys.len(), 1, max)?;
    sorted_unique("keys", &keys.iter().map(|k| k.key).collect::<Vec<_>>())?;
    keys.iter().try_for_each(|k| key("keys:", &k.key))
}

/// Recovery keys: bounds and order, and that each is a good key.
pub(crate) fn recovery(recovery: &Recovery) -> Result<(), ValueError> {
    count("recovery.keys", recovery.keys.len(), 1, RECOVERY_KEYS)?;
    sorted_unique("recovery.keys", &recovery.keys)?;
    number("recovery.threshold", recovery.threshold.into(), 1..=recovery.keys.len())?;
    recovery.keys.iter().try_for_each(|k| key("recovery.keys:", k))
}

/// Runs the order's own checks, whose errors say more, and then checks the bounds of its fields.
pub(crate) fn action(action: &Action) -> Result<(), ValueError> {
    (action.order().validate)(action)?;
    check_fields((action.order().fields)(action))
}

//! Reads and compares what was signed.

use std::collections::BTreeSet;

use qb_model::envelope::Envelope;
use serde_json::{Value, json};

use super::lies::child;
use super::{Case, matches};

const MINUTE_MS: i64 = 60_000;

/// The payload of the envelope that a request's body is, or has as the text of a field.
pub(super) fn payload(body: &[u8]) -> Option<Value> {
    if let Ok(envelope) = Envelope::parse(body) {
        return Some(
            serde_json::from_slice(envelope.payload()).unwrap_or_else(|_| json!(envelope.payload())),
        );
    }
    let form: Value = serde_json::from_slice(body).ok()?;
    form.as_object()?.values().find_map(|field| payload(field.as_str()?.as_bytes()))
}

/// A place at which two payloads differ.
pub(super) struct Difference<'a> {
    pub(super) pointer: String,
    pub(super) honest: &'a Value,
    pub(super) signed: &'a Value,
}

fn collect<'a>(pointer: String, honest: &'a Value, signed: &'a Value, found: &mut Vec<Difference<'a>>) {
    match (honest, signed) {
        _ if honest == signed => {}
        (Value::Object(one), Value::Object(other)) => {
            for name in BTreeSet::from_iter(one.keys().chain(other.keys())) {
                collect(child(&pointer, name), &honest[name], &signed[name], found);
            }
        }
        (Value::Array(one), Value::Array(other)) => {
            for at in 0..one.len().max(other.len()) {
                collect(format!("{pointer}/{at}"), &honest[at], &signed[at], found);
            }
        }
        _ => found.push(Difference { pointer, honest, signed }),
    }
}

/// The differences between two payloads, without those that the case or the documentation of this module allows.
pub(super) fn differences<'a>(case: &Case<'_>, honest: &'a Value, signed: &'a Value) -> Vec<Difference<'a>> {
    let minutes = |time: &Value, payload: &Value| {
        Some((time.as_i64()? - payload["issued_ms"].as_i64()? + MINUTE_MS / 2) / MINUTE_MS)
    };
    let differs = |pointer| honest.pointer(pointer) != signed.pointer(pointer);
    let mut found = Vec::new();
    collect(String::new(), honest, signed, &mut found);
    found.retain(|difference| {
        let pointer = difference.pointer.as_str();
        let is_in = |patterns: &[&str]| patterns.iter().any(|pattern| matches(pattern, pointer));
        match pointer {
            _ if is_in(&case.uncompared) => false,
            "/id" => case.is_approval,
            // Lies move times by a day.
            "/issued_ms" => {
                case.is_approval || minutes(difference.signed, honest).is_none_or(|m| m.abs() > 720)
            }
            "/anchor/index" | "/anchor/hash" => !(differs("/anchor/index") && differs("/anchor/hash")),
            _ if matches!(pointer, "/expires_ms" | "/body/order/expires_ms") || is_in(&case.relative) => {
                let expected = minutes(difference.honest, honest);
                expected.is_none() || expected != minutes(difference.signed, signed)
            }
            _ => true,
        }
    });
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_id_and_time_may_differ() {
        let intent = |id: &str, issued: u64, life: u64, hash: &str, options: &[&str]| {
            json!({"id": id, "issued_ms": issued, "expires_ms": issued + life,
                "anchor": {"index": 1, "hash": hash}, "action": {"options": options}})
        };
        let honest = intent("a", 0, 900_000, "h", &["x"]);
        for (signed, expected) in [
            (intent("b", 90_000, 900_000, "h", &["x"]), ""),
            (intent("b", 86_400_000, 900_000, "h", &["x"]), "/issued_ms"),
            (intent("b", 0, 9_000_000, "h", &["x"]), "/expires_ms"),
            (intent("b", 0, 900_000, "i", &["x"]), "/anchor/hash"),
            (intent("b", 0, 900_000, "h", &["x", "y"]), "/action/options/1"),
            (intent("b", 0, 900_000, "h", &[]), "/action/options/0"),
        ] {
            let found = differences(&Case::default(), &honest, &signed);
            assert_eq!(String::from_iter(found.into_iter().map(|difference| difference.pointer)), expected);
        }
    }
}

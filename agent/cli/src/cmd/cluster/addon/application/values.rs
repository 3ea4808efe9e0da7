//! The values of a chart. They are merged here and given to Helm on stdin, so secrets reach no file and no argument.

use qb_drivers::yaml::{self, Dialect};
use serde_json::{Map, Value};

use crate::error::CliError;
use crate::local::files;
use crate::text::clean;

/// Most bytes of one file: thirty times the values of kube-prometheus-stack.
const FILE_BYTES: u64 = 8 << 20;
/// Parts of the names of values that are hidden in Helm's messages, and not remembered.
const SECRET_WORDS: [&str; 5] = ["pass", "secret", "token", "key", "credential"];
/// Fewest characters of a hidden value. Shorter ones occur in any text.
pub(super) const SECRET_CHARS: usize = 4;

/// Values by their names. `Debug` shows none of them.
#[derive(Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct Values(Map<String, Value>);

impl std::fmt::Debug for Values {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Values")
    }
}

/// Merges as Helm does: maps key by key, while everything else is replaced.
fn merge(into: &mut Map<String, Value>, from: Map<String, Value>) {
    for (key, value) in from {
        match (into.entry(key).or_insert(Value::Null), value) {
            (Value::Object(old), Value::Object(new)) => merge(old, new),
            (old, new) => *old = new,
        }
    }
}

fn hide(is_secret: bool, value: &Value, text: &mut String) {
    match value {
        Value::String(secret) if is_secret && secret.len() >= SECRET_CHARS => {
            *text = text.replace(secret, "***");
        }
        Value::Array(all) => all.iter().for_each(|one| hide(is_secret, one, text)),
        Value::Object(all) => all.iter().for_each(|(key, one)| {
            hide(is_secret || suggests_secret(key), one, text);
        }),
        _ => {}
    }
}

fn suggests_secret(text: &str) -> bool {
    let text = text.to_lowercase();
    SECRET_WORDS.iter().any(|word| text.contains(word))
}

/// Whether no part of a value suggests a secret, and all its strings and numbers are public.
fn is_harmless(value: &Value, is_public: &dyn Fn(&str) -> bool) -> bool {
    match value {
        Value::Null | Value::Bool(_) => true,
        Value::Number(number) => is_public(&number.to_string()),
        Value::String(text) => {
            let may_have_login = text.contains("://") && text.contains(['@', '?']);
            text.is_empty() || (!may_have_login && !suggests_secret(text) && is_public(text))
        }
        Value::Array(all) => all.iter().all(|one| is_harmless(one, is_public)),
        Value::Object(all) => {
            all.iter().all(|(key, one)| !suggests_secret(key) && is_harmless(one, is_public))
        }
    }
}

/// Removes what may be secret, and returns its names. A list stays or goes as a whole, since Helm merges none.
fn withhold(all: &mut Map<String, Value>, is_public: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut names = Vec::new();
    all.retain(|key, value| {
        let is_kept = match value {
            Value::Null | Value::Bool(_) => true,
            _ if suggests_secret(key) => false,
            Value::Object(inner) => {
                names.extend(withhold(inner, is_public).iter().map(|name| format!("{key}.{name}")));
                true
            }
            other => is_harmless(other, is_public),
        };
        if !is_kept {
            names.push(key.clone());
        }
        is_kept
    });
    names
}

impl Values {
    /// Reads files, of which later ones win, and puts `last` over them.
    ///
    /// # Errors
    /// One cannot be read, or is not a map in YAML or JSON.
    pub(super) fn read(paths: &[std::path::PathBuf], last: &Self) -> Result<Self, CliError> {
        let mut values = Self::default();
        for path in paths {
            values.add(&files::read_text_or_stdin(path, FILE_BYTES)?).map_err(|why| {
                CliError::usage(clean(&format!("{}, {why}.", path.display()))).remedy("correct the file")
            })?;
        }
        merge(&mut values.0, last.0.clone());
        Ok(values)
    }

    fn add(&mut self, text: &str) -> Result<(), String> {
        let documents: Vec<serde_saphyr::Spanned<Value>> = yaml::documents(text, Dialect::Kubernetes)
            .map_err(|error| {
                format!("line {}: this is not valid YAML: {}", yaml::line(&error), yaml::describe(&error))
            })?;
        for document in documents {
            match document.value {
                Value::Object(values) => merge(&mut self.0, values),
                Value::Null => {}
                _ => {
                    return Err(format!(
                        "line {}: values must have the form NAME: VALUE",
                        document.referenced.line()
                    ));
                }
            }
        }
        Ok(())
    }

    pub(in crate::cmd) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn to_json(&self) -> String {
        Value::Object(self.0.clone()).to_string()
    }

    /// A copy without the values that may be secret, and their names. `is_public` judges each string and number.
    pub(super) fn without_secrets(&self, is_public: &dyn Fn(&str) -> bool) -> (Self, Vec<String>) {
        let mut kept = self.clone();
        let names = withhold(&mut kept.0, is_public);
        (kept, names)
    }

    /// A message of Helm without the values whose names suggest a secret. Schemas quote what they refuse.
    pub(super) fn hide_in(&self, mut text: String) -> String {
        hide(false, &Value::Object(self.0.clone()), &mut text);
        text
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_values_win_key_by_key() {
        let mut values = Values::default();
        let files = [
            "a: {b: 1, c: [1, 2], d: x}\r\nmode: 0644\r\n",
            "# nothing\n",
            "",
            "a: {c: [3], d: null}\n---\ntag: '1.10'",
        ];
        files.iter().for_each(|text| values.add(text).unwrap());
        assert_eq!(json!(values), json!({"a": {"b": 1, "c": [3], "d": null}, "mode": 420, "tag": "1.10"}));
        assert!(values.add("a: 1\n---\n- b\n").unwrap_err().starts_with("line 3: values must"));
        let error = values.add("a: 1\npassword: 'invented\n").unwrap_err();
        assert!(error.contains("not valid YAML") && !error.contains("invented"), "{error}");
    }

    #[test]
    fn secrets_are_hidden_in_messages() {
        let mut values = Values::default();
        values.add("db: {host: north, adminPassword: invented}").unwrap();
        assert_eq!(values.hide_in("'invented' at north is too short".into()), "'***' at north is too short");
    }
}

//! Fills in the placeholders of a manifest after it is parsed, so that a cell stays the text that it is. Pure.
//!
//! Each placeholder becomes a marker that YAML gives no meaning, and the markers are replaced in the parsed documents.

use std::collections::BTreeSet;

use qb_drivers::yaml::{self, Dialect};
use qb_model::limits::{ADDON_BYTES, ADDON_LINES};
use serde_json::{Map, Value};

use super::table::column_name;

/// Fields of Kubernetes below which every value is text.
const TEXT_SECTIONS: [&str; 7] =
    ["metadata", "selector", "matchLabels", "matchExpressions", "nodeSelector", "args", "command"];
/// Fields in which Kubernetes or a shell expands `$(name)`.
const EXPANDED_FIELDS: [&str; 4] = ["args", "command", "env", "subPathExpr"];

/// Replaces each `$(NAME)` whose name `is_known`, and turns `$$(NAME)` into `$(NAME)`.
///
/// # Errors
/// The first one of `value`.
pub(super) fn replace(
    mut rest: &str,
    is_known: impl Fn(&str) -> bool,
    mut value: impl FnMut(&str) -> Result<String, String>,
) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, after)) = rest.split_once("$(") {
        out += before;
        rest = after;
        match after.split_once(')').filter(|(name, _)| is_known(name)) {
            None => out += "$(",
            Some(_) if before.ends_with('$') => out += "(",
            Some((name, tail)) => {
                out += &value(name)?;
                rest = tail;
            }
        }
    }
    Ok(out + rest)
}

/// The number or boolean that a text is, if nothing of the text is lost: `3` and `TRUE`, but not `01250`, `1.10` or `NO`.
pub(super) fn typed(text: &str) -> Option<Value> {
    let value: Value = serde_json::from_str(&text.to_lowercase()).ok()?;
    (value.is_boolean() || (value.is_number() && value.to_string().as_str() == text)).then_some(value)
}

/// Whether kubectl, which reads the signed lines, may take this text for something else if it has no quotes.
fn needs_quotes(text: &str) -> bool {
    let digits = text.replace('_', "").to_lowercase();
    let digits = digits.trim_start_matches(['+', '-']);
    let is_number =
        digits.parse::<f64>().is_ok() || ["0x", "0o", "0b"].iter().any(|base| digits.starts_with(base));
    is_number || ["y", "n", "yes", "no", "on", "off", "true", "false", "null", "~", "<<"].contains(&digits)
}

/// The documents of a manifest. kubectl also reads several JSON objects in a row.
fn read(text: &str) -> Result<Vec<Value>, yaml::Error> {
    let json = || serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>();
    yaml::documents(text, Dialect::Kubernetes).or_else(|error| json().map_err(|_| error))
}

/// The documents as JSON; each in one line if an order has no room for more.
fn write(documents: &[Value]) -> String {
    let lines = yaml::to_lines(documents);
    if lines.len() <= ADDON_LINES && lines.iter().map(|line| line.len() + 1).sum::<usize>() <= ADDON_BYTES {
        return lines.join("\n") + "\n";
    }
    let compact =
        |document| String::from_iter(yaml::to_lines([document]).iter().skip(1).map(|line| line.trim_start()));
    documents.iter().map(|document| format!("---\n{}\n", compact(document))).collect()
}

struct Filler<'a> {
    known: &'a BTreeSet<String>,
    /// Stands before and after the number of a placeholder.
    marker: String,
    /// The value of each placeholder, by its number.
    values: Vec<String>,
    /// The values of the marked manifest that have no quotes.
    unquoted: BTreeSet<String>,
    /// The kind and name of the present document.
    object: (String, String),
    /// Whether a text [needs quotes](needs_quotes) and has none.
    lacks_quotes: bool,
    /// The lines for a plan.
    shown: Vec<String>,
}

impl Filler<'_> {
    fn text(&self, marked: &str) -> String {
        let value = |number: &str| number.parse().ok().and_then(|at: usize| self.values.get(at));
        let parts = marked.split(&self.marker).enumerate();
        parts.map(|(at, part)| value(part).filter(|_| at % 2 == 1).map_or(part, String::as_str)).collect()
    }

    /// Whether Kubernetes takes only text at this path.
    fn is_text(&self, path: &[String]) -> bool {
        let (has, last) = (|name: &str| path.iter().any(|key| key == name), path.last().map(String::as_str));
        TEXT_SECTIONS.into_iter().any(has)
            || last == Some("name")
            || (last == Some("value") && has("env"))
            || self.object.0 == "ConfigMap" && has("data")
            || self.is_secret(path)
    }

    /// Whether this path may lead to a value of a Secret, which no plan shows.
    fn is_secret(&self, path: &[String]) -> bool {
        let kind = &self.object.0;
        (kind == "Secret" || kind.ends_with("List"))
            && path.iter().any(|key| key == "data" || key == "stringData")
    }

    /// Reports what looks like a placeholder and is none. Variables of Kubernetes and shells look the same, so it is an
    /// error only as a whole value that nothing will expand.
    fn check_unknown(&mut self, marked: &str, path: &[String]) -> Result<(), String> {
        for (at, _) in marked.match_indices("$(").filter(|(at, _)| !marked[..*at].ends_with('$')) {
            let Some((name, _)) = marked[at + 2..].split_once(')') else { break };
            let is_name = name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
            if !is_name
                || !name.contains(char::is_lowercase)
                || self.known.contains(name)
                || name.contains(&self.marker)
            {
                continue;
            }
            if marked.len() == name.len() + 3
                && !path.iter().any(|key| EXPANDED_FIELDS.contains(&key.as_str()))
            {
                let column = column_name(name);
                if column != name {
                    return Err(format!("$({name}) names no column; in a manifest, write it as $({column})"));
                }
                return Err(format!(
                    "$({name}) names no column; add one, or a default under `values` in the template. \
                     To keep the text, add the default and write $$({name})"
                ));
            }
            let note = format!("! $({name}) names no column, and stays as it is");
            if !self.shown.contains(&note) {
                self.shown.push(note);
            }
        }
        Ok(())
    }

    fn fill(&mut self, tree: Value, path: &[String]) -> Result<Value, String> {
        Ok(match tree {
            Value::String(marked) => {
                self.check_unknown(&marked, path)?;
                if !marked.contains(&self.marker) {
                    return Ok(marked.into());
                }
                let text = self.text(&marked);
                let value = match typed(&text).filter(|_| !self.is_text(path)) {
                    _ if !self.unquoted.contains(&marked) => text.into(),
                    Some(value) => value,
                    None if text.is_empty() => Value::Null,
                    None => {
                        self.lacks_quotes |= needs_quotes(&text);
                        text.into()
                    }
                };
                // Of a file in a ConfigMap, only the lines that differ by site.
                let lines = marked.lines().filter(|line| line.contains(&self.marker));
                let shown = match marked.contains('\n') {
                    _ if self.is_secret(path) => vec!["(hidden)".into()],
                    true => Vec::from_iter(lines.map(|line| Value::from(self.text(line.trim())))),
                    false => vec![value.clone()],
                };
                let (kind, name) = &self.object;
                self.shown.extend(shown.iter().map(|one| format!("{kind} {name} {}: {one}", path.join("."))));
                value
            }
            Value::Array(all) => {
                let mut filled = Vec::new();
                for one in all {
                    let was_null = one.is_null();
                    filled.extend(Some(self.fill(one, path)?).filter(|one| was_null || !one.is_null()));
                }
                filled.into()
            }
            Value::Object(all) => {
                let mut filled = Map::new();
                for (marked, value) in all {
                    let key = self.text(&marked);
                    self.lacks_quotes |=
                        key != marked && self.unquoted.contains(&marked) && needs_quotes(&key);
                    let value = self.fill(value, &[path, std::slice::from_ref(&key)].concat())?;
                    if filled.insert(key.clone(), value).is_some() {
                        return Err(format!("the key `{key}` appears twice with these values; change one"));
                    }
                }
                filled.into()
            }
            other => other,
        })
    }
}

/// The manifest with the placeholders of the `known` names filled in, and lines that show the result.
///
/// # Errors
/// The first one of `value`, or a value is a placeholder of no known name.
pub(super) fn fill(
    manifest: &str,
    known: &BTreeSet<String>,
    mut value: impl FnMut(&str) -> Result<String, String>,
) -> Result<(String, Vec<String>), String> {
    if !manifest.contains("$(") {
        return Ok((manifest.to_owned(), Vec::new()));
    }
    let mut marker = String::from("QB");
    while manifest.contains(&marker[..marker.len() - 1]) {
        marker.insert(1, 'X');
    }
    let mut values = Vec::new();
    let mark = |name: &str| {
        values.push(value(name)?);
        Ok(format!("{marker}{}{marker}", values.len() - 1))
    };
    let marked = replace(manifest, |name| known.contains(name), mark)?;
    let documents = read(&marked).map_err(|error| {
        format!("line {} is not valid YAML: {}", yaml::line(&error), yaml::describe(&error))
    })?;
    let unquoted = yaml::unquoted_values(&marked);
    let mut filler = Filler {
        known,
        marker,
        values,
        unquoted,
        object: Default::default(),
        lacks_quotes: false,
        shown: Vec::new(),
    };
    let mut filled = Vec::new();
    for document in documents {
        let text = |value: &Value| filler.text(value.as_str().unwrap_or_default());
        filler.object = (text(&document["kind"]), text(&document["metadata"]["name"]));
        filled.push(filler.fill(document, &[])?);
    }
    // Where pasting gives the same, the manifest keeps its comments, and the digest under which sites have it.
    let pasted = filler.text(&marked);
    // These end a line for kubectl, but not for this reader.
    let has_breaks = filler.values.iter().any(|value| value.contains(['\u{85}', '\u{2028}', '\u{2029}']));
    let is_same = !has_breaks && !filler.lacks_quotes && read(&pasted).is_ok_and(|all| all == filled);
    Ok((if is_same { pasted } else { write(&filled) }, filler.shown))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MAP: &str = "# kept\nkind: ConfigMap\nmetadata: {name: till}\ndata:\n  text: ";
    const POD: &str = "kind: Pod\nmetadata: {name: till}\nspec: ";

    fn with(manifest: &str, cell: &str) -> Result<(String, Vec<String>), String> {
        fill(manifest, &["text".to_owned()].into(), |_| Ok(cell.to_owned()))
    }

    fn parsed(manifest: &str, cell: &str) -> Value {
        yaml::documents(&with(manifest, cell).unwrap().0, Dialect::Kubernetes).unwrap().remove(0)
    }

    fn assert_stays_text(cell: &str) {
        for written in ["$(text)", "'$(text)'", "\"$(text)\"", "|-\n    $(text)", "$(text) # $(text)"] {
            assert_eq!(
                parsed(&format!("{MAP}{written}\n"), cell)["data"],
                json!({"text": cell}),
                "{written}"
            );
        }
    }

    #[test]
    fn a_cell_stays_text_however_the_placeholder_is_written() {
        let cells = [
            "Store #12",
            "01250",
            "NO",
            "12",
            "CORP\\tills",
            "O'Hare",
            "'s-H",
            "a: b",
            "a\nb: c",
            "QB0QB",
            "$(text)",
        ];
        cells.into_iter().for_each(assert_stays_text);
    }

    #[test]
    fn every_pair_of_special_characters_stays_text() {
        let special = || " \t\n#:,-?&*!|>'\"%@`[]{}\\~.0y\u{85}\u{2028}".chars();
        special()
            .flat_map(|a| special().map(move |b| format!("{a}{b}")))
            .for_each(|cell| assert_stays_text(&cell));
    }

    #[test]
    fn numbers_and_booleans_need_a_placeholder_without_quotes_outside_of_text_fields() {
        for (spec, cell, expected) in [
            (
                "{replicas: $(text), port: 80$(text), tag: '$(text)'}",
                "3",
                json!({"replicas": 3, "port": 803, "tag": "3"}),
            ),
            ("{paused: $(text)}", "TRUE", json!({"paused": true})),
            ("{version: $(text)}", "1.10", json!({"version": "1.10"})),
            (
                "{args: [$(text)], env: [{value: $(text)}]}",
                "3",
                json!({"args": ["3"], "env": [{"value": "3"}]}),
            ),
            ("{list: [$(text)], $(text): 1}", "a, b", json!({"list": ["a, b"], "a, b": 1})),
        ] {
            assert_eq!(parsed(&format!("{POD}{spec}"), cell)["spec"], expected);
        }
    }

    #[test]
    fn nothing_is_pasted_that_kubectl_reads_differently() {
        for (written, cell) in [
            ("$(text)", "08540"),
            ("$(text)", "1__0"),
            ("a\n  $(text): b", "NO"),
            ("|\n    $(text)", "a\u{2028}immutable: true"),
        ] {
            let text = with(&format!("{MAP}{written}\n"), cell).unwrap().0;
            assert!(text.starts_with("---\n{") && text.is_ascii(), "{text}");
        }
    }

    #[test]
    fn an_empty_value_without_quotes_is_left_out() {
        let spec = "\n  replicas: $(text)\n  args: [a, $(text)]\n  class: '$(text)'";
        assert_eq!(
            parsed(&format!("{POD}{spec}"), "")["spec"],
            json!({"replicas": null, "args": ["a"], "class": ""})
        );
    }

    #[test]
    fn a_manifest_that_fitted_into_an_order_still_does() {
        let manifest = format!("{POD}{{a: $(text), b: [{}]}}", "{c: 1},".repeat(2_000));
        assert!(with(&manifest, "NO").unwrap().0.len() < ADDON_BYTES);
        assert_eq!(parsed(&manifest, "NO")["spec"]["a"], "NO");
    }

    #[test]
    fn the_result_is_shown_and_keeps_its_form_where_it_can() {
        let (text, shown) = with(&format!("{MAP}$(text)\n"), "Nice").unwrap();
        assert_eq!(
            (text, shown),
            (format!("{MAP}Nice\n"), vec![r#"ConfigMap till data.text: "Nice""#.to_owned()])
        );
    }

    #[test]
    fn a_missing_column_is_an_error_unless_something_else_may_expand_it() {
        assert!(with(&format!("{MAP}$(title)"), "").unwrap_err().starts_with("$(title) names no column"));
        let note = ["! $(title) names no column, and stays as it is"];
        assert_eq!(with(&format!("{MAP}at $(title)"), "").unwrap().1, note);
        assert_eq!(with(&format!("{POD}{{args: [$(title)]}}"), "").unwrap().1, note);
        for own in ["$(HOME)", "$$(title)", "$$(text)", "$(cat a)"] {
            assert_eq!(with(&format!("{MAP}{own}"), "").unwrap().1, [""; 0]);
        }
    }
}

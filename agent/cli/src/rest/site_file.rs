//! Checks a file for `qb apply` that came in a request. Only the fields that are listed here pass, so a new field of the
//! format cannot make the server read its own files or variables.

use qb_drivers::yaml::{self, Dialect};
use qb_portal::Answer;
use qb_portal::view::Problem;
use serde_json::Value;

use super::bad_field::invalid;
use super::sources::{ADDRESSES, check_address, check_chart};

/// What a field may hold.
#[derive(Clone, Copy)]
enum Rule {
    /// Anything: it becomes neither an argument nor a path.
    Data,
    /// Names and values, which become arguments.
    Words,
    /// A text that has this in it. Any other would be the name of a file.
    Inline(&'static str),
    /// An object. The first list names its fields that are [`Rule::Words`], and the second has the others.
    Fields(&'static str, &'static [(&'static str, Rule)]),
    /// Entries by name.
    Each(&'static Rule),
}

const ADDON: Rule = Rule::Fields(
    "version options chart repo api_versions offline namespace images skip_images allow_unverified_images arch timeout",
    &[("manifest", Rule::Data), ("values", Rule::Data)],
);
const REGISTRY: Rule =
    Rule::Fields("mirrors mirrors_only insecure", &[("ca", Rule::Inline("-----BEGIN CERTIFICATE-----"))]);
const CLUSTER: Rule = Rule::Fields(
    "driver version adopted pods services cni endpoints control_plane nodes selector ignore options grants groups volume_backups",
    &[("registries", Rule::Each(&REGISTRY)), ("addons", Rule::Each(&ADDON))],
);
const TRUST: &[(&str, Rule)] = &[("trust", Rule::Inline("\n"))];
const TARGET: Rule = Rule::Fields("address region from limit lock_days", TRUST);
const CHANNEL: Rule =
    Rule::Fields("kind url to sender severity cluster hours after repeat alive from relay", TRUST);
const SITE: Rule = Rule::Fields(
    "site nodes policy maintenance drains healing",
    &[
        ("clusters", Rule::Each(&CLUSTER)),
        ("backups", Rule::Fields("schedule", &[("targets", Rule::Each(&TARGET))])),
        ("alerts", Rule::Fields("thresholds", &[("channels", Rule::Each(&CHANNEL))])),
    ],
);

fn refused(path: &str, why: &str) -> Problem {
    let remedy = "put manifests, values and certificates into the file itself, and set whatever has a secret by its own route";
    Problem { remedy: Some(remedy.to_owned()), ..invalid(path.trim_start_matches('.'), why) }
}

/// Whether a command could take a part of the value for a flag. The values of a map follow their names, so they cannot.
fn has_flag(value: &Value) -> bool {
    match value {
        Value::String(text) => text.trim_start().starts_with('-'),
        Value::Array(all) => all.iter().any(has_flag),
        Value::Object(all) => all.iter().any(|(name, inner)| {
            name.trim_start().starts_with('-') || (!inner.is_string() && has_flag(inner))
        }),
        _ => false,
    }
}

fn check_value(rule: Rule, value: &Value, path: &str) -> Answer<()> {
    match (rule, value) {
        (Rule::Data, _) | (_, Value::Null) => Ok(()),
        (Rule::Words, _) if has_flag(value) => Err(refused(path, "has a name that begins with a hyphen")),
        (Rule::Words, _) => Ok(()),
        (Rule::Inline(mark), Value::String(text)) if text.contains(mark) => Ok(()),
        (Rule::Inline(_), _) => Err(refused(path, "must hold the text itself, and not the name of a file")),
        (Rule::Each(rule), Value::Object(all)) => all.iter().try_for_each(|(name, entry)| {
            check_value(Rule::Words, &name.as_str().into(), path)?;
            check_value(*rule, entry, &format!("{path}.{name}"))
        }),
        (Rule::Fields(words, others), Value::Object(all)) => {
            for (name, inner) in all {
                let (path, name) = (format!("{path}.{name}"), name.replace('-', "_"));
                let other = others.iter().find(|(known, _)| *known == name).map(|(_, rule)| *rule);
                let rule = other.or(words.split(' ').any(|known| known == name).then_some(Rule::Words));
                let unknown = || refused(&path, "is unknown, or needs a file or variable of the server");
                check_value(rule.ok_or_else(unknown)?, inner, &path)?;
                let address = inner.as_str().filter(|_| ADDRESSES.contains(&name.as_str()));
                if let Some(why) = address.and_then(|text| check_address(&name, text)) {
                    return Err(refused(&path, why));
                }
            }
            // `qb apply` reads a number as text.
            let text =
                |name: &str| all.get(name).filter(|it| !it.is_null()).map(|it| it.as_str().unwrap_or("."));
            check_chart(text("chart"), text("repo"))
                .map_or(Ok(()), |(field, why)| Err(refused(&format!("{path}.{field}"), why)))
        }
        (Rule::Each(_) | Rule::Fields(..), _) => Err(refused(path, "must hold names and their values")),
    }
}

/// Checks all documents of a file.
///
/// # Errors
/// It is not YAML, or has a field that is not allowed. The error quotes no value.
pub(super) fn check(text: &str) -> Answer<()> {
    let unreadable = |why: String| Problem::malformed("The body", why, "send the YAML file of qb apply");
    let documents: Vec<Value> = yaml::documents(text, Dialect::Own)
        .map_err(|error| unreadable(format!("line {} is not valid YAML", yaml::line(&error))))?;
    if documents.iter().any(|document| !document.is_object() && !document.is_null())
        || documents.iter().all(Value::is_null)
    {
        return Err(unreadable("it describes no site".to_owned()));
    }
    documents.iter().try_for_each(|document| check_value(SITE, document, ""))
}

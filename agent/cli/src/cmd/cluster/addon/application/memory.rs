//! What this computer remembers of a chart that it has rendered, so that the portal's form can start from that.
//!
//! The site stores no values. These are cached under the fingerprint that the order carries. A value is kept only if
//! the objects show it anyway, and nothing suggests a secret.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets::application::Contents;
use serde_json::{Value, json};

use super::args::ApplicationArgs;
use super::input::{Input, Source};
use super::values::{SECRET_CHARS, Values};
use crate::context::Ctx;
use crate::local::files;

/// Appends the strings and numbers in a value, one per line.
fn append_scalars(value: &Value, text: &mut String) {
    match value {
        Value::String(one) => text.extend([one.as_str(), "\n"]),
        Value::Number(one) => text.extend([one.to_string().as_str(), "\n"]),
        Value::Array(all) => all.iter().for_each(|one| append_scalars(one, text)),
        Value::Object(all) => all.values().for_each(|one| append_scalars(one, text)),
        Value::Null | Value::Bool(_) => {}
    }
}

/// The values that occur in `objects` and in none of the normalized `secrets`, and the names of the others.
fn split(values: &Values, objects: &[Value], secrets: &[Value]) -> (Values, Vec<String>) {
    let mut public = String::new();
    objects.iter().for_each(|object| append_scalars(object, &mut public));
    let mut sealed: Vec<String> = Vec::new();
    for data in secrets.iter().filter_map(|secret| secret["data"].as_object()) {
        let decoded = data.values().filter_map(|value| STANDARD.decode(value.as_str()?).ok());
        sealed.extend(decoded.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()));
    }
    values.without_secrets(&|text: &str| {
        let is_long = text.len() >= SECRET_CHARS;
        let is_sealed = sealed.iter().any(|secret| secret == text || (is_long && secret.contains(text)));
        !is_sealed && public.contains(text)
    })
}

/// Whether the form can take this address. A query can hold a token.
fn is_plain_url(text: &str) -> bool {
    text.contains("://") && !text.contains('?')
}

/// The flags that were given, and that the form lacks.
fn further_flags(args: &ApplicationArgs) -> Vec<&'static str> {
    let all = [
        ("--set", !args.set.is_empty()),
        ("--set-string", !args.set_string.is_empty()),
        ("--image", !args.images.is_empty()),
        ("--skip-image", !args.skip_images.is_empty()),
        ("--arch", !args.arches.is_empty()),
        ("--api-version", !args.api_versions.is_empty()),
        ("--timeout", args.timeout.is_some()),
        ("--offline", args.offline),
    ];
    all.into_iter().filter_map(|(flag, is_given)| is_given.then_some(flag)).collect()
}

/// Stores where a chart is from, and its values without secrets. A failure is only reported: the form then asks for all.
pub(super) fn remember(ctx: &Ctx, input: &Input, contents: &Contents, fingerprint: &str) {
    let Source::Chart(chart) = &input.source else { return };
    let args = &input.args;
    let (values, withheld) = split(&chart.values, &contents.objects, &contents.secrets);
    let repo = args.repo.as_deref().filter(|url| is_plain_url(url));
    let reference = args.chart.as_deref().filter(|name| repo.is_some() || is_plain_url(name));
    let memory = json!({
        "chart": reference, "repo": repo, "allow_unverified_images": input.mirror.allow_unverified_images,
        "values": values, "withheld": withheld, "flags": further_flags(args),
    });
    let path = ctx.paths.chart(fingerprint);
    if let Err(error) = files::write(&path, memory.to_string().as_bytes(), 0o600, false) {
        ctx.out.hint(&format!("The portal will not show the values of this chart. {error}"));
    }
    ctx.paths.trim_charts();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_the_objects_show_anyway_are_kept() {
        let values = json!({
            "replicas": 3, "debug": false, "usePassword": true, "note": "", "unused": "invented-1",
            "db": {"host": "north", "adminPassword": "invented-2", "login": "invented-3"},
            "dsn": "pg://me:invented-4@north", "tokens": {"invented-5": "north"},
            "env": [{"name": "DB_PASS", "value": "invented-6"}], "hosts": ["north"],
        });
        let shown = "north invented-2 invented-3 pg://me:invented-4@north DB_PASS invented-6";
        let objects = [json!({"spec": {"replicas": 3, "args": [shown]}})];
        let secrets = [json!({"data": {"url": STANDARD.encode("user=invented-3")}})];
        let (kept, mut withheld) = split(&serde_json::from_value(values).unwrap(), &objects, &secrets);
        let expected = json!({
            "replicas": 3, "debug": false, "usePassword": true, "note": "",
            "db": {"host": "north"}, "hosts": ["north"],
        });
        assert_eq!(json!(kept), expected);
        withheld.sort();
        assert_eq!(withheld, ["db.adminPassword", "db.login", "dsn", "env", "tokens", "unused"]);
    }
}

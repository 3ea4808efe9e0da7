//! Finds what looks like an image where only the application knows whether it is one: in a list of versions, in a
//! ConfigMap's file, or split into repository and tag. Pure.

use std::collections::BTreeSet;

use serde_json::Value;

use super::image_names::is_image;

/// Adds the likely images below a value, which is the field `key` or an element of it.
pub(super) fn find(key: &str, value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Array(all) => all.iter().for_each(|one| find(key, one, found)),
        Value::Object(_) if ["annotations", "labels", "status"].contains(&key) => {}
        Value::Object(fields) => {
            found.extend(joined(key, value));
            let variable = fields.get("name").and_then(Value::as_str);
            for (name, field) in fields {
                find(variable.filter(|_| name == "value").unwrap_or(name), field, found);
            }
        }
        Value::String(text) => find_in_text(key, text, found),
        _ => {}
    }
}

/// The image that the fields `registry`, `repository`, `image` and `tag` or `version` name together.
fn joined(key: &str, fields: &Value) -> Option<String> {
    let text = |field: &str| fields[field].as_str().filter(|text| !text.is_empty());
    let Some(tag) = text("tag").or_else(|| text("version")) else {
        return text("image").filter(|name| is_untagged(name) && has_registry(name)).map(str::to_owned);
    };
    // A chart or a git repository has a version, too.
    let is_meant = ends_in_image(key) || text("image").is_some();
    let name = Vec::from_iter(["registry", "repository", "image"].into_iter().filter_map(text)).join("/");
    Some(format!("{name}:{tag}")).filter(|image| is_meant && is_image("image", image))
}

fn ends_in_image(label: &str) -> bool {
    let label = label.trim_end_matches(':').to_ascii_lowercase();
    label.ends_with("image") || label.ends_with("images")
}

fn find_in_text(key: &str, text: &str, found: &mut BTreeSet<String>) {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"./:@_-".contains(c));
    // `untagged` is the name of an image whose tag may follow.
    let (mut before, mut is_below_image, mut untagged) = ("", false, None::<&str>);
    for word in words.filter(|word| word.contains(char::is_alphanumeric)) {
        let label = before.trim_end_matches(':');
        // Without a slash, `db:5432` looks like `nats:2.10`: only its label tells.
        let is_plausible =
            |label: &str| (word.contains('/') || ends_in_image(label)) && is_image(label, word);
        if is_plausible(key) || is_plausible(label) {
            found.insert(word.to_owned());
        } else if label == "repository" && is_below_image || ends_in_image(label) && is_untagged(word) {
            found.extend(untagged.replace(word).filter(|name| has_registry(name)).map(str::to_owned));
        } else if ["tag", "version"].contains(&label) {
            let image = untagged.take().map(|name| format!("{name}:{word}"));
            found.extend(image.filter(|image| is_image("image", image)));
        }
        is_below_image = ends_in_image(word) || is_below_image && label != "repository";
        before = word;
    }
    found.extend(untagged.filter(|name| has_registry(name)).map(str::to_owned));
}

/// Whether a word may be the name of an image without a tag, and is not that of a picture.
fn is_untagged(word: &str) -> bool {
    word.rsplit_once('/').is_some_and(|(path, last)| !path.contains("//") && !last.contains(['.', ':']))
}

fn has_registry(name: &str) -> bool {
    name.split_once('/').is_some_and(|(host, _)| host.contains('.') && !host.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::images::collect;
    use super::*;

    fn file(text: &str) -> Value {
        json!({"kind": "ConfigMap", "data": {"settings.yaml": text}})
    }

    /// The first rows have the forms in which Rook, Strimzi, Jenkins and Argo Events name their images.
    #[test]
    fn what_looks_like_an_image_and_is_not_carried_is_named() {
        let versions = json!({"name": "BROKER_IMAGES", "value": "3.8.0=a.example/mq:0.4-mq-3.8.0\n3.9.0=a.example/mq:0.4-mq-3.9.0\n"});
        let resource = |spec: Value| json!({"kind": "Till", "spec": spec});
        for (mut object, expected) in [
            (
                json!({"kind": "ConfigMap", "data": {"CSI_DISK_IMAGE": "a.example/csi/disk:v3.1"}}),
                "a.example/csi/disk:v3.1",
            ),
            (
                resource(json!({"containers": [{"env": [versions]}]})),
                "a.example/mq:0.4-mq-3.8.0 a.example/mq:0.4-mq-3.9.0",
            ),
            (
                file("containers:\n- image: \"ci/agent:3283.v92c-4\"\n  tunnel: ci-agent.ci.svc:50000"),
                "ci/agent:3283.v92c-4",
            ),
            (
                file(
                    "- version: 2.10.10\n  busImage: bus:2.10.10\n  exporterImage: team/exporter:0.14.0\n  url: bus:4222",
                ),
                "bus:2.10.10 team/exporter:0.14.0",
            ),
            (
                json!({"kind": "ConfigMap", "data": {"image": "worker:2", "IMAGE_CACHE": "cache:6379"}}),
                "worker:2",
            ),
            (file("image: a.example/library/helper\nimagePullPolicy: Never"), "a.example/library/helper"),
            (
                file(
                    "image:\n  repository: team/web\n  tag: \"1.2\"\nchart:\n  repository: team/charts\n  version: 3",
                ),
                "team/web:1.2",
            ),
            (file("image: team/web\ntag: v4"), "team/web:v4"),
            (
                resource(json!({"image": {"registry": "a.example", "repository": "web", "tag": "1"}})),
                "a.example/web:1",
            ),
            (
                resource(
                    json!({"driver": {"repository": "a.example/gpu", "image": "driver", "version": "5"}}),
                ),
                "a.example/gpu/driver:5",
            ),
            (resource(json!({"image": "a.example/untagged"})), "a.example/untagged"),
            (resource(json!({"image": "a.example/carried:1", "version": "1"})), ""),
            (resource(json!({"chart": {"repository": "a.example/charts", "version": "1"}})), ""),
            (
                file(
                    "logoImage: img/logo.png\nimage: https://a.example/logo\nimages: /var/lib/images\ndb: db:5432",
                ),
                "",
            ),
        ] {
            let shown = object.to_string();
            let mentioned = collect([&mut object], &[], &[]).unwrap().mentioned;
            assert_eq!(Vec::from_iter(mentioned).join(" "), expected, "{shown}");
        }
    }
}

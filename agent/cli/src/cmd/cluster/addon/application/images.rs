//! Finds the images that objects name, and makes their pods use the copies in the bundle. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_fetch::ImageName;
use serde_json::Value;

use super::image_names::{is_image, names, split};
use super::mentions;
use crate::error::CliError;
use crate::text::clean;

/// Kinds whose fields describe or store things, and run nothing.
const PASSIVE: [&str; 3] = ["CustomResourceDefinition", "ConfigMap", "Secret"];

/// The images of an application.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::cmd) struct Images {
    /// What is downloaded, by the name that nodes find it under.
    pub carried: BTreeMap<String, String>,
    /// What nodes pull themselves.
    pub skipped: BTreeSet<String>,
    /// What looks like an image inside a text, where only the application knows whether it is one.
    pub mentioned: BTreeSet<String>,
}

/// Gets each image that is found. Returns what to write in its place if the bundle carries it.
type Found<'a> = &'a mut dyn FnMut(&str) -> Option<String>;

/// Visits the images in the arguments and variables of a container, where operators get those of the pods that they start.
fn visit_settings(container: &mut Value, found: Found<'_>) {
    for list in ["command", "args"] {
        let mut before = String::new();
        for word in container.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let Value::String(word) = word else { continue };
            let (flag, value) = word.split_at(word.find('=').map_or(0, |at| at + 1));
            let label = if flag.is_empty() { &before } else { flag };
            let new =
                is_image(label, value).then(|| found(value)).flatten().map(|new| format!("{flag}{new}"));
            before = if word.starts_with('-') && flag.is_empty() { word.clone() } else { String::new() };
            if let Some(new) = new {
                *word = new;
            }
        }
    }
    for variable in container.get_mut("env").and_then(Value::as_array_mut).into_iter().flatten() {
        let label = variable["name"].as_str().unwrap_or_default();
        let image = variable["value"].as_str().filter(|value| is_image(label, value));
        if let Some(new) = image.and_then(&mut *found) {
            variable["value"] = new.into();
        }
    }
}

/// Visits the images below a value, which is the field `key` or an element of it.
fn visit(key: &str, value: &mut Value, found: Found<'_>) {
    let is_container = key.to_ascii_lowercase().ends_with("containers");
    if is_container {
        visit_settings(value, found);
    }
    match value {
        Value::Array(all) => all.iter_mut().for_each(|one| visit(key, one, found)),
        Value::Object(_) if ["annotations", "labels", "status"].contains(&key) => {}
        Value::Object(fields) => {
            let mut is_carried = false;
            for (name, field) in fields.iter_mut() {
                let Value::String(text) = field else {
                    visit(name, field, found);
                    continue;
                };
                let lower = name.to_ascii_lowercase();
                let is_named_so = lower.ends_with("image") || lower == "imagename";
                if (is_container && name == "image" || is_named_so && is_image(name, text))
                    && let Some(new) = found(text)
                {
                    (*text, is_carried) = (new, true);
                }
            }
            if is_carried && (is_container || fields.contains_key("imagePullPolicy")) {
                fields.insert("imagePullPolicy".to_owned(), "IfNotPresent".into());
            }
        }
        _ => {}
    }
}

/// Whether a text matches a pattern in which `*` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    middle.split('*').fold(inner, |text, part| Some(text?.split_once(part)?.1)).is_some()
}

/// Finds the images of the objects, and changes these to use the bundle's. `more` are further images, or digests for those
/// that are found. Images that match a pattern of `skip`, with or without their tag, are left as they are.
///
/// # Errors
/// A container or `more` names something that is not an image.
pub(super) fn collect<'a>(
    objects: impl IntoIterator<Item = &'a mut Value>,
    more: &[String],
    skip: &[String],
) -> Result<Images, CliError> {
    let mut images = Images::default();
    let is_skipped = |image: &str| {
        let source = names(image).map(|(_, source)| source);
        let mut forms = std::iter::once(image).chain(source.as_deref());
        forms.any(|form| skip.iter().any(|it| matches(it, form) || matches(it, split(form).0)))
    };
    for object in objects {
        let is_passive = PASSIVE.iter().any(|kind| object["kind"] == *kind);
        // A plan shows nothing of a Secret, and the examples in a CRD run nowhere.
        if !is_passive || object["kind"] == "ConfigMap" {
            mentions::find("", object, &mut images.mentioned);
        }
        if is_passive {
            continue;
        }
        let mut invalid = None;
        visit("", object, &mut |image| {
            if is_skipped(image) {
                images.skipped.insert(image.to_owned());
                return None;
            }
            let Some((on_node, source)) = names(image) else {
                invalid = Some(image.to_owned());
                return None;
            };
            let written = if image.contains('@') { on_node.clone() } else { image.to_owned() };
            images.carried.insert(on_node, source);
            Some(written)
        });
        if let Some(image) = invalid {
            let text =
                format!("{} runs {image:?}, which is not the name of an image.", super::kinds::title(object));
            return Err(CliError::usage(clean(&text)).remedy("correct it, or leave it out with --skip-image"));
        }
    }
    for image in more {
        let name: ImageName = image.parse().map_err(qb_release::BuildError::from)?;
        let pin = split(image).2.map(|digest| format!("@{digest}")).unwrap_or_default();
        images.carried.insert(name.to_string(), format!("{name}{pin}"));
    }
    images.mentioned.retain(|image| {
        !is_skipped(image) && names(image).is_some_and(|(on_node, _)| !images.carried.contains_key(&on_node))
    });
    Ok(images)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(container: &Value) -> Value {
        json!({"kind": "CronJob", "spec": {"jobTemplate": {"spec": {"template": {"spec": {"containers": [container]}}}}}})
    }

    #[test]
    fn images_are_found_in_pods_arguments_variables_and_custom_resources() {
        let container = json!({
            "image": "docker.io/traefik:v3", "imagePullPolicy": "Always",
            "args": ["--reloader=a.example/reloader:v1", "--solver-image", "solver:2", "--taint=node.k8s.io/gpu:NoSchedule",
                "--url=https://a.example/x:1", "--image-cache=cache.example:6379", "db:5432", "--listen=:8080"],
            "env": [{"name": "RELATED_IMAGE_DB", "value": "team/db:3"}, {"name": "HOST", "value": "team/web:80"}],
        });
        let mut objects = [
            pod(&container),
            json!({"kind": "Prometheus", "spec": {"image": "a.example/prometheus:v3", "logoImage": "logo.png"}}),
            json!({"kind": "ConfigMap", "data": {"image": "a.example/other:1"}}),
        ];
        let images = collect(&mut objects, &[], &[]).unwrap();
        let expected = "a.example/prometheus:v3 a.example/reloader:v1 docker.io/library/solver:2 \
            docker.io/library/traefik:v3 docker.io/team/db:3";
        assert_eq!(Vec::from_iter(images.carried.into_keys()).join(" "), expected);
        assert!(
            objects[0].to_string().contains("IfNotPresent")
                && !objects[1].to_string().contains("IfNotPresent")
        );
    }

    #[test]
    fn images_outside_the_bundle_are_listed_until_added_or_skipped() {
        let list = json!({"name": "WORKER_IMAGES", "value": "1.0=a.example/worker:1.0\n2.0=team/worker:2.0"});
        let objects = [
            pod(
                &json!({"image": "a.example/operator:1", "env": [list], "args": ["--url=https://a.example/x:1"]}),
            ),
            json!({"kind": "ConfigMap", "data": {"a": "a.example/tool:2", "b": "- image: \"ci/agent:3\"\n  host: db/main:5432"}}),
            json!({"kind": "Secret", "stringData": {"image": "a.example/invented:1"}}),
        ];
        let mentioned = |more: &[String], skip: &[String]| {
            Vec::from_iter(collect(&mut objects.clone(), more, skip).unwrap().mentioned).join(" ")
        };
        assert_eq!(mentioned(&[], &[]), "a.example/tool:2 a.example/worker:1.0 ci/agent:3 team/worker:2.0");
        assert_eq!(mentioned(&["ci/agent:3".into()], &["*/worker".into()]), "a.example/tool:2");
    }

    #[test]
    fn a_digest_becomes_part_of_the_tag() {
        let digest = format!("sha256:{}", "ab".repeat(32));
        let container = json!({"image": format!("a.example/web:1@{digest}"), "args": [format!("--x=a.example/job@{digest}")]});
        let mut objects = [pod(&container)];
        let images = collect(&mut objects, &[], &[]).unwrap();
        assert_eq!(images.carried["a.example/web:1-abababababab"], format!("a.example/web:1@{digest}"));
        let expected = json!({"image": "a.example/web:1-abababababab", "imagePullPolicy": "IfNotPresent",
            "args": ["--x=a.example/job:sha256-abababababab"]});
        assert_eq!(objects, [pod(&expected)]);
    }

    #[test]
    fn images_are_added_pinned_and_left_out() {
        let pinned = format!("docker.io/library/web:1@sha256:{}", "ab".repeat(32));
        let big = pod(&json!({"image": "a.example/ml/big:1", "imagePullPolicy": "Always"}));
        for pattern in ["a.example/ml/big", "a.example/*", "*/ml/*:1"] {
            let mut objects = [pod(&json!({"image": "web:1"})), big.clone()];
            let images = collect(&mut objects, &[pinned.clone(), "more".into()], &[pattern.into()]).unwrap();
            assert_eq!(Vec::from_iter(images.carried.values()), ["docker.io/library/more:latest", &pinned]);
            assert_eq!((images.skipped.len(), &objects[1]), (1, &big), "{pattern}");
        }
        let error = collect(&mut [pod(&json!({"image": "web:"}))], &[], &[]).unwrap_err();
        assert!(error.text.contains("\"web:\", which is not the name of an image"), "{error}");
    }
}

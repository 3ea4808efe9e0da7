//! Parses a manifest as kubectl does, so that a file that is not a manifest, or holds a Secret, is never signed.

use qb_model::action::AddonSecrets;
use qb_model::strict::is_plain_text;
use serde_json::Value;
use serde_saphyr::{Spanned, UserMessageFormatter};

use super::Object;
use crate::yaml::{self, Dialect};

/// What only an unrendered chart of Helm has between `{{` and `}}`.
const HELM_WORDS: [&str; 4] = [".Values.", ".Release.", ".Chart.", "include \""];

/// What is wrong with a manifest. It quotes no value, since that may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// It is neither YAML nor JSON.
    #[error("this is not valid YAML or JSON: {0}")]
    Syntax(String),
    /// It has nothing but comments and empty documents or lists.
    #[error("there is no Kubernetes object, only comments or empty documents")]
    Empty,
    /// A document is a text, a number or an array.
    #[error("this is not a Kubernetes object, but plain text or an array")]
    NotAnObject,
    /// A document lacks this field, or it is not a string.
    #[error("this is not a Kubernetes object that can be applied: it has no {0}")]
    Missing(&'static str),
    /// A document says twice, and differently, which object it is. kubectl would drop the first one.
    #[error("this object has two different kinds, names or namespaces")]
    Merged,
    /// It has placeholders of a template.
    #[error("this is a template whose {{{{ }}}} are not filled in")]
    Template,
    /// It holds a Secret.
    #[error("the manifest contains a Secret, and the site's log stores every manifest permanently")]
    Secret,
    /// A Secret with data is inside another object, where it cannot be sealed.
    #[error(
        "a Secret is inside this object, where it cannot be sealed, and the site's log stores every manifest permanently"
    )]
    EmbeddedSecret,
    /// A Secret has a value that the cluster would refuse.
    #[error("{0}")]
    InvalidSecret(SecretError),
    /// Its documents cannot be read one by one.
    #[error("the Secrets cannot be taken out of this manifest without changing its other objects")]
    Inseparable,
}

impl Problem {
    /// What to do about it.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Syntax(_) => "correct that line",
            Self::Merged => "separate objects by a line with ---",
            Self::Empty => "check what wrote the file; to remove an add-on: qb cluster addon remove --help",
            Self::NotAnObject => {
                "check that the file is the manifest itself, and not a web page or an error message"
            }
            Self::Missing("metadata.name") => {
                "give every object a name as a string; generateName is not supported"
            }
            Self::Missing(_) => {
                "every object needs apiVersion, kind and metadata.name; for values of a chart, pass the output of helm template"
            }
            Self::Template => "render it first, for example with helm template, and pass the output",
            Self::Secret => {
                "to have its Secrets sealed, set it with qb cluster addon set CLUSTER NAME -f FILE"
            }
            Self::EmbeddedSecret => {
                "make the Secret a document of its own, or create this object with qb kubectl"
            }
            Self::InvalidSecret(_) => "correct the manifest",
            Self::Inseparable => "remove directives such as %YAML, and separate objects by a line with ---",
        }
    }
}

/// Why a Secret cannot be sealed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// This field of the named Secret is not a map.
    #[error("in Secret {0}, {1} is not a map of keys to values")]
    NotAMap(String, &'static str),
    /// The value of this key is a number, a boolean or a collection.
    #[error("in Secret {0}, the value of {1} is not a string: put it in quotes")]
    NotText(String, String),
    /// The value of this key in `data` is not base64.
    #[error("in Secret {0}, the value of {1} is not base64: put plain text under stringData instead of data")]
    NotBase64(String, String),
}

/// A problem and its place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct ManifestError {
    /// The line, from 1. For a problem of a whole object, the line at which its document begins.
    pub line: usize,
    /// What is wrong.
    pub problem: Problem,
}

/// The documents of a text that is a sequence of JSON values, each with its first line; none if it is not.
fn json_documents(text: &str) -> Option<Vec<(usize, Value)>> {
    let (mut stream, mut all) = (serde_json::Deserializer::from_str(text).into_iter::<Value>(), Vec::new());
    loop {
        let start = text.len() - text.get(stream.byte_offset()..)?.trim_start().len();
        let Some(value) = stream.next() else { return Some(all) };
        all.push((text.get(..start)?.matches('\n').count() + 1, value.ok()?));
    }
}

/// The documents of a text, each with its first line.
fn documents(text: &str, dialect: Dialect) -> Result<Vec<(usize, Value)>, ManifestError> {
    let number = |line: u64| usize::try_from(line).unwrap_or(usize::MAX).max(1);
    let parsed: Result<Vec<Spanned<Value>>, _> = yaml::documents(text, dialect);
    let error = match parsed {
        Ok(all) => {
            return Ok(all.into_iter().map(|one| (number(one.referenced.line()), one.value)).collect());
        }
        Err(error) => error,
    };
    // Several JSON objects in a row are not YAML, but kubectl reads them.
    if let Some(all) = json_documents(text).filter(|all| all.len() > 1) {
        return Ok(all);
    }
    let line = yaml::line(&error);
    // A parser may notice a placeholder only in the line after it.
    let mut near = text.lines().enumerate().take(line).skip(line.saturating_sub(2));
    Err(match near.find(|(_, text)| text.contains("{{")) {
        Some((at, _)) => ManifestError { line: at + 1, problem: Problem::Template },
        None => {
            let parsers = || error.without_snippet().render_with_formatter(&UserMessageFormatter);
            let why = yaml::excess(&error).map_or_else(parsers, str::to_owned);
            ManifestError { line, problem: Problem::Syntax(why) }
        }
    })
}

/// The objects of a text, with lists replaced by their items. Of a repeated key the last value counts, as for kubectl:
/// charts often repeat a label.
pub(super) fn flattened(text: &str) -> Result<Vec<(usize, Value)>, ManifestError> {
    flattened_with(text, Dialect::Kubernetes)
}

fn flattened_with(text: &str, dialect: Dialect) -> Result<Vec<(usize, Value)>, ManifestError> {
    fn add(line: usize, mut value: Value, all: &mut Vec<(usize, Value)>) {
        let kind = value["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
        let api_version = value["apiVersion"].clone();
        let items = value.get_mut("items").and_then(Value::as_array_mut).filter(|_| kind.is_some());
        let Some(items) = items.map(std::mem::take) else {
            return all.extend((!value.is_null()).then_some((line, value)));
        };
        for mut item in items {
            // The items of a typed list, such as a SecretList, need not repeat their kind.
            if item.is_object() && item["kind"].is_null() && item["apiVersion"].is_null() {
                item["kind"] = kind.clone().into();
                item["apiVersion"] = api_version.clone();
            }
            add(line, item, all);
        }
    }
    let mut all = Vec::new();
    for (line, value) in documents(text, dialect)? {
        add(line, value, &mut all);
    }
    Ok(all)
}

/// Whether a value says that it is a Secret of the core API. Operators have kinds of that name, too.
pub(super) fn is_secret(value: &Value) -> bool {
    value["kind"] == "Secret" && !value["apiVersion"].as_str().is_some_and(|api| api.contains('/'))
}

/// Whether a Secret with data is anywhere inside a value, even as a manifest in a string. A reference has no data.
fn embeds_secret(value: &Value) -> bool {
    match value {
        Value::Object(fields) => {
            (is_secret(value) && (fields.contains_key("data") || fields.contains_key("stringData")))
                || fields.values().any(embeds_secret)
        }
        Value::Array(all) => all.iter().any(embeds_secret),
        Value::String(text) if text.contains("Secret") => flattened(text)
            .is_ok_and(|all| all.iter().any(|(_, inner)| !inner.is_string() && embeds_secret(inner))),
        _ => false,
    }
}

/// Whether an object is a Secret or contains one.
pub(crate) fn holds_secret(value: &Value) -> bool {
    is_secret(value) || embeds_secret(value)
}

/// The first string below `value`, which is the field `key`, that is an image with a placeholder or has one of Helm.
fn placeholder_below<'a>(key: &str, value: &'a Value) -> Option<&'a str> {
    match value {
        Value::Object(_) if key == "annotations" => None,
        Value::Object(fields) => fields.iter().find_map(|(key, value)| placeholder_below(key, value)),
        Value::Array(all) => all.iter().find_map(|value| placeholder_below(key, value)),
        Value::String(text) => {
            let mut inside = text.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
            inside.find(|inside| key == "image" || HELM_WORDS.iter().any(|word| inside.contains(word)))
        }
        _ => None,
    }
}

/// The inside of a placeholder that cannot be meant. ConfigMaps, annotations and custom resources often hold templates
/// for other programs, such as the rules of Prometheus.
fn placeholder<'a>(object: &Object, value: &'a Value) -> Option<&'a str> {
    let meta = &value["metadata"];
    let labels = meta["labels"].as_object().into_iter().flat_map(|labels| labels.values());
    let mut names = [&meta["name"], &meta["namespace"]].into_iter().chain(labels).filter_map(Value::as_str);
    let (_, kind) = object.group_kind();
    let is_checked = object.is_built_in() && !["ConfigMap", "CustomResourceDefinition"].contains(&kind);
    let in_name = names.find_map(|name| Some(name.split_once("{{")?.1));
    in_name.or_else(|| placeholder_below("", value).filter(|_| is_checked))
}

/// The objects that a manifest names; none if it cannot be parsed.
pub fn objects(text: &str) -> Option<Vec<Object>> {
    flattened(text).ok()?.iter().map(|(_, value)| Object::of(value).ok()).collect()
}

/// The lines of a manifest as an order can carry them. An order has no tabs or invisible characters, so a manifest with
/// any is written as JSON, where they are escaped. Lines that cannot be parsed stay, for [`check`] to explain.
pub fn signable(lines: &[String]) -> Vec<String> {
    let (own, _) = AddonSecrets::split(lines);
    let text = (!own.iter().all(|line| is_plain_text(line))).then(|| own.join("\n") + "\n");
    let Some(all) = text.filter(|text| check(text).is_ok()).and_then(|text| flattened(&text).ok()) else {
        return lines.to_vec();
    };
    [&yaml::to_lines(all.iter().map(|(_, value)| value)), &lines[own.len()..]].concat()
}

/// Checks that a text is a manifest that may be signed. Only a cluster can check kinds and their fields.
///
/// # Errors
/// The first problem, with its line.
pub fn check(text: &str) -> Result<(), ManifestError> {
    let all = flattened(text)?;
    if all.is_empty() {
        return Err(ManifestError { line: 1, problem: Problem::Empty });
    }
    let secret = all.iter().position(|(_, value)| holds_secret(value));
    check_objects(text, &all[..secret.unwrap_or(all.len())])?;
    secret.map_or(Ok(()), |at| Err(ManifestError { line: all[at].0, problem: Problem::Secret }))
}

/// The objects of an application's manifest, which may be empty or hold Secrets. The output of Helm `is_rendered`: it has
/// no placeholders, and Helm takes the last of two objects in one document, too.
pub(crate) fn read_large(text: &str, is_rendered: bool) -> Result<Vec<Value>, ManifestError> {
    let all = flattened(text)?;
    if is_rendered {
        all.iter().try_for_each(|(line, value)| identify(*line, value).map(drop))?;
    } else {
        check_objects(text, &all)?;
    }
    Ok(all.into_iter().map(|(_, value)| value).collect())
}

fn identify(line: usize, value: &Value) -> Result<Object, ManifestError> {
    let problem = |field| if value.is_object() { Problem::Missing(field) } else { Problem::NotAnObject };
    Object::of(value).map_err(|field| ManifestError { line, problem: problem(field) })
}

/// Checks the first objects of a text, each with its line.
pub(super) fn check_objects(text: &str, all: &[(usize, Value)]) -> Result<(), ManifestError> {
    let by_first_keys = flattened_with(text, Dialect::FirstKeys)?;
    for (at, (line, value)) in all.iter().enumerate() {
        let fail = |problem| ManifestError { line: *line, problem };
        let object = identify(*line, value)?;
        if by_first_keys.get(at).is_none_or(|(_, first)| Object::of(first).as_ref() != Ok(&object)) {
            return Err(fail(Problem::Merged));
        }
        if let Some(inside) = placeholder(&object, value) {
            let wanted = ["{{", inside].concat();
            let below = text.lines().skip(line - 1).position(|text| text.contains(&wanted));
            return Err(ManifestError { line: line + below.unwrap_or(0), problem: Problem::Template });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n";
    const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\nspec:\n  containers:\n  - name: c\n";
    const JSON: &str = r#"{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}}"#;

    #[track_caller]
    fn refused(text: &str, line: usize, problem: Problem) {
        assert_eq!(check(text), Err(ManifestError { line, problem }), "{text}");
    }

    #[test]
    fn a_tab_stays_in_its_value_and_leaves_the_lines() {
        let lines = |text: &str| Vec::from_iter(text.lines().map(str::to_owned));
        let signed = signable(&lines(&format!("{MAP}data:\n  conf: |\n    a {{\n    \tb;\n")));
        assert_eq!(qb_model::validate::manifest(&signed), Ok(()));
        assert_eq!(flattened(&signed.join("\n")).unwrap()[0].1["data"]["conf"], "a {\n\tb;\n");
        for kept in [format!("# a comment\n{MAP}"), format!("{MAP}\tdata: a")] {
            assert_eq!(signable(&lines(&kept)), lines(&kept));
        }
    }

    #[test]
    fn files_that_are_not_manifests_are_refused_with_their_line() {
        refused("<html><body>404: Not Found</body></html>\n", 1, Problem::Missing("apiVersion"));
        refused("Not Found\n", 1, Problem::NotAnObject);
        refused("# values\nreplicaCount: 3\nimage:\n  tag: x\n", 2, Problem::Missing("apiVersion"));
        refused("---\n# Source: x\n---\n", 1, Problem::Empty);
        refused("{apiVersion: v1, kind: List, items: []}", 1, Problem::Empty);
        refused(&format!("{MAP}---\napiVersion: v1\nmetadata: {{name: b}}"), 6, Problem::Missing("kind"));
        refused(&MAP.replace("name", "generateName"), 1, Problem::Missing("metadata.name"));
        refused(&format!("{JSON}\n\n{{}}"), 3, Problem::Missing("apiVersion"));
        // Without --- between them, kubectl would silently drop the first object.
        refused(&format!("{POD}---\n{MAP}{POD}"), 9, Problem::Merged);
        refused(&format!("{}{MAP}", MAP.replace("ConfigMap", "Secret")), 1, Problem::Merged);
    }

    #[test]
    fn unrendered_templates_are_refused() {
        refused(&format!("{{{{- if .Values.on }}}}\n{MAP}{{{{- end }}}}\n"), 1, Problem::Template);
        for name in ["{{ .Release.Name }}", "{{ name }}-web", "\"{{ name }}\"", "web-{{ name }}"] {
            refused(&MAP.replace("name: a", &format!("name: {name}")), 4, Problem::Template);
        }
        for field in ["image: web:{{ tag }}", "image: {{ image }}", "args: ['--at={{ .Values.at }}']"] {
            refused(&format!("{POD}    {field}\n"), 8, Problem::Template);
        }
    }

    #[test]
    fn a_secret_is_found_however_it_is_written() {
        for text in [
            "apiVersion: v1\nkind: &k Secret\nmetadata:\n  name: a\nstringData: {k: invented}",
            "x: &k Secret\nkind: *k",
            "<<: {kind: Secret}\napiVersion: v1",
            "kind: !!str Secret # pull key",
            "kind: >-\n  Secret",
            r#"{"apiVersion": "v1", "\u006bind": "S\u0065cret"}"#,
            "{kind: List, items: [{kind: List, items: [{apiVersion: v1, kind: Secret}]}]}",
            "{apiVersion: v1, kind: SecretList, items: [{metadata: {name: a}}]}",
            "{apiVersion: a.example/v1, kind: Template, objects: [{kind: Secret, data: {}}]}",
            &format!("{MAP}data:\n  inner: |\n    kind: Secret\n    stringData: {{k: invented}}\n"),
        ] {
            refused(text, 1, Problem::Secret);
        }
        refused(&format!("{MAP}---\nkind: Secret\n"), 6, Problem::Secret);
    }

    #[test]
    fn what_kubectl_applies_is_accepted() {
        let custom = |kind: &str, spec: &str| {
            format!("apiVersion: a.example/v1\nkind: {kind}\nmetadata: {{name: a}}\nspec:\n  {spec}\n")
        };
        for (text, count) in [
            (format!("---\n# a comment\n---\n{MAP}---\n{POD}---\n"), 2),
            (format!("{JSON}\n{JSON}\n"), 2),
            (format!("{MAP}  labels:\n    app: a\n    app: b\n  name: a\n"), 1),
            (format!("{POD}    args: [\n      a,\n    ]\n"), 1),
            (format!(r#"{{"apiVersion": "v1", "kind": "List", "items": [{JSON}]}}"#), 1),
            (
                format!(
                    "{MAP}data:\n  9000: a/b:80\n  on: x\n  note: Secret\n  page: '{{{{ .Values.a }}}}'\n"
                ),
                1,
            ),
            (format!("{POD}    args: ['--format={{{{ .Name }}}}']\n"), 1),
            (custom("Gateway", "certificateRefs:\n  - kind: Secret\n    name: web-tls"), 1),
            (custom("PrometheusRule", "summary: '{{ $labels.instance }} is down'"), 1),
            (custom("Secret", "region: north"), 1),
            (custom("AllowList", "items: [a]"), 1),
        ] {
            assert_eq!((check(&text), objects(&text).map(|all| all.len())), (Ok(()), Some(count)), "{text}");
        }
    }
}

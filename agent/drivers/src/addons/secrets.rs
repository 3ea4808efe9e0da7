//! The Secrets of an add-on: how they are taken out of a manifest, encrypted as one JSON array, and applied. No error
//! quotes a value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qb_model::action::AddonSecrets;
use qb_model::ids::Name;
use serde_json::{Map, Value, json};

use super::manifest::{self, ManifestError, Problem, SecretError, is_secret};
use super::{ADDON_LABEL, Object};

/// The field manager that applies them. Under kubectl's own, the API server would update an annotation with the values.
pub const FIELD_MANAGER: &str = "kubectl-qb-sealed";
/// The annotation of a Secret that was sealed.
const SEALED: &str = "qb.io/sealed";
/// The annotation in which `kubectl apply` keeps a copy of an object. An exported Secret has it.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// What the API server adds to `metadata`, and refuses or compares when it comes back.
const SERVER_FIELDS: [&str; 4] = ["creationTimestamp", "managedFields", "resourceVersion", "uid"];

/// `NAMESPACE/NAME`, or `NAME` if it has no namespace.
pub fn name(secret: &Value) -> String {
    let part = |field: &str| secret["metadata"][field].as_str().unwrap_or_default();
    match part("namespace") {
        "" => part("name").to_owned(),
        namespace => format!("{namespace}/{}", part("name")),
    }
}

/// The Secret with all values in `data`, so that a key that leaves the manifest leaves the cluster, too.
///
/// # Errors
/// A value is not text, or not base64 where it must be.
pub fn normalized(secret: &Value) -> Result<Value, SecretError> {
    let (mut fields, mut data) = (secret.as_object().cloned().unwrap_or_default(), Map::new());
    for field in ["data", "stringData"] {
        let values = match fields.remove(field) {
            None | Some(Value::Null) => continue,
            Some(Value::Object(values)) => values,
            Some(_) => return Err(SecretError::NotAMap(name(secret), field)),
        };
        for (key, value) in values {
            let text = value.as_str().or(value.is_null().then_some(""));
            let text = text.ok_or_else(|| SecretError::NotText(name(secret), key.clone()))?;
            let encoded = if field == "data" { text.replace(['\r', '\n'], "") } else { BASE64.encode(text) };
            if BASE64.decode(&encoded).is_err() {
                return Err(SecretError::NotBase64(name(secret), key));
            }
            data.insert(key, encoded.into());
        }
    }
    if !data.is_empty() {
        fields.insert("data".to_owned(), data.into());
    }
    if let Some(meta) = fields.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.retain(|field, _| !SERVER_FIELDS.contains(&field.as_str()));
        if let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.remove(LAST_APPLIED);
        }
    }
    Ok(fields.into())
}

/// The data that is encrypted.
///
/// # Errors
/// The first value that the cluster would refuse.
pub fn to_data(secrets: &[Value]) -> Result<Vec<u8>, SecretError> {
    let all: Value = secrets.iter().map(normalized).collect::<Result<_, _>>()?;
    Ok(all.to_string().into_bytes())
}

/// The Secrets in decrypted data, with the add-on's label and the mark of [`is_sealed`]. None if it has anything else:
/// the other signers of an order have not seen it.
pub fn from_data(data: &[u8], addon: &Name) -> Option<Vec<Value>> {
    let marked = |secret: &Value| {
        Object::of(secret).ok().filter(|_| is_secret(secret))?;
        let mut secret = normalized(secret).ok()?;
        let meta = secret.get_mut("metadata")?.as_object_mut()?;
        for (field, key, value) in [("labels", ADDON_LABEL, addon.as_str()), ("annotations", SEALED, "true")]
        {
            let all = meta.entry(field).or_insert(Value::Null);
            if all.is_null() {
                *all = json!({});
            }
            all.as_object_mut()?.insert(key.to_owned(), value.into());
        }
        Some(secret)
    };
    serde_json::from_slice::<Vec<Value>>(data).ok()?.iter().map(marked).collect()
}

/// Whether an object comes from [`from_data`].
pub fn is_sealed(object: &Value) -> bool {
    is_secret(object) && object["metadata"]["annotations"][SEALED] == "true"
}

/// Whether an object must exist before Secrets are created. Kubernetes deletes the token of a missing ServiceAccount.
pub fn comes_first(object: &Value) -> bool {
    object["apiVersion"] == "v1" && (object["kind"] == "Namespace" || object["kind"] == "ServiceAccount")
}

/// Why the cluster has refused a Secret, and the remedy. kubectl's output only chooses among fixed texts.
pub fn refusal(output: &str) -> (&'static str, &'static str) {
    let has = |words: &str| output.contains(words);
    if has("namespaces \"") && has("not found") {
        ("its namespace does not exist", "add the Namespace to the manifest, or create it; it is tried again")
    } else if has("being terminated") {
        ("its namespace is being deleted", "it is tried again")
    } else if has("field is immutable") {
        (
            "it exists with another type, or is immutable",
            "give it another name in the manifest, or delete it with kubectl; it is tried again",
        )
    } else if has("Required value") {
        (
            "it lacks a key or an annotation that its type requires",
            "correct the manifest and set the add-on again",
        )
    } else {
        (
            "kubectl failed, and its message is not shown because it may quote values",
            "to see it: qb kubectl CLUSTER -- apply --dry-run=server -f FILE; it is tried again",
        )
    }
}

/// The objects that the signed lines of an add-on name, sealed Secrets included; none if they cannot be parsed.
pub fn signed_objects(lines: &[String]) -> Option<Vec<Object>> {
    let (plain, sealed) = AddonSecrets::split(lines);
    let secrets = sealed.into_iter().flat_map(|sealed| sealed.names).map(|name| {
        let (namespace, name) = name.split_once('/').map_or((None, &*name), |(one, name)| (Some(one), name));
        let (api_version, kind) = ("v1".to_owned(), "Secret".to_owned());
        Object { api_version, kind, namespace: namespace.map(str::to_owned), name: name.to_owned() }
    });
    Some(manifest::objects(&plain.join("\n"))?.into_iter().chain(secrets).collect())
}

/// A manifest, divided into what may be logged and what is sealed. It has no `Debug`, which would print values.
pub struct Split {
    /// Its lines without the Secrets; none if it has nothing else. Documents without a Secret keep their text.
    pub lines: Vec<String>,
    /// Its Secrets.
    pub secrets: Vec<Value>,
}

/// Checks a manifest as [`manifest::check`] does, and takes its Secrets out.
///
/// # Errors
/// The first problem, with its line.
pub fn split(text: &str) -> Result<Split, ManifestError> {
    let all = manifest::flattened(text)?;
    let lines: Vec<&str> = text.lines().collect();
    if !all.iter().any(|(_, value)| manifest::holds_secret(value)) {
        manifest::check(text)?;
        return Ok(Split { lines: lines.into_iter().map(str::to_owned).collect(), secrets: Vec::new() });
    }
    manifest::check_objects(text, &all)?;
    let (mut secrets, mut others) = (Vec::new(), Vec::new());
    for (line, value) in all {
        let fail = |problem| ManifestError { line, problem };
        if is_secret(&value) {
            secrets.push(normalized(&value).map_err(|error| fail(Problem::InvalidSecret(error)))?);
        } else if manifest::holds_secret(&value) {
            return Err(fail(Problem::EmbeddedSecret));
        } else {
            others.push(value);
        }
    }
    let mut kept = Vec::new();
    if !others.is_empty() {
        // In YAML, such a line begins a document even inside a block of text.
        let begins = |line: &str| line.strip_prefix("---").is_some_and(|rest| !rest.starts_with(|c| c > ' '));
        for document in lines.chunk_by(|_, next| !begins(next)) {
            kept.extend(without_secrets(document));
        }
    }
    let again = manifest::flattened(&(kept.join("\n") + "\n")).unwrap_or_default();
    if !again.into_iter().map(|(_, value)| value).eq(others) {
        return Err(ManifestError { line: 1, problem: Problem::Inseparable });
    }
    Ok(Split { lines: kept, secrets })
}

/// The lines of a document. If it has Secrets, its other objects are written as JSON.
fn without_secrets(document: &[&str]) -> Vec<String> {
    // What cannot be parsed alone is left out, and the caller notices if an object is missing.
    let Ok(objects) = manifest::flattened(&(document.join("\n") + "\n")) else { return Vec::new() };
    if !objects.iter().any(|(_, value)| is_secret(value)) {
        return document.iter().map(|&line| line.to_owned()).collect();
    }
    let others = objects.iter().filter(|(_, value)| !is_secret(value));
    others.flat_map(|(_, value)| ["---".to_owned(), value.to_string()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str =
        "# kept\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\ndata:\n  text: |\n    ---\n";
    const SECRET: &str =
        "apiVersion: v1\nkind: &k Secret\nmetadata:\n  name: db\nstringData:\n  password: invented\n";

    fn problem(text: &str) -> (usize, Problem) {
        let error = split(text).err().unwrap();
        assert!(!error.to_string().contains("invented") && !error.to_string().contains("4711"), "{error}");
        (error.line, error.problem)
    }

    #[test]
    fn secrets_leave_the_manifest_and_other_documents_keep_their_text() {
        let secret = r#"{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": {"password": "aW52ZW50ZWQ="}}"#;
        let map = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}"#;
        for (text, rest) in [
            (SECRET.to_owned(), String::new()),
            (format!("# only a comment\n---\n{SECRET}"), String::new()),
            (format!("{MAP}---\n{SECRET}"), MAP.to_owned()),
            (format!("{SECRET}--- # next\n{MAP}"), format!("--- # next\n{MAP}")),
            (format!("{MAP}--- {secret}\n"), MAP.to_owned()),
            (format!("{secret}\n{map}\n"), format!("---\n{map}\n")),
            (format!("{{apiVersion: v1, kind: List, items: [{secret}, {map}]}}\n"), format!("---\n{map}\n")),
        ] {
            let split = split(&text).unwrap();
            assert_eq!(split.lines, Vec::from_iter(rest.lines()), "{text}");
            assert_eq!(split.secrets, [serde_json::from_str::<Value>(secret).unwrap()], "{text}");
        }
        assert_eq!(split(MAP).unwrap().lines, Vec::from_iter(MAP.lines()));
    }

    #[test]
    fn what_cannot_be_sealed_is_refused_without_its_values() {
        let invalid = |error| (1, Problem::InvalidSecret(error));
        let (db, key) = (|| "db".to_owned(), || "password".to_owned());
        assert_eq!(problem(&SECRET.replace("invented", "4711")), invalid(SecretError::NotText(db(), key())));
        let as_data = SECRET.replace("stringData", "data").replace("invented", "invented!");
        assert_eq!(problem(&as_data), invalid(SecretError::NotBase64(db(), key())));
        assert_eq!(
            problem(&SECRET.replace("\n  password:", "")),
            invalid(SecretError::NotAMap(db(), "stringData"))
        );
        assert_eq!(
            problem(&SECRET.replace("name: db", "labels: {}")),
            (1, Problem::Missing("metadata.name"))
        );
        assert_eq!(problem(&format!("{SECRET}{MAP}")), (1, Problem::Merged));
        let inside = format!("{SECRET}---\n{MAP}    kind: Secret\n    stringData: {{k: invented}}\n");
        assert_eq!(problem(&inside).1, Problem::EmbeddedSecret);
        assert!(matches!(problem(&SECRET.replace("invented", "\"invented")).1, Problem::Syntax(_)));
    }

    #[test]
    fn opened_data_holds_only_secrets_and_no_copy_of_their_values() {
        let addon = "shop".parse().unwrap();
        let exported = json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": "b2xk", "b": null}, "stringData": {"a": "new"},
            "metadata": {"name": "db", "uid": "7", "labels": null, "annotations": {LAST_APPLIED: "old"}}});
        let opened = from_data(&to_data(&[exported]).unwrap(), &addon).unwrap();
        let expected = json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": "bmV3", "b": ""},
            "metadata": {"name": "db", "labels": {ADDON_LABEL: "shop"}, "annotations": {SEALED: "true"}}});
        assert!(opened == [expected] && is_sealed(&opened[0]));
        for data in [
            r#"[{"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "a"}}]"#,
            r#"[{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a", "labels": 7}}]"#,
            r#"[{"apiVersion": "v1", "kind": "Secret", "metadata": "a"}]"#,
            "[7]",
            "{}",
            "",
        ] {
            assert_eq!(from_data(data.as_bytes(), &addon), None, "{data}");
        }
    }
}

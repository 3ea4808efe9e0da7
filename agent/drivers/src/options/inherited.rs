//! Keys for Secrets that qb did not make: the file of an API server's `--encryption-provider-config`, as adopted clusters
//! have it.
//!
//! A backup holds them as the last line of its `sa.key`, which Kubernetes ignores. A cluster that begins with that backup
//! keeps the line, so the keys reach every control plane node that joins. Each of these writes them to [`PATH`].

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The API server's flag, without its hyphens.
pub const FLAG: &str = "encryption-provider-config";
/// The file that the flag names, unless the option `encrypt-secrets` has been set.
pub const PATH: &str = "/etc/kubernetes/pki/inherited-encryption.json";
/// That file's name in its folder.
pub const NAME: &str = "inherited-encryption.json";
/// Begins the line. Stored files depend on its wording.
const MARK: &str = "# qb: inherited encryption ";
/// Bytes of the keys as JSON, about a dozen of them: `sa.key` must fit into a join secret.
const MOST_BYTES: usize = 1024;

/// What a backup has of such a file. It holds keys, and so cannot be printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Inherited {
    /// The file's list `resources`.
    Resources(Vec<Value>),
    /// Why it has no keys, as words that follow "because".
    Missing(String),
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Splits `sa.key` into what comes before the line, and the rest of the line.
pub(super) fn split(sa_key: &str) -> (&str, Option<&str>) {
    sa_key.split_once(MARK).map_or((sa_key, None), |(before, line)| (before, Some(line)))
}

/// The whole `EncryptionConfiguration` with this list.
pub(super) fn configuration(resources: &[Value]) -> Value {
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
}

impl Inherited {
    /// Reads an `EncryptionConfiguration`, in YAML or JSON.
    pub fn parse(text: &str) -> Self {
        // The parser's error could quote a key.
        let file = crate::yaml::single(text).unwrap_or_default();
        let resources = list(&file["resources"]);
        let providers = || resources.iter().flat_map(|entry| list(&entry["providers"]));
        let why = if providers().next().is_none() {
            "the API server's encryption configuration is damaged"
        } else if providers().any(|provider| provider["kms"].is_object()) {
            "a KMS provider holds them"
        } else if file["resources"].to_string().len() > MOST_BYTES {
            "they take more than 1 KiB as JSON, which fits only without the keys that are no longer used"
        } else {
            return Self::Resources(resources.to_vec());
        };
        Self::Missing(why.to_owned())
    }

    /// What the text of `sa.key` holds; none if it has no such line.
    pub fn of(sa_key: &str) -> Option<Self> {
        let damaged = |_| Self::Missing("their line in sa.key is damaged".to_owned());
        split(sa_key).1.map(|line| serde_json::from_str(line).unwrap_or_else(damaged))
    }

    /// The text of `sa.key` with this as its last line, instead of an earlier one.
    pub fn added_to(&self, sa_key: &str) -> String {
        format!("{}\n{MARK}{}\n", split(sa_key).0.trim_end(), json!(self))
    }

    /// The text of [`PATH`].
    ///
    /// # Errors
    /// Why there are no keys.
    pub fn file(&self) -> Result<String, &str> {
        match self {
            Self::Resources(resources) => Ok(format!("{:#}\n", configuration(resources))),
            Self::Missing(why) => Err(why),
        }
    }

    /// The providers for Secrets in their order, and the entries for all other resources.
    pub(super) fn divide(&self) -> (Vec<Value>, Vec<Value>) {
        let (mut providers, mut others) = (Vec::new(), Vec::new());
        let Self::Resources(resources) = self else { return (providers, others) };
        for entry in resources {
            let names = list(&entry["resources"]);
            if names.iter().any(|name| ["secrets", "*.", "*.*"].iter().any(|one| name == one)) {
                providers.extend_from_slice(list(&entry["providers"]));
            }
            let rest = Vec::from_iter(names.iter().filter(|name| *name != "secrets"));
            others.extend(
                (!rest.is_empty()).then(|| json!({"resources": rest, "providers": entry["providers"]})),
            );
        }
        (providers, others)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::options::Published;
    use crate::options::keyring::Keyring;

    /// With the kind of Kubernetes 1.7, which kubespray has long written.
    const THEIRS: &str = "kind: EncryptionConfig\napiVersion: v1\nresources:\n- resources: [secrets, configmaps]\n  \
        providers:\n  - aescbc: {keys: [{name: key, secret: c2VjcmV0}]}\n  - identity: {}\n";

    #[test]
    fn keys_that_cannot_be_carried_are_missing_with_a_reason() {
        for (text, reason) in [
            (THEIRS.replace("identity: {}", "kms: {name: vault}"), "KMS"),
            (THEIRS.replace("c2VjcmV0", &"a".repeat(MOST_BYTES)), "more than 1 KiB"),
            (THEIRS.replace("]}", ""), "damaged"),
            ("[1]".to_owned(), "damaged"),
        ] {
            let carried = Inherited::of(&Inherited::parse(&text).added_to("key\n")).unwrap();
            assert!(carried.file().unwrap_err().contains(reason), "{reason}");
        }
        assert!(Inherited::of("key\n").is_none());
        assert!(Inherited::of(&format!("key\n{MARK}{{")).unwrap().file().is_err());
    }

    #[test]
    fn the_line_changes_no_key_of_qb_and_outlasts_rotations() {
        let theirs = Inherited::parse(THEIRS);
        let file = theirs.added_to("seed\n");
        // Backups depend on this line.
        assert!(file.starts_with("seed\n# qb: inherited encryption {\"resources\":[{"), "{file}");
        assert_eq!(theirs.added_to(&file), file);
        assert_eq!(Keyring::parse(&file).unwrap().key(1), Keyring::parse("seed\n").unwrap().key(1));
        let trusting = Keyring::parse(&file).unwrap().trusting("new\n", (1, 1));
        let switched = Keyring::parse(&trusting).unwrap().switched("new\n", (1, 1));
        assert_eq!(Keyring::parse(&switched).unwrap().switched("new\n", (1, 1)), switched);
        assert_eq!(Inherited::of(&switched).unwrap().file(), theirs.file());
        assert!(theirs.file().unwrap().contains("EncryptionConfiguration") && PATH.ends_with(NAME));
    }

    #[test]
    fn they_still_read_once_qb_encrypts() {
        for (names, write_key, order, others) in [
            ("secrets, configmaps", 0, "aescbc identity secretbox", json!(["configmaps"])),
            ("secrets", 1, "secretbox aescbc identity", Value::Null),
            ("'*.*'", 1, "secretbox aescbc identity", json!(["*.*"])),
            ("configmaps", 0, "identity secretbox", json!(["configmaps"])),
        ] {
            let sa_key = Inherited::parse(&THEIRS.replace("secrets, configmaps", names)).added_to("seed");
            let published = Published { read_keys: 1, write_key, ..Published::default() };
            let files = published.files(&Keyring::parse(&sa_key).unwrap());
            let file: Value = serde_json::from_str(&files[0].1).unwrap();
            let providers = list(&file["resources"][0]["providers"]).iter();
            let kinds = providers.flat_map(|one| one.as_object().unwrap().keys().map(String::as_str));
            assert_eq!(Vec::from_iter(kinds).join(" "), order, "{names}");
            assert_eq!(file["resources"][1]["resources"], others, "{names}");

            let server = format!(
                "spec: {{volumes: [], containers: [{{volumeMounts: [], command: [kube-apiserver, --{FLAG}={PATH}]}}]}}"
            );
            assert_eq!(published.locks_out(&server), write_key > 0);
            let changed = published.manifest("kube-apiserver", &server).unwrap().unwrap();
            assert!(!changed.contains(PATH) && !published.locks_out(&changed), "{changed}");
        }
    }
}

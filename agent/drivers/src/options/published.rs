//! How far a cluster has come with its options. It is kept in the cluster's own store, so a restored store says which keys
//! its data needs. It is not signed: nodes apply only what [`Published::for_node`] makes of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{ENCRYPT, KEY, OPTIONS, Options};

/// The highest number of a key for Secrets.
const LAST_KEY: u32 = 999;

/// The options of a cluster, as its nodes are to apply them now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Published {
    /// The values.
    pub options: Options,
    /// The names of all options that were ever set. Flags and fields of others are left as people set them by hand.
    pub managed: BTreeSet<String>,
    /// API servers can read Secrets with the keys from 1 to this one. It never falls: backups hold the older ones.
    pub read_keys: u32,
    /// They write Secrets with this key; 0 for plain text.
    pub write_key: u32,
}

impl Published {
    /// Reads the text of the ConfigMap; none if qb cannot have written it.
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str::<Self>(text)
            .ok()
            .filter(|read| read.write_key <= read.read_keys && read.read_keys <= LAST_KEY)
    }

    /// What a node applies while this is published. Values come only from `signed`, which the node has verified, or stay
    /// as it has `applied` them. `was_signed` says whether a verified intent ever named an option. `is_rewriting` says
    /// that stored Secrets may have any of the keys.
    #[must_use]
    pub fn for_node(
        &self,
        signed: Option<&Options>,
        was_signed: impl Fn(&str) -> bool,
        applied: Option<&Self>,
        is_rewriting: bool,
    ) -> Self {
        let mut own = applied.cloned().unwrap_or_default();
        let is_signed = signed == Some(&self.options);
        // A store from a backup may need keys that no order of this site names.
        if is_signed || is_rewriting || self.write_key > own.read_keys {
            own.read_keys = own.read_keys.max(self.read_keys);
        }
        let is_ordered =
            self.write_key == Self::wanted_key(&self.options) && (self.write_key > 0 || was_signed(ENCRYPT));
        if applied.is_none() || (is_signed && is_ordered) {
            own.write_key = self.write_key;
        }
        if is_signed {
            own.options.clone_from(&self.options);
            // An attempt that failed half way may have left the flag of an option that was reset since.
            let known = OPTIONS.iter().map(|row| row.name);
            let reset = known.filter(|name| self.managed.contains(*name) && was_signed(name));
            own.managed.extend(reset.map(str::to_owned).chain(self.options.keys().cloned()));
        }
        own
    }

    /// What a control plane node publishes after this, given what it has `applied` itself. Only an intent that names
    /// `encrypt-secrets` ends encryption: the options of a new site say nothing about the store of an adopted backup.
    #[must_use]
    pub fn step(
        &self,
        options: &Options,
        was_signed: impl Fn(&str) -> bool,
        applied: Option<&Self>,
        is_applied: bool,
    ) -> Self {
        let own = applied.cloned().unwrap_or_default();
        let mut next = self.with_keys_of(&own, options).next(options, is_applied);
        if Self::wanted_key(options) == 0 && !was_signed(ENCRYPT) {
            next.write_key = applied.unwrap_or(self).write_key;
        }
        next
    }

    /// The names of the options that the store has and nobody signed in this site. Their values are not returned, since
    /// whoever may write the ConfigMap chooses them.
    pub fn unsigned(&self, signed: Option<&Options>, was_signed: impl Fn(&str) -> bool) -> Vec<&'static str> {
        let is_unsigned = |name: &&str| match signed {
            None => self.options.contains_key(*name),
            Some(signed) => {
                matches!((*name, self.write_key), (ENCRYPT, 1..) | (KEY, 2..))
                    && Self::wanted_key(signed) == 0
                    && !was_signed(ENCRYPT)
            }
        };
        OPTIONS.iter().map(|row| row.name).filter(is_unsigned).collect()
    }

    /// Adds what a control plane node has `applied`, which a restored or overwritten ConfigMap lacks. If that node writes
    /// with the key that `options` want, all API servers have learned to read it.
    #[must_use]
    pub fn with_keys_of(&self, applied: &Self, options: &Options) -> Self {
        let is_reached = applied.write_key > 0 && applied.write_key == Self::wanted_key(options);
        let write_key = if is_reached { applied.write_key } else { self.write_key };
        Self { read_keys: self.read_keys.max(applied.read_keys), write_key, ..self.clone() }
    }

    /// The key that these options want Secrets written with; 0 for none.
    pub fn wanted_key(options: &Options) -> u32 {
        match options.get(ENCRYPT).map(String::as_str) {
            Some("on") => options.get(KEY).and_then(|key| key.parse().ok()).unwrap_or(1),
            _ => 0,
        }
    }

    /// What is published next on the way to `options`. No API server writes with a key before all can read it, which they
    /// can once this is `is_applied` everywhere.
    #[must_use]
    pub fn next(&self, options: &Options, is_applied: bool) -> Self {
        let wanted = Self::wanted_key(options);
        Self {
            options: options.clone(),
            managed: self.managed.iter().chain(options.keys()).cloned().collect(),
            read_keys: self.read_keys.max(wanted),
            write_key: if is_applied && wanted <= self.read_keys { wanted } else { self.write_key },
        }
    }

    /// A short text that differs whenever this does. A node that has applied it carries that as an annotation.
    pub fn mark(&self) -> String {
        let digest = Sha256::digest(serde_json::to_vec(self).unwrap_or_default());
        digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> Options {
        text.split(' ')
            .filter_map(|one| one.split_once('='))
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect()
    }

    fn published(text: &str, read_keys: u32, write_key: u32) -> Published {
        Published {
            managed: options(text).into_keys().collect(),
            options: options(text),
            read_keys,
            write_key,
        }
    }

    #[test]
    fn a_forged_config_map_changes_nothing() {
        let text = "audit-log=on encrypt-secrets=on secrets-key=2";
        let applied = published(text, 2, 2);
        for forged in [
            Published::default(),
            published("audit-log=off registry.mirror=http://a.example", 3, 0),
            published(text, 0, 0),
            published(text, 2, 1),
            Published {
                managed: ["pod-security".to_owned(), "unknown".to_owned()].into(),
                ..applied.clone()
            },
        ] {
            // Without signed options, as after an upgrade of qb while the agent is stopped.
            for signed in [Some(&applied.options), None] {
                assert_eq!(forged.for_node(signed, |_| false, Some(&applied), false), applied, "{forged:?}");
            }
            let repaired = forged.with_keys_of(&applied, &applied.options).next(&applied.options, false);
            assert_eq!((repaired.write_key, &repaired.options), (2, &applied.options));
        }
        assert_eq!(
            [r#"{"read_keys":1000}"#, r#"{"write_key":1}"#, "{"].map(Published::parse),
            [None, None, None]
        );
    }

    #[test]
    fn nodes_follow_each_step_of_a_signed_change() {
        let (mut map, mut applied) = (Published::default(), Published::default());
        for text in ["profiling=off", "encrypt-secrets=on", "encrypt-secrets=on secrets-key=2", ""] {
            let signed = options(text);
            assert_eq!(
                map.for_node(Some(&signed), |_| true, Some(&applied), false),
                applied,
                "not published yet"
            );
            for _ in 0..2 {
                map = map.with_keys_of(&applied, &signed).next(&signed, true);
                assert!(map.write_key <= applied.read_keys, "{map:?}");
                applied = map.for_node(Some(&signed), |_| true, Some(&applied), false);
                assert_eq!(applied, map);
                assert_eq!(map.for_node(Some(&signed), |_| true, None, false), map, "a node that joins");
            }
            assert_eq!(applied.write_key, Published::wanted_key(&signed));
        }
    }

    #[test]
    fn an_adopted_store_stays_encrypted_until_an_intent_names_the_option() {
        let restored = published("audit-log=on encrypt-secrets=on secrets-key=2", 2, 2);
        assert_eq!(restored.unsigned(None, |_| false), ["audit-log", ENCRYPT, KEY]);
        let cases: [(&str, u32, &[&str]); 3] = [
            ("kubelet.maxPods=50", 2, &[ENCRYPT, KEY]),
            ("encrypt-secrets=on secrets-key=2", 2, &[]),
            ("encrypt-secrets=off", 0, &[]),
        ];
        for (text, key, unsigned) in cases {
            let signed = options(text);
            let was_signed = |name: &str| signed.contains_key(name);
            for mut applied in [None, Some(restored.for_node(None, |_| false, None, false))] {
                let mut map = restored.clone();
                for _ in 0..2 {
                    map = map.step(&signed, was_signed, applied.as_ref(), true);
                    let own = map.for_node(Some(&signed), was_signed, applied.as_ref(), false);
                    assert_eq!((map.write_key, own.write_key, &own.options), (key, key, &signed), "{text}");
                    applied = Some(own);
                }
                assert_eq!(map.unsigned(Some(&signed), was_signed), unsigned, "{text}");
                let forged = Published { write_key: 0, ..map };
                assert_eq!(
                    forged.for_node(Some(&signed), was_signed, applied.as_ref(), false).write_key,
                    key,
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn a_backup_in_another_site_brings_its_keys_and_no_options() {
        for (write_key, is_rewriting) in [(2, false), (0, true)] {
            let restored = published("registry.mirror=http://a.example", 2, write_key);
            assert_eq!(restored.for_node(None, |_| false, None, is_rewriting), published("", 2, write_key));
        }
    }
}

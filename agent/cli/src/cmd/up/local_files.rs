//! Deletes the keys and files that this computer has of a site, for `qb down`. What `qb` did not make for that site
//! stays, and so does what another site uses.

use std::path::{Path, PathBuf};

use qb_model::charter::Charter;
use qb_model::{Name, SiteId};
use serde::{Deserialize, Serialize};

use crate::context::CurrentSite;
use crate::error::CliError;
use crate::local::config::{self, Config, Paths};
use crate::local::enrolment::read_charter;
use crate::local::files;
use crate::local::fleets::{self, FleetConfig};
use crate::local::keyfile::KeyFile;

/// The longest time between making a site's keys and issuing its charter, in milliseconds.
const CREATION_MS: u64 = 60_000;

/// The record that a site's deletion was confirmed. Without it, a site that this machine does not belong to cannot be
/// told from one that runs on other machines.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Deletion {
    /// The site.
    pub site: SiteId,
    /// Whether the administrator's key stays, because it may be the only one that opens backups at targets.
    pub keep_admin_key: bool,
}

impl Deletion {
    /// Writes the record.
    pub(super) fn write(&self, paths: &Paths, name: &Name) -> Result<(), CliError> {
        // An id and a flag always serialize.
        files::write(&paths.deletion(name), &serde_json::to_vec(self).unwrap_or_default(), 0o600, false)
    }

    /// The record of this very site; none if its deletion was not confirmed.
    pub(super) fn read(paths: &Paths, site: &CurrentSite) -> Option<Self> {
        let bytes = files::read(&paths.deletion(&site.name), 4096).ok()?;
        serde_json::from_slice::<Self>(&bytes).ok().filter(|record| record.site == site.config.id)
    }
}

/// Whether a key was made together with the site: under the site's name, just before its charter.
fn is_made_with(paths: &Paths, key: &Name, charter: &Charter) -> bool {
    let (site, issued) = (format!("{:.48}", charter.body().name.as_str()), charter.body().issued_ms);
    key.as_str().starts_with(&site)
        && KeyFile::load(&paths.key(key.as_str()))
            .is_ok_and(|file| file.made_ms <= issued && issued.since(file.made_ms) < CREATION_MS)
}

/// Deletes the site's own keys and files, then its entry in the configuration. That comes last, so that an interrupted
/// run can continue. Returns a sentence for each key that stays.
///
/// # Errors
/// A file cannot be deleted, or the configuration cannot be written.
pub(super) fn delete(
    paths: &Paths,
    config: &Config,
    CurrentSite { name, config: site }: &CurrentSite,
    deletion: &Deletion,
) -> Result<Vec<String>, CliError> {
    let others: Vec<_> = config.site.iter().filter(|(other, _)| *other != name).collect();
    let same = |a: &Path, b: &Path| files::resolve_symlinks(a) == files::resolve_symlinks(b);
    // If an earlier run has deleted the charter, it has deleted the keys before.
    let charter = read_charter(&site.charter).ok().map(|(charter, _)| charter);
    let mut kept = Vec::new();
    for key in site.key.iter().chain(&site.publisher_key) {
        let path = paths.key(key.as_str());
        let user = others.iter().find(|(_, other)| {
            other.key.iter().chain(&other.publisher_key).any(|used| same(&paths.key(used.as_str()), &path))
        });
        // A fleet whose file cannot be read may use it, too.
        let is_fleets = fleets::names(paths).iter().any(|fleet| {
            !FleetConfig::load(paths, fleet)
                .is_ok_and(|it| it.key != *key && it.publisher_key.as_ref() != Some(key))
        });
        let why = match user {
            _ if !path.exists() => continue,
            Some((other, _)) => format!("site {other} uses it"),
            None if is_fleets => "a fleet uses it".to_owned(),
            None if deletion.keep_admin_key && site.key.as_ref() == Some(key) => {
                "it may be needed to open backups at the site's targets".to_owned()
            }
            None if charter.as_ref().is_some_and(|charter| is_made_with(paths, key, charter)) => {
                files::remove(&path)?;
                continue;
            }
            None => "it was not made together with the site".to_owned(),
        };
        kept.push(format!("The key {key} stays in {}, because {why}.", path.display()));
    }
    // The configuration may name any file as the charter. Only the copy that `qb` made is deleted.
    let is_unused = |path: &PathBuf| !others.iter().any(|(_, other)| same(&other.charter, path));
    paths.of_site(name).into_iter().filter(is_unused).try_for_each(|path| files::remove(&path))?;
    paths.remove_credentials(site.id)?;
    let left = config::edit(&paths.config, |text| Ok(config::without_site(text, name)))?;
    files::remove(&paths.deletion(name))?;
    if left == Config::default() {
        paths.remove_empty()?;
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use qb_model::action::{KeyClass, NewKey};
    use qb_model::charter::{CharterBody, Founder};
    use qb_model::{Digest, Nonce16};

    use super::*;
    use crate::local::config::SiteConfig;
    use crate::local::keyfile::Kind;

    /// A computer whose configuration lies in a folder that other programs use as well.
    struct Computer {
        folder: tempfile::TempDir,
        paths: Paths,
        lyon: SiteConfig,
    }

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    impl Computer {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let paths = Paths::find(Some(&folder.path().join("var/qb.toml")), &|_| None).unwrap();
            KeyFile::create(&paths.key("mira"), Kind::Admin, None).unwrap();
            let (file, secret) = KeyFile::create(&paths.key("lyon"), Kind::Admin, None).unwrap();
            let (publisher, _) =
                KeyFile::create(&paths.key("lyon-publisher"), Kind::Publisher, None).unwrap();
            let keys = vec![NewKey { key: file.public, class: KeyClass::Cli, expires_ms: None }];
            let body = CharterBody {
                v: 1,
                name: name("lyon"),
                nonce: Nonce16([1; 16]),
                founders: vec![Founder { admin: name("mira"), name: "Mira".into(), keys }],
                recovery: None,
                relays: Vec::new(),
                issued_ms: publisher.made_ms,
            };
            let charter = Charter::verify(&body.sign(&[&secret]).to_bytes()).unwrap();
            let path = paths.charter(&name("lyon"));
            files::write(&path, charter.envelope(), 0o644, true).unwrap();
            let lyon = SiteConfig {
                id: charter.site_id(),
                charter: path,
                doors: Vec::new(),
                key: Some(name("lyon")),
                publisher_key: Some(name("lyon-publisher")),
                known_nodes: Vec::new(),
                seeds: Vec::new(),
            };
            Self { folder, paths, lyon }
        }

        fn add(&self, site: &str, entry: &SiteConfig) {
            config::edit(&self.paths.config, |text| config::with_site(text, &name(site), entry)).unwrap();
        }

        fn site(&self) -> CurrentSite {
            CurrentSite { name: name("lyon"), config: self.lyon.clone() }
        }

        fn down(&self, keep_admin_key: bool) -> Vec<String> {
            self.add("lyon", &self.lyon);
            let deletion = Deletion { site: self.lyon.id, keep_admin_key };
            deletion.write(&self.paths, &name("lyon")).unwrap();
            delete(&self.paths, &config::load(&self.paths.config).unwrap(), &self.site(), &deletion).unwrap()
        }

        fn keys(&self) -> Vec<&str> {
            ["lyon", "lyon-publisher", "mira"]
                .into_iter()
                .filter(|key| self.paths.key(key).exists())
                .collect()
        }
    }

    #[test]
    fn a_publisher_key_and_a_charter_that_another_site_uses_stay() {
        let computer = Computer::new();
        computer.add("oslo", &SiteConfig { key: Some(name("mira")), ..computer.lyon.clone() });
        let kept = computer.down(false);
        assert_eq!(computer.keys(), ["lyon-publisher", "mira"]);
        assert!(kept.len() == 1 && kept[0].ends_with("because site oslo uses it."), "{kept:?}");
        assert!(computer.lyon.charter.exists());
    }

    #[test]
    fn a_key_and_a_charter_that_the_user_brought_stay() {
        let mut computer = Computer::new();
        let own = computer.folder.path().join("lyon.json");
        fs::copy(&computer.lyon.charter, &own).unwrap();
        (computer.lyon.key, computer.lyon.charter) = (Some(name("mira")), own.clone());
        computer.down(false);
        assert_eq!(computer.keys(), ["lyon", "mira"]);
        assert!(own.exists());
    }

    #[test]
    fn a_key_that_a_fleet_uses_stays() {
        let computer = Computer::new();
        let fleet = FleetConfig {
            name: name("acme"),
            id: qb_model::Digest([1; 32]),
            relay: "https://relay.example".parse().unwrap(),
            relay_key: qb_model::PublicKey([2; 32]),
            org: name("acme"),
            key: name("lyon"),
            publisher_key: None,
        };
        fleet.save_as_current(&computer.paths).unwrap();
        computer.down(false);
        assert_eq!(computer.keys(), ["lyon", "mira"]);
    }

    #[test]
    fn the_key_that_opens_backups_at_targets_stays() {
        let computer = Computer::new();
        computer.down(true);
        assert_eq!(computer.keys(), ["lyon", "mira"]);
    }

    #[test]
    fn only_files_of_qb_are_deleted_beside_the_configuration() {
        let computer = Computer::new();
        let var = computer.folder.path().join("var");
        let credential = format!("run/credential-{}-main-lyon.json", computer.lyon.id);
        let own = ["cache/bundles/kubelet", "run/kubectl/discovery", "run/unlocked/a.key", &credential];
        let foreign = ["cache/apt/pkgcache.bin", "run/sshd.pid", "run/credential-other-main-mira.json"];
        for file in own.iter().chain(&foreign) {
            files::write(&var.join(file), b"x", 0o600, true).unwrap();
        }
        assert!(computer.down(false).is_empty());
        assert_eq!(foreign.map(|file| var.join(file).exists()), [true; 3]);
        assert_eq!(own.map(|file| var.join(file).exists()), [false; 4]);
        assert!(["qb.toml", "known", "charters"].iter().all(|left| !var.join(left).exists()));
    }

    #[test]
    fn only_a_confirmed_deletion_of_this_very_site_continues() {
        let computer = Computer::new();
        let read = || Deletion::read(&computer.paths, &computer.site()).is_some();
        assert!(!read());
        for (site, expected) in [(SiteId(Digest([7; 32])), false), (computer.lyon.id, true)] {
            Deletion { site, keep_admin_key: false }.write(&computer.paths, &name("lyon")).unwrap();
            assert_eq!(read(), expected);
        }
    }
}

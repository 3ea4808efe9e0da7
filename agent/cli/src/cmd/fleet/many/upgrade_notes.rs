//! What the plan of an upgrade for many sites can tell from their reports.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use qb_drivers::addons::removed_apis::may_remove;
use qb_drivers::bundle::Manifest;
use qb_drivers::bundle::components::{Inventory, origins_range};
use qb_model::action::SAME_VERSION_LEVEL;
use qb_model::basics::driver::capabilities;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::ReportedCluster;
use qb_model::fleet::summary::SiteInput;
use qb_model::preflight::bundle::OLDER;
use qb_model::{Digest, Version};
use qb_orders::request::UpgradeCluster;

use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::fleet::sign::{member_report, site_list};
use crate::error::CliError;

/// What the sites are to get.
struct Target<'a> {
    version: &'a Version,
    bundle: Digest,
    inventory: Inventory,
    allows_same_version: bool,
}

/// The record of downloads in a bundle's file, which was verified. It ends with its last artifact.
fn origins(path: &Path, manifest: &Manifest) -> io::Result<Vec<u8>> {
    let (mut bytes, mut file) = (Vec::new(), File::open(path)?);
    if let Some(range) = origins_range(manifest) {
        let start = file.metadata()?.len().saturating_sub(manifest.size());
        file.seek(SeekFrom::Start(start + range.start))?;
        file.take(range.end - range.start).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// The notes about one cluster, whose site has the feature level `level`.
fn of_cluster(cluster: &ReportedCluster, level: u32, target: &Target<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    if cluster.version == *target.version {
        let unchanged = match cluster.bundle {
            Some(bundle) if bundle == target.bundle => return notes,
            Some(_) if target.allows_same_version => None,
            Some(_) => Some("~ this version is there, so another bundle is taken only with --same-version"),
            None if target.allows_same_version => {
                Some("! nothing changes, because the cluster is adopted or the agents are older than 0.4.0")
            }
            None => return notes,
        };
        if let Some(note) = unchanged {
            return vec![note.to_owned()];
        }
        if level < SAME_VERSION_LEVEL {
            notes.push(format!(
                "! the feature level rises to {SAME_VERSION_LEVEL}, after which no node can return to 0.3, and every admin needs qb 0.4"
            ));
        }
    }
    if cluster.components.is_empty() {
        notes.push("~ no report says which containerd, runc and CNI plugins are there".to_owned());
    }
    notes.extend(target.inventory.changes(&cluster.components).map(|(name, old, new)| {
        let (from, to) = (old.version_text(), new.version_text());
        if new.is_older_than(old) {
            format!("! {name} would go back from {from} to {to} (qb preflight explain {OLDER})")
        } else if new.version.is_some() {
            format!("~ {name} {from} > {to}")
        } else {
            format!("~ {name} {from} is replaced")
        }
    }));
    if may_remove(&cluster.version, target.version) {
        notes.push(
            "! reports do not show removed APIs that are in use, but this plan with --site NAME does"
                .to_owned(),
        );
    }
    notes
}

/// The notes for these sites, each with the sites that it is about. The new versions are known only if the `typed` bundle is a file.
///
/// # Errors
/// That file cannot be read.
pub(super) fn of(
    log: &FleetLog,
    sites: &[SiteInput],
    (args, typed): (&UpgradeCluster, Option<&str>),
    bundle: &FleetBundle,
) -> Result<Vec<String>, CliError> {
    if !capabilities(bundle.name.as_str()).kubernetes {
        return Ok(Vec::new());
    }
    let record = match typed.map(Path::new).filter(|path| path.is_file()) {
        Some(path) => origins(path, &bundle.manifest).map_err(|e| CliError::file("read", path, &e))?,
        None => Vec::new(),
    };
    let target = Target {
        version: &bundle.version,
        bundle: bundle.digest,
        inventory: Inventory::new(&bundle.manifest, &record),
        allows_same_version: args.same_version,
    };
    let mut all = BTreeMap::<String, Vec<&str>>::new();
    for site in sites {
        let Some(report) = member_report(log, site) else { continue };
        let own = report.clusters.iter().filter(|cluster| cluster.name == args.cluster);
        for note in own.flat_map(|cluster| of_cluster(cluster, report.level, &target)) {
            all.entry(note).or_default().push(site.name.as_str());
        }
    }
    let mut notes =
        Vec::from_iter(all.iter().map(|(note, sites)| format!("{note}: {}", site_list(sites, false))));
    if args.same_version && sites.iter().any(|site| member_report(log, site).is_none()) {
        notes.push(format!("! sites that have not reported may rise to feature level {SAME_VERSION_LEVEL}"));
    }
    Ok(notes)
}

#[cfg(test)]
mod tests {
    use qb_model::settings::Settings;
    use serde_json::json;

    use super::*;

    #[test]
    fn each_site_is_told_what_changes_there() -> anyhow::Result<()> {
        let digest = |byte: u8| Digest([byte; 32]);
        let manifest: Manifest = serde_json::from_value(json!({
            "v": 2, "name": "kubeadm", "driver": "kubeadm", "version": "1.36.4", "channel": "stable", "arch": "x86_64",
            "created_ms": 1, "min_agent": "0.1.0", "chunks": {"size": 32, "sha256": digest(0)},
            "artifacts": [{
                "name": "file", "kind": {"file": {"path": "bin/runc", "executable": true}}, "sha256": digest(5),
                "size": 1, "unpacked": 1,
            }],
        }))?;
        let record = br#"[{"files": ["bin/runc"], "origin": "https://runc.example/v1.4.4/runc"}]"#;
        let fix = "~ runc 1.4.3 > 1.4.4";
        let table = [
            ("1.36.4", Some(1), "1.4.3", 4, true, &[fix][..]),
            ("1.36.4", Some(1), "1.4.3", 3, true, &["! the feature level rises", fix]),
            ("1.36.4", Some(1), "1.4.3", 4, false, &["~ this version is there"]),
            ("1.36.4", Some(2), "1.4.3", 3, true, &[]),
            ("1.36.4", None, "1.4.3", 3, true, &["! nothing changes"]),
            ("1.36.3", Some(1), "1.4.10", 3, false, &["! runc would go back from 1.4.10 to 1.4.4"]),
            ("1.35.8", Some(1), "1.4.3", 3, true, &[fix, "! reports do not show removed APIs"]),
        ];
        for (version, bundle, runc, level, allows_same_version, expected) in table {
            let cluster: ReportedCluster = serde_json::from_value(json!({
                "name": "shop", "driver": "kubeadm", "version": version, "state": "ready", "settings": Settings::default(),
                "bundle": bundle.map(digest), "components": {"runc": {"version": runc, "digests": ["01010101"]}},
            }))?;
            let inventory = Inventory::new(&manifest, record);
            let target =
                Target { version: &manifest.version, bundle: digest(2), inventory, allows_same_version };
            let notes = of_cluster(&cluster, level, &target);
            assert_eq!(notes.len(), expected.len(), "{notes:?}");
            assert!(notes.iter().zip(expected).all(|(note, start)| note.starts_with(start)), "{notes:?}");
        }
        Ok(())
    }
}

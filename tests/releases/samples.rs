//! What releases stored, for the tests of the crates that read it: each names this file as a module. Samples lie in
//! `tests/releases/VERSION/stored`; `just record-release` makes them, of every release in the same way.

#![allow(dead_code, reason = "each crate uses its part")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use qb_model::action::{KeyClass, Standing};
use qb_model::state::SiteState;

/// The first release. It knows only feature level 1, and has neither sealed backups nor PostgreSQL.
pub(crate) const FIRST: &str = "0.1.0";

/// The feature level of a release's sampled site.
pub(crate) fn level(version: &str) -> u32 {
    match version {
        FIRST => 1,
        "0.2.0" => 2,
        _ => 3,
    }
}

/// The administrators of a release's sampled site.
pub(crate) fn admins(version: &str) -> &'static [&'static str] {
    if level(version) < 3 { &["ana", "mira"] } else { &["ana", "fleet-jon", "fleet-mira", "mira"] }
}

/// What the sampled site of a release was when its machines were stopped, in the words of [`told`].
pub(crate) fn lived(version: &str) -> &'static str {
    if version == FIRST {
        "lyon: node-1 attached clus100, node-2 attached clus100 row=7, node-3 pool; \
        clus100 rehearsal; ana Operator, mira Owner; level 1"
    } else if level(version) == 2 {
        "lyon: node-1 attached clus100, node-2 attached clus100 row=7, node-3 pool; \
        clus100 rehearsal, k8s kubeadm; ana Operator, mira Owner; level 2, silence ticket, full from 80, channel hook, \
        backups every 15, target share, cordon after 300, healing paused, no drains, ana edit in k8s, audit-log=on"
    } else {
        "lyon: node-1 attached clus100, node-2 attached clus100 row=7, node-3 pool; \
        clus100 rehearsal, k8s kubeadm; ana Operator, fleet-jon Operator, fleet-mira Owner, mira Owner; \
        level 3, silence ticket, full from 80, channel hook, \
        backups every 15, target share, cordon after 300, healing paused, no drains, ana edit in k8s, audit-log=on, \
        fleet acme, slow from 60, passkey of ana, sign-on for ops, forced drains, add-on shop, group big of row=7, \
        docker.io from https://mirror.example, login at mirror.example"
    }
}

/// Unpacks the samples of one kind, one of each release, in order, into directories that end with what is returned.
pub(crate) fn of(kind: &str) -> Vec<(String, tempfile::TempDir)> {
    of_releases(kind, |_| true)
}

/// The same for a kind that the first release does not have.
pub(crate) fn since_0_2(kind: &str) -> Vec<(String, tempfile::TempDir)> {
    of_releases(kind, |version| level(version) >= 2)
}

/// The same for what only releases with feature level 3 have.
pub(crate) fn since_0_3(kind: &str) -> Vec<(String, tempfile::TempDir)> {
    of_releases(kind, |version| level(version) >= 3)
}

fn of_releases(kind: &str, has: impl Fn(&str) -> bool) -> Vec<(String, tempfile::TempDir)> {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let root = above.find(|dir| dir.join("Cargo.lock").is_file()).expect("the root of the sources");
    let mut releases = find(&root.join("tests/releases"), "");
    releases.retain(|path| path.is_dir() && has(&path.file_name().unwrap_or_default().to_string_lossy()));
    releases.sort();
    assert!(!releases.is_empty(), "no release left a sample of {kind}");
    releases.iter().map(|path| unpacked(path, kind)).collect()
}

fn unpacked(release: &Path, kind: &str) -> (String, tempfile::TempDir) {
    let version = release.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let packed = std::fs::read(release.join("stored").join(format!("{kind}.tar.gz")));
    let packed = packed.unwrap_or_else(|e| panic!("{version} left no sample of {kind}: {e}"));
    let dir = tempfile::tempdir().expect("a directory");
    let mut tar = tar::Archive::new(flate2::read::GzDecoder::new(packed.as_slice()));
    tar.set_preserve_permissions(true);
    tar.unpack(dir.path()).expect("a sample is whole");
    (version, dir)
}

/// The paths below a directory that have this name.
pub(crate) fn find(dir: &Path, name: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).expect("a directory").flatten().map(|entry| entry.path());
    entries.filter(|path| path.file_name().is_some_and(|n| n.to_string_lossy().starts_with(name))).collect()
}

/// A site in words, to compare with [`lived`].
pub(crate) fn told(state: &SiteState) -> String {
    let mut nodes: Vec<String> = Vec::new();
    for node in state.nodes().values() {
        let labels = node.labels.iter().map(|label| format!(" {}={}", label.key, label.value));
        let cluster = node.phase.cluster().map(|cluster| format!(" {cluster}")).unwrap_or_default();
        let word = if node.phase.cluster().is_some() { "attached" } else { "pool" };
        nodes.push(format!("{} {word}{cluster}{}", node.host, labels.collect::<String>()));
    }
    nodes.sort();
    let clusters: Vec<_> = state.clusters().values().map(|c| format!("{} {}", c.name, c.driver)).collect();
    let admins = state.trust().admins().iter().map(|(id, admin)| format!("{id} {:?}", admin.role));
    let admins: Vec<_> = admins.collect();
    let parts = [nodes, clusters, admins, standing_orders(state)].map(|part| part.join(", "));
    format!("{}: {}", state.name(), parts.join("; "))
}

/// The feature level, and the standing orders at the site's own time, so that none ends as the samples age.
fn standing_orders(state: &SiteState) -> Vec<String> {
    let now = state.log_time();
    let mut all = vec![format!("level {}", state.feature_level())];
    all.extend(state.silences(now).map(|(silence, _)| format!("silence {}", silence.reason)));
    all.extend(state.thresholds("disk-nearly-full").map(|from| format!("full from {}", from.warning)));
    all.extend(state.alert_channels().map(|channel| format!("channel {}", channel.name)));
    all.extend(state.backup_schedule().map(|schedule| format!("backups every {}", schedule.every_minutes)));
    all.extend(state.backup_targets().map(|target| format!("target {}", target.name)));
    all.extend(state.healing_policy().map(|(policy, _)| format!("cordon after {}", policy.cordon_after_s)));
    all.extend(state.is_healing_paused().then(|| "healing paused".to_owned()));
    all.extend((!state.maintenance_policy().drain_upgrades).then(|| "no drains".to_owned()));
    for cluster in state.clusters().keys() {
        let grants = state.grants(cluster, now).into_iter();
        all.extend(grants.map(|(grant, _)| format!("{} {} in {cluster}", grant.admin, grant.role)));
        let options = state.options(cluster).into_iter().flat_map(|(set, _)| &set.options);
        all.extend(options.map(|option| format!("{}={}", option.key, option.value)));
    }
    all.extend(of_level_3(state));
    all
}

/// What only the samples of feature level 3 hold. Proposals are left out, since a recovery drops them.
fn of_level_3(state: &SiteState) -> Vec<String> {
    let trust = state.trust();
    let mut all = Vec::from_iter(trust.fleet().map(|fleet| format!("fleet {}", fleet.name)));
    all.extend(state.thresholds("store-slow").map(|from| format!("slow from {}", from.warning)));
    for (id, admin) in trust.admins() {
        let passkeys = admin.keys.values().filter(|key| key.class == KeyClass::Passkey);
        all.extend(passkeys.map(|_| format!("passkey of {id}")));
    }
    let groups = trust.sso().into_iter().flat_map(|sso| &sso.provider.groups);
    all.extend(groups.map(|group| format!("sign-on for {}", group.name)));
    let is_forced = state.drain_policy().is_some_and(|(choices, _)| choices.force == Some(true));
    all.extend(is_forced.then(|| "forced drains".to_owned()));
    for cluster in state.clusters().values() {
        all.extend(cluster.wanted_addons().map(|(name, _)| format!("add-on {name}")));
        let groups = state.groups(&cluster.name).into_iter();
        all.extend(groups.map(|(group, _)| format!("group {} of {}", group.name, group.selector)));
        let registries = state.registries(&cluster.name).into_iter().map(|stored| match stored.value {
            Standing::Registry(registry) => format!("{} from {}", registry.host, registry.mirrors.join(" ")),
            Standing::RegistryLogin(login) => format!("login at {}", login.host),
            other => format!("{other:?}"),
        });
        all.extend(BTreeSet::from_iter(registries));
    }
    all
}
